//! Profiles of this process, for `go tool pprof` and as flame graphs.
//!
//! Nothing runs, and no signal is handled, except while a caller waits for a CPU profile. Start reading at
//! [`Profiler::cpu`]; `sampler.rs` says why the signals do no harm.

mod encode;
mod flame;
mod sampler;

use std::{
    io,
    path::PathBuf,
    rc::Rc,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use tokio::sync::{Semaphore, oneshot};

pub use encode::heap;

/// Length of a CPU profile if the caller names none, as in Go.
pub const SECONDS_DEFAULT: u64 = 30;
/// The longest CPU profile: each new stack takes 4 KiB until the end.
pub const SECONDS_MAX: u64 = 120;

/// Samples for each second of CPU time; not 100, or they would fall in step with timers.
const FREQUENCY: i32 = 99;
const PERIOD_NANOS: i64 = 1_000_000_000 / FREQUENCY as i64;
/// The library walks its table by a recursion that is 4,096 levels deep.
const STACK_BYTES: usize = 32 << 20;

/// Takes CPU profiles, one at a time. Clones share that limit.
#[derive(Clone, Debug)]
pub struct Profiler {
    turn: Arc<Semaphore>,
}

/// The form of a CPU profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// `profile.proto` in gzip.
    Pprof,
    /// A flame graph.
    Svg,
}

/// Why there is no CPU profile.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A process has one timer for profiles, also if it runs several nodes.
    #[error("another CPU profile is running: wait until it ends")]
    Busy,
    /// The unwinder is part of the binary, so the sampler cannot avoid it.
    #[error("a statically linked binary cannot profile itself safely: use perf")]
    StaticBinary,
    /// The sampler needs a temporary file.
    #[error("cannot write to {}: set TMPDIR of the node to a writable directory", .0.display())]
    TemporaryDirectory(PathBuf),
    /// The system refused a thread, a file or the signal.
    #[error("cannot take a profile: {0}: check the resource limits of the node")]
    System(#[from] io::Error),
}

/// The outcome of sampling.
struct Samples {
    start_ms: i64,
    duration: Duration,
    stacks: Vec<Stack>,
}

/// A call stack, and how many times it was seen.
struct Stack {
    /// The thread, and then its functions from the outermost on.
    names: Vec<Rc<str>>,
    count: i64,
}

impl Default for Profiler {
    fn default() -> Self {
        Self {
            turn: Arc::new(Semaphore::new(1)),
        }
    }
}

impl Profiler {
    /// Samples all threads of the process for `duration`. Dropped, it stops sampling.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cpu(&self, duration: Duration, format: Format) -> Result<Vec<u8>, Error> {
        let turn = Arc::clone(&self.turn).try_acquire_owned();
        let turn = turn.map_err(|_| Error::Busy)?;
        let (_waiting, caller) = mpsc::sync_channel(0);
        let (answer, answered) = oneshot::channel();
        // Looking up names can take seconds, which no runtime has to spare.
        let thread = thread::Builder::new().name("profiler".to_owned());
        thread.stack_size(STACK_BYTES).spawn(move || {
            let Some(samples) = sampler::sample(duration, &caller).transpose() else {
                return;
            };
            let profile = samples.map(|samples| match format {
                Format::Pprof => encode::cpu(&samples),
                Format::Svg => flame::draw(&samples).into_bytes(),
            });
            // Before the answer, since its reader may ask for the next profile at once.
            drop(turn);
            // Nobody listens if the caller has gone meanwhile.
            let _ = answer.send(profile);
        })?;
        answered.await.map_err(io::Error::other)?
    }
}
