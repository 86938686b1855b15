//! Samples call stacks: a timer of CPU time sends SIGPROF, whose handler unwinds the thread that it interrupts.
//!
//! - The handler allocates nothing, keeps `errno`, and skips a sample rather than wait for its table.
//! - It does not unwind from within [`BLOCKLIST`], so it cannot interrupt the unwinder of a panic with a lock half taken.
//! - System calls are restarted (`SA_RESTART`). tokio and the standard library repeat those that the kernel never
//!   restarts, such as `epoll_wait` and sleeps. Our own direct system calls MUST expect `EINTR`.
//! - At the end the timer stops, and the signal is ignored from then on. By default a late one would end the process.

use std::{
    collections::HashMap,
    convert::Infallible,
    env, io,
    rc::Rc,
    sync::mpsc::{Receiver, RecvTimeoutError},
    time::Duration,
};

use pprof::{Frames, ProfilerGuard, ProfilerGuardBuilder, UnresolvedReport};
use rustix::{
    fs::{Access, access},
    time::{ClockId, clock_gettime},
};

use super::{Error, FREQUENCY, PERIOD_NANOS, Samples, Stack};
use crate::clock;

/// Parts of the paths of libraries that take the locks of the unwinder, or whose unwind tables can be wrong.
const BLOCKLIST: [&str; 10] = [
    "/libc.so",
    "/libc-2.",
    "/libgcc_s",
    "/libpthread",
    "/libunwind",
    "/libsystem_",
    "/libdyld",
    "/ld-linux",
    "/ld-musl",
    "vdso",
];

/// Stands for the CPU time without samples. A broker spends much of its time there, so without it all shares were too large.
const NOT_SAMPLED: &str = "[not sampled: system calls and C library]";

/// Blocks for `duration`, or returns `None` as soon as the sender of `caller` is dropped.
pub(super) fn sample(
    duration: Duration,
    caller: &Receiver<Infallible>,
) -> Result<Option<Samples>, Error> {
    let sampling = start()?;
    let (start_ms, start_nanos) = (clock::now_ms(), cpu_nanos());
    tracing::info!(seconds = duration.as_secs(), "taking a CPU profile");
    if caller.recv_timeout(duration) == Err(RecvTimeoutError::Disconnected) {
        tracing::info!("the CPU profile was cancelled");
        return Ok(None);
    }
    let expected = (cpu_nanos() - start_nanos) / PERIOD_NANOS;
    let report = sampling.report().build_unresolved();
    // Before names are looked up, which takes long and uses the locks of the loader.
    drop(sampling);
    let mut stacks = resolve(report.map_err(io::Error::other)?);
    let count = expected - stacks.iter().map(|stack| stack.count).sum::<i64>();
    if count > 0 {
        let names = vec![NOT_SAMPLED.into()];
        stacks.push(Stack { names, count });
    }
    Ok(Some(Samples {
        start_ms,
        duration,
        stacks,
    }))
}

fn start() -> Result<ProfilerGuard<'static>, Error> {
    if cfg!(target_feature = "crt-static") {
        return Err(Error::StaticBinary);
    }
    // The library would not say why it fails, and would never try again.
    let directory = env::temp_dir();
    if access(&directory, Access::WRITE_OK).is_err() {
        return Err(Error::TemporaryDirectory(directory));
    }
    let builder = ProfilerGuardBuilder::default().frequency(FREQUENCY);
    let started = builder.blocklist(&BLOCKLIST).build();
    started.map_err(|error| match error {
        pprof::Error::Running => Error::Busy,
        error => io::Error::other(error).into(),
    })
}

fn cpu_nanos() -> i64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

/// Turns addresses into names, of which it keeps one copy each.
fn resolve(report: UnresolvedReport) -> Vec<Stack> {
    let mut known: HashMap<Vec<u8>, Rc<str>> = HashMap::new();
    let mut stacks = Vec::new();
    for (addresses, count) in report.data {
        let frames = Frames::from(addresses);
        let functions = frames.frames.iter().flatten().rev().map(|symbol| {
            let name = known.entry(symbol.raw_name().to_vec());
            Rc::clone(name.or_insert_with(|| symbol.name().into()))
        });
        let mut names = vec![Rc::from(format!("[{}]", frames.thread_name_or_id()))];
        names.extend(functions.take_while(|name| !is_of_handler(name)));
        let count = count as i64;
        stacks.push(Stack { names, count });
    }
    stacks
}

/// The library leaves out its handler, but not the functions that the handler calls.
fn is_of_handler(function: &str) -> bool {
    let path = function.trim_start_matches('<');
    path.starts_with("pprof::backtrace::") || path.starts_with("backtrace::backtrace::")
}
