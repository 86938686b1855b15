// Stands in front of the C library. Notes in the file SYNCS what is synced and renamed, by path and in order. Lets reads of
// the file UNREADABLE_FILE fail that touch one of the bytes whose places are in UNREADABLE, separated by commas. Lets
// syncs last as long as the file STALLED exists. Kills the process after so many syncs and renames as KILLED_AFTER says.
// Saves in the directory UNDO the blocks that were overwritten since the last sync of their file: see power.rs.
// Delays writes to the write-ahead log by a millisecond for each byte of the file SLOW. Lets one sync fail if the file FAILING
// exists, and deletes that: Linux too reports such an error once.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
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

static void path_of(int file, char path[PATH_MAX]) {
    char link[64];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    if (length < 0) abort();
    path[length] = 0;
}

static void note_synced(int file) {
    char path[PATH_MAX];
    path_of(file, path);
    note("sync", path);
    while (getenv("STALLED") && access(getenv("STALLED"), F_OK) == 0) usleep(10000);
}

// Opens the undo log of a file. Its lock lasts until it is closed, so that no write falls between a sync and its end.
static int lock_undo_log(int file) {
    char path[PATH_MAX], name[2 * PATH_MAX];
    path_of(file, path);
    snprintf(name, sizeof name, "%s%s", getenv("UNDO"), strrchr(path, '/'));
    int log = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (log < 0) abort();
    while (flock(log, LOCK_EX) != 0) {
        if (errno != EINTR) abort();
    }
    return log;
}

static void save_blocks(int log, int file, off64_t from, off64_t to) {
    struct {
        unsigned char place[8];
        char bytes[4096];
    } block;
    char link[64];
    // The process may have opened it only for writing.
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    int source = open(link, O_RDONLY | O_CLOEXEC);
    // A kill may have torn the last block, whose write had not begun then.
    off_t end = lseek(log, 0, SEEK_END);
    if (source < 0 || lseek(log, end - end % sizeof block, SEEK_SET) < 0) abort();
    for (off64_t at = from - from % sizeof block.bytes; at < to; at += sizeof block.bytes) {
        memset(&block, 0, sizeof block);
        for (int i = 0; i < 8; i++) block.place[i] = at >> 8 * i;
        if (pread(source, block.bytes, sizeof block.bytes, at) < 0) abort();
        if (write(log, &block, sizeof block) != sizeof block) abort();
    }
    close(source);
}

ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t at) {
    ssize_t (*real)(int, const void *, size_t, off64_t) =
        (ssize_t (*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64");
    if (!getenv("UNDO")) return real(file, bytes, length, at);
    struct stat slow;
    if (getenv("SLOW") && stat(getenv("SLOW"), &slow) == 0) {
        char path[PATH_MAX];
        path_of(file, path);
        if (strstr(path, ".wal")) usleep(slow.st_size * 1000);
    }
    int log = lock_undo_log(file);
    save_blocks(log, file, at, at + length);
    ssize_t result = real(file, bytes, length, at);
    close(log);
    return result;
}

static int sync_by(const char *name, int file) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    if (getenv("FAILING") && unlink(getenv("FAILING")) == 0) {
        errno = EIO;
        return -1;
    }
    int log = getenv("UNDO") ? lock_undo_log(file) : -1;
    int result = real(file);
    if (log >= 0) {
        if (result == 0 && ftruncate(log, 0) != 0) abort();
        close(log);
    }
    if (result == 0) note_synced(file);
    return result;
}

int fsync(int file) { return sync_by("fsync", file); }

int fdatasync(int file) { return sync_by("fdatasync", file); }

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
