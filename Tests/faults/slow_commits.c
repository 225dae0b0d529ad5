// Loaded into a daemon before all else: each write to its write-ahead log takes 60 ms longer, as on a busy disk.
// With SLOWER_WHILE, it takes another 600 ms while the file at that path exists.
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite(int descriptor, const void *bytes, size_t count, off_t offset) {
    if (fcntl(descriptor, F_GETFL) & O_DSYNC) usleep(60000);
#ifdef SLOWER_WHILE
    if (fcntl(descriptor, F_GETFL) & O_DSYNC && access(SLOWER_WHILE, F_OK) == 0) usleep(600000);
#endif
    return syscall(SYS_pwrite64, descriptor, bytes, count, offset);
}
