/* Preloaded into a node by disks.rs. While the symbolic link that FERRIC_HARNESS_SYNCS names points
 * to "fail" or "hang", so do the node's syncs. */

#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define POLL_MS 10

static int sync_by(long call, int descriptor) {
    const char *link = getenv("FERRIC_HARNESS_SYNCS");
    char initial;
    while (link && readlink(link, &initial, 1) == 1 && initial != 'w') {
        if (initial == 'f') {
            errno = EIO;
            return -1;
        }
        poll(NULL, 0, POLL_MS);
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return sync_by(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return sync_by(SYS_fdatasync, descriptor); }
