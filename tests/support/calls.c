// Stands in front of the C library. Notes in the file SYNCS what is synced and renamed, by path and in order. Lets reads of
// the file UNREADABLE_FILE fail that touch one of the bytes whose places are in UNREADABLE, separated by commas. Lets
// syncs last as long as the file STALLED exists. Kills the process after so many syncs and renames as KILLED_AFTER says.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void note(const char *what, const char *path) {
    static _Atomic long count;
    if (getenv("KILLED_AFTER") && ++count == atol(getenv("KILLED_AFTER"))) kill(getpid(), SIGKILL);
    if (!getenv("SYNCS")) return;
    char line[2 * PATH_MAX + 16];
    int length = snprintf(line, sizeof line, "%s %s\n", what, path);
    int log = open(getenv("SYNCS"), O_WRONLY | O_CREAT | O_APPEND, 0600);
    if (log < 0 || write(log, line, length) != length) abort();
    close(log);
}

static void note_synced(int file) {
    char link[64], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) abort();
    path[length] = 0;
    note("sync", path);
    while (getenv("STALLED") && access(getenv("STALLED"), F_OK) == 0) usleep(10000);
}

int fsync(int file) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    int result = real(file);
    if (result == 0) note_synced(file);
    return result;
}

int fdatasync(int file) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    int result = real(file);
    if (result == 0) note_synced(file);
    return result;
}

int rename(const char *from, const char *to) {
    int (*real)(const char *, const char *) =
        (int (*)(const char *, const char *))dlsym(RTLD_NEXT, "rename");
    int result = real(from, to);
    if (result == 0) note("rename", to);
    return result;
}

static int is_unreadable(int file) {
    struct stat open, meant;
    const char *path = getenv("UNREADABLE_FILE");
    return path && fstat(file, &open) == 0 && stat(path, &meant) == 0 && open.st_ino == meant.st_ino;
}

ssize_t pread64(int file, void *bytes, size_t length, off64_t at) {
    ssize_t (*real)(int, void *, size_t, off64_t) =
        (ssize_t (*)(int, void *, size_t, off64_t))dlsym(RTLD_NEXT, "pread64");
    const char *bad = getenv("UNREADABLE");
    for (; bad && *bad; bad += strspn(bad, ",")) {
        off64_t place = strtoll(bad, (char **)&bad, 10);
        if (at <= place && place < at + (off64_t)length && is_unreadable(file)) {
            errno = EIO;
            return -1;
        }
    }
    return real(file, bytes, length, at);
}
