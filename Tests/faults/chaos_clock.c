// Loaded into a daemon before all else: its wall clock is off by what the file of CHAOS_CLOCK says, in nanoseconds, and may
// be set anew at any moment. Clocks that count from the start are as they were, as on a machine whose date somebody changes.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const int64_t second = 1000000000;
static volatile const int64_t *offset;
static int (*read_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void begin(void) {
    *(void **)&read_clock = dlsym(RTLD_NEXT, "clock_gettime");
    const char *path = getenv("CHAOS_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *page = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (page != MAP_FAILED) offset = page;
}

static struct timespec moved(struct timespec time, int sign) {
    int64_t total = time.tv_nsec + (offset ? sign * *offset : 0), rest = (total % second + second) % second;
    return (struct timespec){time.tv_sec + (total - rest) / second, rest};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!read_clock) begin();  // Somebody else's constructor asks before ours has run.
    int result = read_clock(clock, time);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) *time = moved(*time, 1);
    return result;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone) {
    (void)zone;
    struct timespec now;
    int result = clock_gettime(CLOCK_REALTIME, &now);
    time->tv_sec = now.tv_sec;
    time->tv_usec = now.tv_nsec / 1000;
    return result;
}

time_t time(time_t *kept) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (kept) *kept = now.tv_sec;
    return now.tv_sec;
}

// The kernel compares a deadline with the true time. Without these two, every wait of a node that is behind would spin.
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
    struct timespec due = moved(*deadline, -1);
    return sem_clockwait(semaphore, CLOCK_REALTIME, &due);
}

int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex, const struct timespec *restrict deadline) {
    // A condition does not tell which clock it uses, but no machine has been up for ten years.
    if (deadline->tv_sec < 10 * 365 * 86400) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
    struct timespec due = moved(*deadline, -1);
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &due);
}
