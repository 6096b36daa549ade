// A TCP proxy on loopback that delays both directions. Many kernels lack netem.
#include "common.h"
#include <pthread.h>

// For each direction of a connection. A sender that has filled them waits.
#define MAX_CHUNKS 64
#define CHUNK_BYTES (64 * 1024)

struct chunk {
  int64_t due_ns;
  ssize_t bytes;
  char data[CHUNK_BYTES];
};

struct direction {
  int from;
  int to;
};

static int target_port;
static int64_t delay_ns;

static void *forward(void *argument) {
  const struct direction *direction = argument;
  struct chunk *chunks = allocate(MAX_CHUNKS * sizeof *chunks);
  size_t received = 0;
  size_t sent = 0;
  bool is_open = true;
  while (is_open || sent < received) {
    struct chunk *oldest = &chunks[sent % MAX_CHUNKS];
    int64_t due_ns = sent < received ? oldest->due_ns : NEVER;
    bool can_read = is_open && received - sent < MAX_CHUNKS;
    if (due_ns <= clock_ns()) {
      if (send(direction->to, oldest->data, oldest->bytes, MSG_NOSIGNAL) != oldest->bytes) break;
      sent++;
    } else if (await_input(can_read ? direction->from : -1, due_ns)) {
      struct chunk *chunk = &chunks[received % MAX_CHUNKS];
      chunk->due_ns = clock_ns() + delay_ns;
      chunk->bytes = read(direction->from, chunk->data, CHUNK_BYTES);
      is_open = chunk->bytes > 0;
      received += is_open;
    }
  }
  shutdown(direction->to, SHUT_WR);
  free(chunks);
  return NULL;
}

static pthread_t spawn(void *(*function)(void *), void *argument) {
  pthread_t thread;
  if ((errno = pthread_create(&thread, NULL, function, argument))) err(1, "pthread_create");
  return thread;
}

static void *serve(void *argument) {
  int client = (intptr_t)argument;
  int server = connect_to(target_port);
  if (server >= 0) {
    struct direction there = {client, server};
    struct direction back = {server, client};
    pthread_t other = spawn(forward, &back);
    forward(&there);
    pthread_join(other, NULL);
    close(server);
  }
  close(client);
  return NULL;
}

int main(int count, char **words) {
  if (count != 4) errx(2, "usage: delay PORT TARGET_PORT ROUND_TRIP_US");
  int listener = listen_on(atoi(words[1]));
  target_port = atoi(words[2]);
  delay_ns = atoll(words[3]) * 1000 / 2;
  use_exact_timers();
  for (;;) pthread_detach(spawn(serve, (void *)checked(accept(listener, NULL, NULL), "accept")));
}
