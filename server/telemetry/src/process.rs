//! What the kernel says about this process, read when a scrape asks and never else.

use std::{
    collections::{BTreeMap, HashMap},
    ffi::OsString,
    fs,
    sync::Mutex,
    time::Instant,
};

use kelda_types::lock::Locked as _;

use super::{Instruments, clock};

/// Ticks a second of the times in `/proc`: fixed at 100 towards user space on every architecture that Rust's
/// standard library supports on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// How the names of threads begin, and the component that each belongs to.
const COMPONENTS: [(&str, &str); 11] = [
    ("kelda-rpc", "workers"),
    ("kelda-peer", "peers"),
    ("kelda-raft", "raft"),
    ("kelda-writer", "storage"),
    ("kelda-bulk", "storage"),
    ("metadata", "metadata"),
    ("gossip", "gossip"),
    ("background", "background"),
    ("pulse", "pulse"),
    ("logging", "logging"),
    ("otlp", "otlp"),
];

/// CPU seconds by component. They are summed up from scrape to scrape, since a thread that ends takes its time along.
#[derive(Default)]
struct ThreadTimes {
    by_thread: HashMap<OsString, f64>,
    by_component: BTreeMap<&'static str, f64>,
}

impl ThreadTimes {
    fn update(&mut self) {
        // Before the threads, so that the rest is never too large.
        let Some(all) = process_seconds() else {
            return;
        };
        let before = std::mem::take(&mut self.by_thread);
        for thread in fs::read_dir("/proc/self/task")
            .into_iter()
            .flatten()
            .flatten()
        {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            let (Some((_, name)), Some(seconds)) = (stat.split_once('('), cpu_seconds(&stat))
            else {
                continue;
            };
            let known = COMPONENTS.iter().find(|(start, _)| name.starts_with(start));
            let component = known.map_or("other", |(_, component)| component);
            let used = seconds - before.get(&thread.file_name()).unwrap_or(&0.0);
            *self.by_component.entry(component).or_default() += used.max(0.0);
            self.by_thread.insert(thread.file_name(), seconds);
        }
        // Threads that have ended since the last scrape used the rest.
        let rest = all - self.by_component.values().sum::<f64>();
        *self.by_component.entry("other").or_default() += rest.max(0.0);
    }
}

/// Registers the process metrics with the names that Prometheus's own client libraries use. Where there is no
/// `/proc` they are left out.
pub(super) fn register(instruments: &Instruments) {
    let help = "User and system CPU time used, in seconds.";
    instruments.observe_counters("process.cpu_seconds", help, |series| {
        if let Some(seconds) = process_seconds() {
            series.show(seconds, &[]);
        }
    });
    let times = Mutex::<ThreadTimes>::default();
    let help = "CPU time that the threads of a component used, in seconds.";
    instruments.observe_counters("kelda.thread.cpu_seconds", help, move |series| {
        let mut times = times.locked();
        times.update();
        for (component, seconds) in &times.by_component {
            series.show(*seconds, &[("component", component)]);
        }
    });
    let help = "Number of CPU cores that the process may use.";
    instruments.observe_gauge("kelda.cpu.cores", help, || {
        i64::try_from(std::thread::available_parallelism().ok()?.get()).ok()
    });
    let help = "Resident memory, in bytes.";
    instruments.observe_gauge("process.resident_memory_bytes", help, || {
        let status = fs::read_to_string("/proc/self/status").ok()?;
        resident_bytes(&status).map(u64::cast_signed)
    });
    let help = "Number of open file descriptors.";
    instruments.observe_gauge("process.open_fds", help, || {
        // The directory handle that counts is one of those counted.
        i64::try_from(fs::read_dir("/proc/self/fd").ok()?.skip(1).count()).ok()
    });
    let start_seconds = clock::now_ms() as f64 / 1000.0;
    let help = "Start time of the process, in seconds since the Unix epoch.";
    instruments.observe_gauges("process.start_time_seconds", help, move |series| {
        series.show(start_seconds, &[]);
    });
    let start = Instant::now();
    let help = "Time since the process started, in seconds.";
    instruments.observe_gauges("process.uptime_seconds", help, move |series| {
        series.show(start.elapsed().as_secs_f64(), &[]);
    });
}

fn process_seconds() -> Option<f64> {
    cpu_seconds(&fs::read_to_string("/proc/self/stat").ok()?)
}

/// Reads user and system time from `/proc/self/stat`.
fn cpu_seconds(stat: &str) -> Option<f64> {
    // The second field is the program's name in brackets, which may itself hold blanks and brackets.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some((user + system) as f64 / TICKS_PER_SECOND)
}

/// Reads the resident set from `/proc/self/status`.
fn resident_bytes(status: &str) -> Option<u64> {
    status_bytes(status, "VmRSS:")
}

/// Reads a size from `/proc/self/status`.
pub(super) fn status_bytes(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim_end().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_found_behind_a_strange_program_name() {
        let stat = "7 (a) b) (c) S 1 7 7 0 -1 4194304 90 0 0 0 150 25 3 4 20 0 9 0 12 13 14";
        assert_eq!(cpu_seconds(stat), Some(1.75));
        assert_eq!(cpu_seconds("7 (x) S 1"), None);
        assert_eq!(cpu_seconds(""), None);
    }

    #[test]
    fn resident_memory_is_in_bytes() {
        assert_eq!(
            resident_bytes("VmSize:\t  900 kB\nVmRSS:\t   12 kB\n"),
            Some(12 * 1024)
        );
        assert_eq!(resident_bytes("VmRSS: lots\n"), None);
    }
}
