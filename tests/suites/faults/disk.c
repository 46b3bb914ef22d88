/* A disk that obeys: preloaded into a server, it looks into the directory DISK_FAULTS before everything that is made durable,
 * and before each read at an offset.
 *
 *   stall   while this file is there, it waits
 *   stall-reads   the same for reads of tables
 *   slow    it takes 150 ms longer
 *   fail    it fails with EIO
 *   fail-journals   it does so for the journals of the engines only
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int asked_for(const char *fault)
{
    char path[4096];
    const char *dir = getenv("DISK_FAULTS");
    if (!dir || snprintf(path, sizeof path, "%s/%s", dir, fault) >= (int)sizeof path)
        return 0;
    return access(path, F_OK) == 0;
}

static int is_journal(int fd)
{
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);
    return length > 4 && memcmp(path + length - 4, ".jnl", 4) == 0;
}

static int obey(int fd)
{
    while (asked_for("stall"))
        usleep(2000);
    if (asked_for("slow"))
        usleep(150000);
    if (asked_for("fail") || (asked_for("fail-journals") && is_journal(fd))) {
        errno = EIO;
        return -1;
    }
    return 0;
}

ssize_t pread64(int fd, void *buffer, size_t count, off64_t offset)
{
    while (asked_for("stall-reads"))
        usleep(2000);
    return syscall(SYS_pread64, fd, buffer, count, offset);
}

int fsync(int fd)
{
    return obey(fd) ? -1 : (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    return obey(fd) ? -1 : (int)syscall(SYS_fdatasync, fd);
}
