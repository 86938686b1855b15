//! Clocks of nodes that are wrong, or stood still while their machine was suspended.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// Takes the place of a function of the C library, for one program.
const CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <endian.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>
static volatile long *suspended_ms;
__attribute__((constructor)) static void begin(void) {
    int file = open(getenv("TEST_SUSPENDED"), O_RDONLY | O_CLOEXEC);
    void *page = file < 0 ? MAP_FAILED : mmap(0, sizeof(long), PROT_READ, MAP_SHARED, file, 0);
    if (page == MAP_FAILED) abort();
    suspended_ms = page;
    close(file);
}
int clock_gettime(clockid_t id, struct timespec *at) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, at);
    if (id == CLOCK_REALTIME) {
        char seconds[32] = {0};
        int file = open(getenv("TEST_CLOCK"), O_RDONLY | O_CLOEXEC);
        if (file >= 0) {
            if (read(file, seconds, 31) > 0) at->tv_sec += atol(seconds);
            close(file);
        }
    }
    if (id == CLOCK_MONOTONIC && suspended_ms) {
        long ns = at->tv_sec * 1000000000L + at->tv_nsec - (long)le64toh(*suspended_ms) * 1000000L;
        at->tv_sec = ns / 1000000000L;
        at->tv_nsec = ns % 1000000000L;
    }
    return result;
}
"#;

/// The clock of a node, which is ahead of the right one by what it is told.
pub struct Clock {
    directory: tempfile::TempDir,
}

impl Clock {
    /// None without Linux or a C compiler.
    pub fn make() -> Option<Self> {
        if !cfg!(target_os = "linux") {
            crate::skip("needs LD_PRELOAD");
            return None;
        }
        let directory = tempfile::tempdir().expect("a directory");
        let source = directory.path().join("clock.c");
        fs::write(&source, CLOCK).expect("written");
        let compiled = Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .arg(directory.path().join("clock.so"))
            .arg(source)
            .arg("-ldl")
            .status();
        if compiled.is_ok_and(|status| status.success()) {
            let clock = Self { directory };
            clock.jump(0);
            clock.suspend(Duration::ZERO);
            return Some(clock);
        }
        crate::skip("there is no C compiler");
        None
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn jump(&self, ahead_seconds: i64) {
        // In one step: a node that reads half of it has another time.
        fs::write(self.file("next"), ahead_seconds.to_string()).expect("written");
        fs::rename(self.file("next"), self.file("ahead")).expect("renamed");
    }

    /// The machine was suspended for this long in all. Only to be said while the node stands still.
    pub fn suspend(&self, total: Duration) {
        let total = i64::try_from(total.as_millis()).expect("not that long");
        // In place: the node has mapped it.
        fs::write(self.file("suspended"), total.to_le_bytes()).expect("written");
    }

    pub fn environment(&self) -> Vec<(String, String)> {
        let text = |path: &Path| path.to_str().expect("text").to_owned();
        vec![
            ("LD_PRELOAD".to_owned(), text(&self.file("clock.so"))),
            ("TEST_CLOCK".to_owned(), text(&self.file("ahead"))),
            ("TEST_SUSPENDED".to_owned(), text(&self.file("suspended"))),
        ]
    }
}
