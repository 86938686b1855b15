//! Waiting for conditions, with a limit.

use std::time::{Duration, Instant};

use super::PATIENCE;

/// The pause before the next look at a condition that nothing announces. It grows with the wait: a look may call every node or
/// start a process, and a long wait would keep a core busy with them.
fn pause_after(waited: Duration) -> Duration {
    (waited / 10).clamp(Duration::from_millis(5), Duration::from_millis(200))
}

/// The output of a future that must end soon.
pub async fn soon<F: Future>(what: &str, future: F) -> F::Output {
    match tokio::time::timeout(PATIENCE, future).await {
        Ok(output) => output,
        Err(_) => panic!("not within {PATIENCE:?}: {what}"),
    }
}

/// Looks until there is something to see.
pub async fn eventually<T, F>(what: &str, look: impl FnMut() -> F) -> T
where
    F: Future<Output = Option<T>>,
{
    eventually_after(Duration::ZERO, what, look).await
}

/// The same for something that takes `time` by design.
pub async fn eventually_after<T, F>(time: Duration, what: &str, mut look: impl FnMut() -> F) -> T
where
    F: Future<Output = Option<T>>,
{
    let limit = time + PATIENCE;
    let started = Instant::now();
    loop {
        if let Some(seen) = look().await {
            return seen;
        }
        assert!(started.elapsed() < limit, "not within {limit:?}: {what}");
        tokio::time::sleep(pause_after(started.elapsed())).await;
    }
}
