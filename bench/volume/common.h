// The clock, failures and loopback sockets of this folder's programs.
#pragma once
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS INT64_C(1000000000)
#define NEVER INT64_MAX

static inline long checked(long result, const char *what) {
  if (result < 0) err(1, "%s", what);
  return result;
}

static inline void *allocate(size_t bytes) {
  void *memory = calloc(1, bytes);
  if (!memory) err(1, "calloc");
  return memory;
}

static inline int64_t clock_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * SECOND_NS + time.tv_nsec;
}

// By default the kernel may extend every timeout by 50 µs.
static inline void use_exact_timers(void) { checked(prctl(PR_SET_TIMERSLACK, 1), "prctl"); }

// Returns false if the deadline comes first. A negative descriptor only waits.
static inline bool await_input(int descriptor, int64_t deadline_ns) {
  int64_t left = deadline_ns - clock_ns();
  left = MAX(left, 0);
  struct timespec timeout = {left / SECOND_NS, left % SECOND_NS};
  struct pollfd input = {.fd = descriptor, .events = POLLIN};
  return checked(ppoll(&input, 1, deadline_ns == NEVER ? NULL : &timeout, NULL), "ppoll");
}

static inline struct sockaddr_in loopback(int port) {
  return (struct sockaddr_in){
      .sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

// Accepted sockets inherit TCP_NODELAY.
static inline int tcp_socket(void) {
  int on = 1;
  int result = checked(socket(AF_INET, SOCK_STREAM, 0), "socket");
  checked(setsockopt(result, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on), "TCP_NODELAY");
  checked(setsockopt(result, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on), "SO_REUSEADDR");
  return result;
}

static inline int listen_on(int port) {
  struct sockaddr_in address = loopback(port);
  int result = tcp_socket();
  checked(bind(result, &address, sizeof address), "bind");
  checked(listen(result, SOMAXCONN), "listen");
  return result;
}

// Returns -1 if the connection is refused.
static inline int connect_to(int port) {
  struct sockaddr_in address = loopback(port);
  int result = tcp_socket();
  if (connect(result, &address, sizeof address) == 0) return result;
  close(result);
  return -1;
}
