// A server that only logs requests, with three direct, synced writes in flight into blocks that
// exist, and acknowledges them in order. It shows what the disk, the kernel and the client allow.
// It parses nothing: one read is one request, so clients must send small ones, one at a time.
#include "common.h"
#include <fcntl.h>
#include <liburing.h>
#include <sys/epoll.h>

#define MAX_WRITES 3
#define MAX_CLIENTS 128
#define MAX_REQUEST_BYTES 512
#define BLOCK_BYTES 4096
#define FILE_BYTES (16 * 1024 * 1024)

struct batch {
  _Alignas(BLOCK_BYTES) char data[MAX_CLIENTS * MAX_REQUEST_BYTES];
  int bytes;
  int clients[MAX_CLIENTS];
  int client_count;
  bool is_durable;
};

// One more collects requests while the others are written.
static struct batch batches[MAX_WRITES + 1];
static size_t submitted;
static size_t acknowledged;
static struct io_uring ring;

static struct batch *batch_at(size_t number) { return &batches[number % (MAX_WRITES + 1)]; }

static int create_log(const char *path) {
  static _Alignas(BLOCK_BYTES) char zeros[FILE_BYTES];
  int log = checked(open(path, O_CREAT | O_EXCL | O_WRONLY | O_DIRECT | O_DSYNC, 0600), path);
  if (write(log, zeros, FILE_BYTES) != FILE_BYTES) err(1, "cannot fill %s", path);
  return log;
}

static void receive(int client) {
  struct batch *batch = batch_at(submitted);
  if (batch->client_count == MAX_CLIENTS) errx(1, "too many clients");
  ssize_t bytes = read(client, batch->data + batch->bytes, MAX_REQUEST_BYTES);
  if (bytes == MAX_REQUEST_BYTES) errx(1, "a request is too large");
  if (bytes <= 0) {
    close(client);
    return;
  }
  batch->bytes += bytes;
  batch->clients[batch->client_count++] = client;
}

static void submit(int log) {
  static int position;
  struct batch *batch = batch_at(submitted);
  if (!batch->bytes || submitted - acknowledged == MAX_WRITES) return;
  batch->bytes = roundup(batch->bytes, BLOCK_BYTES);
  if (position + batch->bytes > FILE_BYTES) position = 0;
  struct io_uring_sqe *entry = io_uring_get_sqe(&ring);
  io_uring_prep_write(entry, log, batch->data, batch->bytes, position);
  io_uring_sqe_set_data(entry, batch);
  if (io_uring_submit(&ring) != 1) errx(1, "cannot submit a write");
  position += batch->bytes;
  submitted++;
}

static void acknowledge(void) {
  struct io_uring_cqe *completion;
  struct batch *batch;
  while (io_uring_peek_cqe(&ring, &completion) == 0) {
    batch = io_uring_cqe_get_data(completion);
    if (completion->res != batch->bytes) errx(1, "a write returned %d", completion->res);
    batch->is_durable = true;
    io_uring_cqe_seen(&ring, completion);
  }
  for (; (batch = batch_at(acknowledged))->is_durable; acknowledged++) {
    for (int i = 0; i < batch->client_count; i++) {
      checked(send(batch->clients[i], "+OK\r\n", 5, MSG_NOSIGNAL), "send");
    }
    batch->bytes = 0;
    batch->client_count = 0;
    batch->is_durable = false;
  }
}

static void watch(int poller, int descriptor) {
  struct epoll_event event = {.events = EPOLLIN, .data.fd = descriptor};
  checked(epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event), "epoll_ctl");
}

int main(int count, char **words) {
  if (count != 3) errx(2, "usage: bare_log PORT FILE");
  int log = create_log(words[2]);
  if ((errno = -io_uring_queue_init(MAX_WRITES, &ring, 0))) err(1, "io_uring");
  int listener = listen_on(atoi(words[1]));
  int poller = checked(epoll_create1(0), "epoll_create1");
  watch(poller, listener);
  watch(poller, ring.ring_fd);
  for (;;) {
    struct epoll_event events[MAX_CLIENTS];
    int ready = epoll_wait(poller, events, MAX_CLIENTS, -1);
    if (ready < 0 && errno != EINTR) err(1, "epoll_wait");
    for (int i = 0; i < ready; i++) {
      int source = events[i].data.fd;
      if (source == listener) watch(poller, checked(accept(listener, NULL, NULL), "accept"));
      else if (source != ring.ring_fd) receive(source);
    }
    acknowledge();
    submit(log);
  }
}
