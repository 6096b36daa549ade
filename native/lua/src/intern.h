/*
 * Replaces the function through which Lua 5.1.5 interns strings.
 *
 * Lua hashes at most 32 bytes of a string. Payloads that differ only elsewhere, such as in an ID,
 * would share one chain, which each new string walks.
 *
 * build.rs names this file in LUA_USER_H, so lua.h includes it in each of Lua's source files.
 */

#ifdef lstring_c

#include <stdint.h>

/* Lua's internal headers need these, which lua.h declares only after it has included this file. */
typedef LUA_NUMBER lua_Number;
typedef struct lua_Debug lua_Debug;
typedef void (*lua_Hook)(lua_State *, lua_Debug *);

#include "lstring.h"

/* Shorter strings keep Lua's hash, so that `pairs` visits them in the same order as in Redis. */
#define MIN_LONG_BYTES 32

static inline unsigned int hash_short(const char *text, size_t len) {
  unsigned int hash = (unsigned int)len;
  while (len > 0) {
    hash ^= (hash << 5) + (hash >> 2) + (unsigned char)text[--len];
  }
  return hash;
}

/* Both halves of the product, so that each bit of a factor reaches all bits of the result. */
static inline uint64_t fold(uint64_t a, uint64_t b) {
  __uint128_t product = (__uint128_t)a * b;
  return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* Mixes 16 bytes into a state. The constant keeps a run of zeros from clearing it. */
static inline uint64_t absorb(uint64_t state, const char *bytes) {
  uint64_t words[2];
  memcpy(words, bytes, sizeof words);
  return fold(words[0] ^ 0x9e3779b97f4a7c15u, words[1] ^ state);
}

/* Two independent states take 32 bytes at a time, so that hashing costs about as much as copying. */
static inline unsigned int hash_long(const char *text, size_t len) {
  const char *last = text + len - MIN_LONG_BYTES;
  uint64_t even = 0x243f6a8885a308d3u;
  uint64_t odd = 0x13198a2e03707344u;
  for (; text < last; text += MIN_LONG_BYTES) {
    even = absorb(even, text);
    odd = absorb(odd, text + 16);
  }
  return (unsigned int)fold(absorb(even, last) ^ len, absorb(odd, last + 16));
}

/* In lstring.c: allocates a string and adds it to the table. */
static TString *newlstr(lua_State *, const char *, size_t, unsigned int);

TString *luaS_newlstr(lua_State *state, const char *text, size_t len) {
  unsigned int hash = len < MIN_LONG_BYTES ? hash_short(text, len) : hash_long(text, len);
  global_State *global = G(state);
  GCObject *link = global->strt.hash[lmod(hash, global->strt.size)];
  for (; link != NULL; link = link->gch.next) {
    TString *known = rawgco2ts(link);
    if (known->tsv.hash == hash && known->tsv.len == len && !memcmp(getstr(known), text, len)) {
      /* The collector may be about to free it. */
      if (isdead(global, link)) {
        changewhite(link);
      }
      return known;
    }
  }
  return newlstr(state, text, len, hash);
}

/* Lua's own definition follows, under a name that nothing calls. */
#define luaS_newlstr luaS_newlstr_sampled
LUAI_FUNC TString *luaS_newlstr(lua_State *, const char *, size_t);

#endif
