// Preloaded into a server under callgrind, to make its instruction count independent of timing.
//
// Only threads that call epoll_wait are counted. Between two such calls their monotonic clock
// almost stands still: otherwise valgrind's slowness would end time slices in the middle of a
// pipeline, at points that depend on the machine's load.
//
// The clock of a worker advances in whole seconds. A script stays on the workers while they find it
// slow, so on a slow machine its runs would otherwise never be counted.
//
// With COUNT_WORKERS defined, workers are counted too, from their first reading of the clock.
#define _GNU_SOURCE
#include <stddef.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

// Each reading advances the clock, so that a loop that waits for a deadline ends.
#define STEP_NS 100
#define SECOND_NS 1000000000

static __thread int is_event_loop;
static __thread struct timespec now;

int epoll_wait(int epoll, struct epoll_event *events, int max_events, int timeout) {
  if (!is_event_loop) {
    is_event_loop = 1;
    CALLGRIND_TOGGLE_COLLECT;
  }
  int ready = epoll_pwait(epoll, events, max_events, timeout, NULL);
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
  return ready;
}

// Not inlined, so that it adds nothing to the reading of a held clock.
__attribute__((noinline)) static int read_real_clock(clockid_t clock, struct timespec *time) {
  char name[16];
  if (syscall(SYS_clock_gettime, clock, time) != 0) return -1;
  if (clock == CLOCK_MONOTONIC && prctl(PR_GET_NAME, name) == 0 && !strcmp(name, "ferric-long")) {
    time->tv_nsec = 0;
#ifdef COUNT_WORKERS
    static __thread int is_counted;
    if (!is_counted) {
      is_counted = 1;
      CALLGRIND_TOGGLE_COLLECT;
    }
#endif
  }
  return 0;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  if (!is_event_loop || clock != CLOCK_MONOTONIC) return read_real_clock(clock, time);
  now.tv_nsec += STEP_NS;
  if (now.tv_nsec >= SECOND_NS) {
    now.tv_nsec -= SECOND_NS;
    now.tv_sec++;
  }
  *time = now;
  return 0;
}
