// Sends SETs of random keys and incompressible values, and prints the rate and latencies as JSON.
//
// With a RATE of 0, each connection keeps DEPTH requests in flight. Otherwise requests are due at
// equal intervals, and latency counts from then, so a stall is charged to all that were due in it.
// The run ends after REQUESTS or, if that is 0, when standard input is closed.
#include "common.h"
#include <math.h>
#include <sys/epoll.h>

#define KEYS 100000
#define MAX_HEADER_BYTES 64
#define NOISE_BYTES (4 * 1024 * 1024)
#define MAX_EVENTS 64
#define MAX_SILENCE_NS (120 * SECOND_NS)
// Logarithmic buckets of nanoseconds, each 0.5 % wider than the last.
#define BUCKETS_PER_E 200.0
#define BUCKETS 9000
#define REPLY "+OK\r\n"
#define REPLY_BYTES 5

struct connection {
  int socket;
  long requests;
  long reply_bytes;
  // Both hold `depth` requests.
  int64_t *started_ns;
  char *output;
  size_t output_bytes;
};

static int depth;
static int value_bytes;
static long request_limit;
static char noise[NOISE_BYTES];
static long histogram[BUCKETS];
static long issued;
static long answered;
static long answered_in_second_two;
static int64_t start_ns;
static int64_t last_reply_ns;

static bool can_issue(const struct connection *connection) {
  long in_flight = connection->requests - connection->reply_bytes / REPLY_BYTES;
  return issued < request_limit && in_flight < depth;
}

static void issue(struct connection *connection, int64_t started_ns) {
  char *end = connection->output + connection->output_bytes;
  long key = lrand48() % KEYS;
  end += sprintf(end, "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012ld\r\n$%d\r\n", key, value_bytes);
  end = mempcpy(end, noise + lrand48() % (NOISE_BYTES - value_bytes), value_bytes);
  end = mempcpy(end, "\r\n", 2);
  connection->output_bytes = end - connection->output;
  connection->started_ns[connection->requests++ % depth] = started_ns;
  issued++;
}

static void flush(struct connection *connection) {
  if (!connection->output_bytes) return;
  int flags = MSG_DONTWAIT | MSG_NOSIGNAL;
  ssize_t bytes = send(connection->socket, connection->output, connection->output_bytes, flags);
  if (bytes < 0 && errno == EAGAIN) return;
  connection->output_bytes -= checked(bytes, "send");
  memmove(connection->output, connection->output + bytes, connection->output_bytes);
}

static void receive(struct connection *connection) {
  // Room for all replies, because the events are edge-triggered.
  char input[depth * REPLY_BYTES + 256];
  int bytes = recv(connection->socket, input, sizeof input, MSG_DONTWAIT);
  if (bytes < 0 && errno == EAGAIN) return;
  if (!checked(bytes, "recv")) errx(1, "the server has closed the connection");
  last_reply_ns = clock_ns();
  for (int i = 0; i < bytes; i++) {
    long position = connection->reply_bytes++;
    if (input[i] != REPLY[position % REPLY_BYTES]) {
      errx(1, "the server replied %.*s", MIN(bytes - i, 256), input + i);
    }
    if (input[i] != '\n') continue;
    int64_t latency_ns = last_reply_ns - connection->started_ns[position / REPLY_BYTES % depth];
    histogram[lround(log(latency_ns + 1) * BUCKETS_PER_E)]++;
    answered++;
    answered_in_second_two += (last_reply_ns - start_ns) / SECOND_NS == 1;
  }
}

// Returns when the next request is due, or NEVER if it has to wait for a reply.
static int64_t issue_due(struct connection *connections, int clients, double rate) {
  int64_t now = clock_ns();
  for (;;) {
    struct connection *connection = &connections[issued % clients];
    int64_t due_ns = start_ns + (int64_t)(issued / rate * SECOND_NS);
    if (!can_issue(connection)) return NEVER;
    if (due_ns > now) return due_ns;
    issue(connection, due_ns);
    flush(connection);
  }
}

static double quantile_ms(double share) {
  int bucket = 0;
  for (long seen = histogram[0]; seen < share * answered;) seen += histogram[++bucket];
  return exp(bucket / BUCKETS_PER_E) / 1e6;
}

static void report(void) {
  if (!answered) errx(1, "the run ended before its first request");
  double rate = (double)answered * SECOND_NS / (last_reply_ns - start_ns);
  printf("{\"requests\": %ld, \"rate\": %f, ", answered, rate);
  printf("\"second_two\": %ld, ", answered_in_second_two);
  printf("\"p50\": %f, \"p99\": %f, ", quantile_ms(0.5), quantile_ms(0.99));
  printf("\"p999\": %f, \"max\": %f}\n", quantile_ms(0.999), quantile_ms(1));
}

static void watch(int poller, int descriptor, struct connection *connection) {
  struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = connection};
  checked(epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event), "epoll_ctl");
}

static void select_database(int socket, int database) {
  char reply[REPLY_BYTES] = {0};
  checked(dprintf(socket, "SELECT %d\r\n", database), "send");
  checked(recv(socket, reply, sizeof reply, MSG_WAITALL), "recv");
  if (memcmp(reply, REPLY, sizeof reply)) errx(1, "the server has refused SELECT");
}

int main(int count, char **words) {
  if (count != 8) errx(2, "usage: load PORT CLIENTS DEPTH VALUE_BYTES RATE REQUESTS DATABASE");
  int clients = atoi(words[2]);
  depth = atoi(words[3]);
  value_bytes = atoi(words[4]);
  double rate = atof(words[5]);
  request_limit = atol(words[6]) ?: LONG_MAX;
  srand48(clock_ns());
  for (int i = 0; i < NOISE_BYTES; i += 4) memcpy(noise + i, &(int32_t){mrand48()}, 4);
  use_exact_timers();

  int poller = checked(epoll_create1(0), "epoll_create1");
  struct connection *connections = allocate(clients * sizeof *connections);
  for (struct connection *each = connections; each < connections + clients; each++) {
    each->socket = checked(connect_to(atoi(words[1])), "connect");
    if (atoi(words[7])) select_database(each->socket, atoi(words[7]));
    each->started_ns = allocate(depth * sizeof(int64_t));
    each->output = allocate(depth * (MAX_HEADER_BYTES + value_bytes));
    watch(poller, each->socket, each);
  }
  if (request_limit == LONG_MAX) watch(poller, STDIN_FILENO, NULL);
  puts("started");
  fflush(stdout);

  start_ns = last_reply_ns = clock_ns();
  while (answered < request_limit) {
    int64_t due_ns = rate ? issue_due(connections, clients, rate) : NEVER;
    int64_t timeout_ns = last_reply_ns + MAX_SILENCE_NS;
    if (clock_ns() > timeout_ns) errx(1, "the server does not answer");
    if (!await_input(poller, MIN(due_ns, timeout_ns))) continue;
    struct epoll_event events[MAX_EVENTS];
    int ready = checked(epoll_wait(poller, events, MAX_EVENTS, 0), "epoll_wait");
    for (int i = 0; i < ready; i++) {
      struct connection *connection = events[i].data.ptr;
      if (!connection) {
        request_limit = issued;
        continue;
      }
      if (events[i].events & EPOLLIN) receive(connection);
      while (!rate && can_issue(connection)) issue(connection, clock_ns());
      flush(connection);
    }
  }
  report();
}
