//! Lets handshakes take turns on a worker, so that a flood of them starves neither open connections nor other addresses.
//!
//! A handshake has a turn only while it computes. One that waits for its client holds nothing, so stalled ones delay nobody.

use std::{
    array,
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    pin::pin,
    task::Poll,
};

use tokio::{sync::Semaphore, task::yield_now};

/// Addresses are hashed to queues, which bounds their memory (stochastic fair queueing).
const QUEUES: usize = 16;
/// Steps that a queue takes before the worker looks at its sockets again.
const STEPS_MAX: usize = 4;

/// The queues of one worker.
pub(crate) struct Turns {
    queues: [Semaphore; QUEUES],
    hasher: RandomState,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            queues: array::from_fn(|_| Semaphore::new(STEPS_MAX)),
            hasher: RandomState::new(),
        }
    }
}

impl Turns {
    /// Runs a handshake, with a turn for each of its steps.
    pub(super) async fn run<F: Future>(&self, site: Option<IpAddr>, handshake: F) -> F::Output {
        let mut handshake = pin!(handshake);
        loop {
            let turn = self.queues[self.queue(site)].acquire().await;
            yield_now().await;
            if let Poll::Ready(done) = futures::poll!(&mut handshake) {
                return done;
            }
            drop(turn);
            // The handshake has just been given the waker.
            futures::pending!();
        }
    }

    fn queue(&self, site: Option<IpAddr>) -> usize {
        self.hasher.hash_one(site) as usize % QUEUES
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering::Relaxed},
        },
        time::Duration,
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn another_address_overtakes_a_flood_and_its_own_does_not_wait_for_stalled_ones() {
        let (turns, steps) = (Arc::new(Turns::default()), Arc::new(AtomicUsize::new(0)));
        for _ in 0..1000 {
            let (turns, steps) = (Arc::clone(&turns), Arc::clone(&steps));
            let stalled = async move {
                steps.fetch_add(1, Relaxed);
                pending::<()>().await;
            };
            tokio::spawn(async move { turns.run(None, stalled).await });
        }
        let mut sites = (0..=255).map(|it| Some(IpAddr::from([127, 0, 0, it])));
        let other = sites
            .find(|it| turns.queue(*it) != turns.queue(None))
            .unwrap();
        let honest = tokio::spawn(async move {
            let before = async || steps.load(Relaxed);
            (
                turns.run(other, before()).await,
                turns.run(None, before()).await,
            )
        });
        let done = tokio::time::timeout(Duration::from_secs(1), honest).await;
        let (other, own) = done.unwrap().unwrap();
        assert!(other < 100 && own > 900, "{other} {own}");
    }
}
