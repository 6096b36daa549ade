// A model of a network volume: a FUSE file in memory, which disks.py puts behind a loop device.
// A request takes tokens for its operations and bytes, waits until both debts are paid, and is
// answered one latency later. Standard input is the mounted /dev/fuse.
#include "common.h"
#define FUSE_USE_VERSION 35
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <linux/loop.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/queue.h>

#define MAX_OPERATION_BYTES (256 * 1024)
// The kernel enforces it, which bounds `replies`.
#define MAX_REQUESTS 512
#define BURST_SECONDS 0.02
#define MAX_REMOVAL_ATTEMPTS 100

struct bucket {
  double per_second;
  double tokens;
  int64_t filled_ns;
};

struct reply {
  STAILQ_ENTRY(reply) link;
  fuse_req_t request;
  int64_t due_ns;
  // NULL for a write.
  const char *data;
  size_t bytes;
};

static STAILQ_HEAD(, reply) replies = STAILQ_HEAD_INITIALIZER(replies);
static struct bucket operations;
static struct bucket bandwidth;
static int64_t latency_ns;
static size_t capacity;
static char *contents;

// Returns when the bucket is out of debt again.
static int64_t take(struct bucket *bucket, double tokens) {
  int64_t now = clock_ns();
  double earned = bucket->per_second * (now - bucket->filled_ns) / SECOND_NS;
  bucket->tokens = MIN(bucket->tokens + earned, bucket->per_second * BURST_SECONDS) - tokens;
  bucket->filled_ns = now;
  return now + (int64_t)(MAX(-bucket->tokens, 0) / bucket->per_second * SECOND_NS);
}

static void schedule(fuse_req_t request, const char *data, size_t bytes) {
  int64_t by_operations = take(&operations, howmany(bytes, MAX_OPERATION_BYTES));
  int64_t by_bandwidth = take(&bandwidth, bytes);
  struct reply *reply = allocate(sizeof *reply);
  reply->request = request;
  reply->due_ns = MAX(by_operations, by_bandwidth) + latency_ns;
  reply->data = data;
  reply->bytes = bytes;
  STAILQ_INSERT_TAIL(&replies, reply, link);
}

// Returns when the next one is due.
static int64_t send_due_replies(void) {
  struct reply *reply;
  while ((reply = STAILQ_FIRST(&replies))) {
    if (reply->due_ns > clock_ns()) return reply->due_ns;
    if (reply->data) fuse_reply_buf(reply->request, reply->data, reply->bytes);
    else fuse_reply_write(reply->request, reply->bytes);
    STAILQ_REMOVE_HEAD(&replies, link);
    free(reply);
  }
  return NEVER;
}

static char *range(size_t offset, size_t bytes) {
  if (offset + bytes > capacity) errx(1, "a request ends beyond the volume");
  return contents + offset;
}

static void negotiate(void *user, struct fuse_conn_info *connection) {
  connection->max_background = MAX_REQUESTS;
  connection->congestion_threshold = MAX_REQUESTS;
}

static void describe(fuse_req_t request, fuse_ino_t inode, struct fuse_file_info *file) {
  struct stat status = {.st_ino = inode, .st_mode = S_IFREG | S_IRUSR | S_IWUSR, .st_nlink = 1};
  status.st_size = capacity;
  fuse_reply_attr(request, &status, INT32_MAX);
}

static void load(fuse_req_t request, fuse_ino_t inode, size_t bytes, off_t offset,
                 struct fuse_file_info *file) {
  schedule(request, range(offset, bytes), bytes);
}

static void store(fuse_req_t request, fuse_ino_t inode, const char *data, size_t bytes,
                  off_t offset, struct fuse_file_info *file) {
  // First, so that the copy is part of the latency.
  schedule(request, NULL, bytes);
  memcpy(range(offset, bytes), data, bytes);
}

// Lets fstrim release the memory of deleted files.
static void discard(fuse_req_t request, fuse_ino_t inode, int mode, off_t offset, off_t bytes,
                    struct fuse_file_info *file) {
  bool is_supported = (mode & FALLOC_FL_PUNCH_HOLE) && (offset | bytes) % getpagesize() == 0;
  if (is_supported) checked(madvise(range(offset, bytes), bytes, MADV_DONTNEED), "madvise");
  fuse_reply_err(request, is_supported ? 0 : EOPNOTSUPP);
}

// Its queue settings would outlast us, and its next user's flushes would be dropped.
static void remove_loop_device(int number) {
  int control = checked(open("/dev/loop-control", O_RDWR), "/dev/loop-control");
  for (int attempt = 1; ioctl(control, LOOP_CTL_REMOVE, number) < 0; attempt++) {
    if (errno != EBUSY || attempt == MAX_REMOVAL_ATTEMPTS) err(1, "cannot remove loop%d", number);
    await_input(-1, clock_ns() + SECOND_NS / 20);
  }
}

int main(int count, char **words) {
  if (count != 6) errx(2, "usage: model LOOP_NUMBER BYTES LATENCY_US IOPS BYTES_PER_SECOND");
  capacity = atoll(words[2]);
  latency_ns = atoll(words[3]) * 1000;
  operations.per_second = atof(words[4]);
  bandwidth.per_second = atof(words[5]);
  int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE;
  contents = mmap(NULL, capacity, PROT_READ | PROT_WRITE, flags, -1, 0);
  if (contents == MAP_FAILED) err(1, "mmap");
  use_exact_timers();

  struct fuse_lowlevel_ops handlers = {
      .init = negotiate, .getattr = describe, .read = load, .write = store, .fallocate = discard};
  struct fuse_args arguments = FUSE_ARGS_INIT(1, words);
  struct fuse_session *session = fuse_session_new(&arguments, &handlers, sizeof handlers, NULL);
  if (!session || fuse_session_mount(session, "/dev/fd/0")) errx(1, "cannot start FUSE");

  // The session ends when the loop device closes the file.
  struct fuse_buf message = {0};
  while (!fuse_session_exited(session)) {
    if (!await_input(STDIN_FILENO, send_due_replies())) continue;
    int bytes = fuse_session_receive_buf(session, &message);
    if (bytes > 0) fuse_session_process_buf(session, &message);
    else if (bytes != -EINTR) break;
  }
  remove_loop_device(atoi(words[1]));
}
