/* A wrong wall clock, preloaded into a server. The file CLOCK_OFFSET_FILE holds two numbers: the offset in milliseconds, and the
 * clock's rate in permille. The monotonic clocks stay true.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define TEXT_BYTES 64

static const char *text;
static struct timespec begun;

__attribute__((constructor)) static void begin(void)
{
    const char *path = getenv("CLOCK_OFFSET_FILE");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0)
        return;
    const char *at = mmap(NULL, TEXT_BYTES, PROT_READ, MAP_SHARED, fd, 0);
    close(fd);
    syscall(SYS_clock_gettime, CLOCK_REALTIME, &begun);
    if (at != MAP_FAILED)
        text = at;
}

int clock_gettime(clockid_t id, struct timespec *at)
{
    int failed = (int)syscall(SYS_clock_gettime, id, at);
    if (failed || !text || (id != CLOCK_REALTIME && id != CLOCK_REALTIME_COARSE))
        return failed;
    char *end;
    long long offset_ms = strtoll(text, &end, 10);
    long long permille = strtoll(end, NULL, 10);
    long long elapsed_ns = (at->tv_sec - begun.tv_sec) * 1000000000LL + at->tv_nsec - begun.tv_nsec;
    long long ns = begun.tv_sec * 1000000000LL + begun.tv_nsec + elapsed_ns / 1000 * permille + offset_ms * 1000000LL;
    at->tv_sec = ns / 1000000000LL;
    at->tv_nsec = ns % 1000000000LL;
    return 0;
}

int gettimeofday(struct timeval *restrict at, void *restrict zone)
{
    (void)zone;
    struct timespec now;
    if (clock_gettime(CLOCK_REALTIME, &now))
        return -1;
    at->tv_sec = now.tv_sec;
    at->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *out)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (out)
        *out = now.tv_sec;
    return now.tv_sec;
}
