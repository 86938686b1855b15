//! What the kernel counts about processes: CPU time and memory, from `/proc`.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};

/// Memory of a process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Memory {
    /// Resident now.
    pub(crate) resident: u64,
    /// The part of it that no file backs: heap and stacks.
    pub(crate) anonymous: u64,
    /// Most that was ever resident.
    pub(crate) resident_peak: u64,
}

/// Measures the CPU time of a process more finely than [`cpu`], whose ticks are too long for an idle node.
pub(crate) struct CpuTimer {
    pid: u32,
    started: Instant,
    process: Duration,
    threads: BTreeMap<PathBuf, Duration>,
}

impl CpuTimer {
    pub(crate) fn start(pid: u32) -> Result<Self> {
        Ok(Self {
            pid,
            started: Instant::now(),
            process: cpu(pid)?,
            threads: cpu_by_thread(pid)?,
        })
    }

    /// CPU time since the start.
    pub(crate) fn elapsed(&self) -> Result<Duration> {
        let mut living = Duration::ZERO;
        for (thread, now) in cpu_by_thread(self.pid)? {
            living += now.saturating_sub(self.threads.get(&thread).copied().unwrap_or_default());
        }
        // Only the ticks include threads that have ended. User and system time may each be one too high.
        let error = Duration::from_nanos(2_000_000_000 / rustix::param::clock_ticks_per_second());
        Ok(living.max(cpu(self.pid)?.saturating_sub(self.process + error)))
    }

    /// Percent of a core that the mean process has used.
    pub(crate) fn mean_percent(timers: &[Self]) -> Result<f64> {
        let share = |it: &Self| Ok(it.elapsed()?.div_duration_f64(it.started.elapsed()));
        Ok(timers.iter().map(share).sum::<Result<f64>>()? * 100.0 / timers.len() as f64)
    }
}

/// Entries of a folder of the process `pid`: `fd` has its open files, and `task` its threads.
pub(crate) fn count(pid: u32, folder: &str) -> Result<usize> {
    let entries = fs::read_dir(format!("/proc/{pid}/{folder}"));
    Ok(entries.context("the process has ended")?.count())
}

/// Open sockets of the process `pid`.
pub(crate) fn sockets(pid: u32) -> Result<usize> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).context("the process has ended")?;
    let targets = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    Ok(targets
        .filter(|it| it.to_string_lossy().starts_with("socket:"))
        .count())
}

/// Memory of the process `pid`.
pub(crate) fn memory(pid: u32) -> Result<Memory> {
    let status =
        fs::read_to_string(format!("/proc/{pid}/status")).context("the process has ended")?;
    let resident = status_bytes(&status, "VmRSS:").context("no VmRSS in /proc")?;
    let resident_peak = status_bytes(&status, "VmHWM:").context("no VmHWM in /proc")?;
    Ok(Memory {
        resident,
        anonymous: status_bytes(&status, "RssAnon:").context("no RssAnon in /proc")?,
        resident_peak,
    })
}

/// Counts `resident_peak` of the process `pid` from now on.
pub(crate) fn forget_peak(pid: u32) -> Result<()> {
    // See proc(5).
    fs::write(format!("/proc/{pid}/clear_refs"), "5").context("the peak cannot be set back")
}

/// CPU time that the process `pid` has used, in user and system mode.
pub(crate) fn cpu(pid: u32) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).context("the process has ended")?;
    ticks(&stat, 14).context("no CPU time in /proc")
}

/// CPU time that threads of this name in the process `pid` have used. Exact where `schedstat` is, unlike the ticks of
/// `stat`: a quiet thread runs for less than a tick at a time.
pub(crate) fn cpu_of_threads(pid: u32, name: &str) -> Result<Duration> {
    let mut threads = cpu_by_thread(pid)?;
    threads.retain(|thread, _| {
        fs::read_to_string(thread.join("comm")).is_ok_and(|it| it.trim_end() == name)
    });
    Ok(threads.values().sum())
}

/// By the thread's directory in `/proc`.
fn cpu_by_thread(pid: u32) -> Result<BTreeMap<PathBuf, Duration>> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).context("the process has ended")?;
    let mut times = BTreeMap::new();
    for thread in threads {
        let thread = thread?.path();
        // A thread may end while its files are read.
        if let Ok(stat) = fs::read_to_string(thread.join("schedstat")) {
            let nanoseconds = stat
                .split_whitespace()
                .next()
                .and_then(|it| it.parse().ok());
            let nanoseconds = nanoseconds.context("no CPU time in schedstat")?;
            times.insert(thread, Duration::from_nanos(nanoseconds));
        }
    }
    Ok(times)
}

/// The first core that this process may use.
pub(crate) fn first_core() -> Result<usize> {
    let allowed = sched_getaffinity(None)?;
    let mut cores = 0..CpuSet::MAX_CPU;
    cores
        .find(|core| allowed.is_set(*core))
        .context("no core may be used")
}

/// Lets the process `pid` run on one core only, with all threads that it has or starts.
pub(crate) fn pin(pid: u32, core: usize) -> Result<()> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).context("the process has ended")?;
    for thread in threads {
        let id = thread?.file_name();
        let id = id.to_str().and_then(|id| id.parse().ok());
        let thread = id.and_then(Pid::from_raw).context("no thread id")?;
        // One that has ended since needs no core.
        let _ = sched_setaffinity(Some(thread), &only(core));
    }
    Ok(())
}

/// Runs `work` while so many threads spin, on `core`.
pub(crate) fn beside_busy<T>(threads: usize, core: usize, work: impl FnOnce() -> T) -> T {
    // Dropped with a panic of `work` too.
    let working = Arc::new(());
    for _ in 0..threads {
        let working = Arc::downgrade(&working);
        thread::spawn(move || {
            // Where it cannot be pinned it runs anywhere, which is milder.
            let _ = pin_this_thread(core);
            while working.strong_count() > 0 {
                std::hint::spin_loop();
            }
        });
    }
    work()
}

fn pin_this_thread(core: usize) -> Result<()> {
    Ok(sched_setaffinity(None, &only(core))?)
}

fn only(core: usize) -> CpuSet {
    let mut set = CpuSet::new();
    set.set(core);
    set
}

/// Bytes that the process `pid` had written to disks.
pub(crate) fn written(pid: u32) -> Result<u64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).context("the process has ended")?;
    let line = io
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes:"));
    line.and_then(|bytes| bytes.trim().parse().ok())
        .context("no write_bytes in /proc")
}

/// CPU time of this process' children that have ended and been waited for.
pub(crate) fn cpu_of_ended_children() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    ticks(&stat, 16).context("no CPU time of children in /proc")
}

fn status_bytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Sum of two fields of `/proc/PID/stat`, the first of which has this number in proc(5).
fn ticks(stat: &str, field: usize) -> Option<Duration> {
    // The name of the program may contain blanks and parentheses: field 3 follows the last parenthesis.
    let (_, rest) = stat.rsplit_once(')')?;
    let sum: u64 = rest
        .split_whitespace()
        .skip(field - 3)
        .take(2)
        .map(|ticks| ticks.parse::<u64>().ok())
        .sum::<Option<u64>>()?;
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    Some(Duration::from_nanos(sum * 1_000_000_000 / ticks_per_second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_name_with_blanks_and_parentheses_is_skipped() {
        let stat = "7 (a ) b) S 1 1 1 0 -1 4194560 100 0 0 0 300 200 40 60 20 0 1 0";
        let second = rustix::param::clock_ticks_per_second();
        assert_eq!(
            ticks(stat, 14),
            Some(Duration::from_nanos(500 * 1_000_000_000 / second))
        );
        assert_eq!(
            ticks(stat, 16),
            Some(Duration::from_nanos(100 * 1_000_000_000 / second))
        );
        assert_eq!(ticks("7 (short) S", 14), Some(Duration::ZERO));
        assert_eq!(ticks("no parenthesis", 14), None);
    }

    #[test]
    fn this_process_has_memory_and_cpu_time() {
        let memory = memory(std::process::id()).expect("Linux");
        assert!(memory.resident > 0 && memory.resident_peak >= memory.resident);
        cpu(std::process::id()).expect("Linux");
        cpu_of_ended_children().expect("Linux");
        let name = thread::current()
            .name()
            .map(|name| name.chars().take(15).collect());
        let name: String = name.unwrap_or_default();
        assert!(cpu_of_threads(std::process::id(), &name).expect("Linux") > Duration::ZERO);
        written(std::process::id()).expect("Linux");
    }
}
