// With this library in LD_PRELOAD, the counts of a node under callgrind hardly depend on the scheduler, the machine or its disk.
// counts.py leaves out what the functions named `uncounted_*` cost.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// From SIGUSR1 on, the clock is so much slower. Then no periodic work falls into a load, and the shortest waits still end.
static constexpr int SLOWDOWN = 500;
static constexpr int64_t SECOND_NS = 1'000'000'000;
static constexpr int HOUR_SECONDS = 3600;
// The node is idle when its other threads have hardly run in so many pauses in a row. The client may take the whole of one.
static constexpr int IDLE_PAUSES = 3;
static constexpr int64_t PAUSE_NS = 1'500'000;

static typeof(clock_gettime) *real_clock_gettime;
static typeof(epoll_wait) *real_epoll_wait;
static typeof(syscall) *real_syscall;

static _Atomic int64_t slow_since = INT64_MAX;

static int64_t to_ns(struct timespec time) { return (time.tv_sec * SECOND_NS) + time.tv_nsec; }

static struct timespec from_ns(int64_t ns) { return (struct timespec){ns / SECOND_NS, ns % SECOND_NS}; }

static int64_t read_ns(clockid_t clock) {
    struct timespec time;
    real_clock_gettime(clock, &time);
    return to_ns(time);
}

static bool is_slow() { return slow_since != INT64_MAX; }

static void slow_down(int) { slow_since = read_ns(CLOCK_MONOTONIC); }

[[gnu::constructor]] static void start() {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_epoll_wait = dlsym(RTLD_NEXT, "epoll_wait");
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    signal(SIGUSR1, slow_down);
}

// Only under Valgrind does a read of the clock enter the kernel.
[[gnu::noipa]] static int uncounted_clock_gettime(clockid_t clock, struct timespec *time) {
    int result = real_clock_gettime(clock, time);
    int64_t since = slow_since;
    if (clock == CLOCK_MONOTONIC && to_ns(*time) > since) {
        *time = from_ns(since + ((to_ns(*time) - since) / SLOWDOWN));
    }
    return result;
}

int clock_gettime(clockid_t clock, struct timespec *time) { return uncounted_clock_gettime(clock, time); }

int epoll_wait(int descriptor, struct epoll_event *events, int count, int timeout_ms) {
    bool grows = is_slow() && timeout_ms > 0 && timeout_ms <= INT32_MAX / SLOWDOWN;
    return real_epoll_wait(descriptor, events, count, grows ? timeout_ms * SLOWDOWN : timeout_ms);
}

// Rust's locks wait here. FUTEX_WAIT has a duration, and FUTEX_WAIT_BITSET a deadline.
long syscall(long number, ...) {
    va_list list;
    va_start(list, number);
    long argument[6];
    for (int at = 0; at < 6; at++) {
        argument[at] = va_arg(list, long);
    }
    va_end(list);
    long operation = argument[1] & FUTEX_CMD_MASK;
    struct timespec timeout;
    bool waits = number == SYS_futex && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET);
    if (waits && argument[3] != 0 && is_slow()) {
        const struct timespec *asked = (struct timespec *)argument[3];
        int64_t since = operation == FUTEX_WAIT ? 0 : slow_since;
        // A longer wait would overflow, and outlasts the load as it is.
        if (asked->tv_sec - (since / SECOND_NS) < HOUR_SECONDS) {
            timeout = from_ns(since + ((to_ns(*asked) - since) * SLOWDOWN));
            argument[3] = (long)&timeout;
        }
    }
    return real_syscall(number, argument[0], argument[1], argument[2], argument[3], argument[4], argument[5]);
}

static int64_t time_of_other_threads() { return read_ns(CLOCK_PROCESS_CPUTIME_ID) - read_ns(CLOCK_THREAD_CPUTIME_ID); }

// A sync lasts until the node has done all that it can do meanwhile. So the scheduler does not decide who shares the next one.
[[gnu::noipa]] static void uncounted_wait_until_idle() {
    static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;
    if (!is_slow()) {
        return;
    }
    pthread_mutex_lock(&turn);
    for (int idle = 0; idle < IDLE_PAUSES;) {
        int64_t before = time_of_other_threads();
        nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, nullptr);
        idle = time_of_other_threads() - before < PAUSE_NS / 20 ? idle + 1 : 0;
    }
    pthread_mutex_unlock(&turn);
}

int fsync(int descriptor) {
    uncounted_wait_until_idle();
    return (int)real_syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
    uncounted_wait_until_idle();
    return (int)real_syscall(SYS_fdatasync, descriptor);
}
