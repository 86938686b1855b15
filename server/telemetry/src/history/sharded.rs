//! Histories that many threads add to.

use std::{future::poll_fn, task::Poll};

use super::{Histories, Past, STEPS};

const SHARDS: usize = 16;

/// [`Histories`] in shards with a lock each. A key may have counts in all of them, so that its writers seldom meet.
pub struct Sharded<const N: usize>([Shard<N>; SHARDS]);

/// It has its own cache lines.
#[repr(align(128))]
struct Shard<const N: usize>(Histories<u64, N>);

impl<const N: usize> Sharded<N> {
    /// Each shard keeps at most so many keys.
    pub fn new(keys_max: usize) -> Self {
        Self(std::array::from_fn(|_| Shard(Histories::new(keys_max))))
    }

    /// Adds counts to the step of `now_ms`. The number of the writer chooses the shard.
    pub fn add(&self, writer: u64, key: u64, now_ms: i64, counts: [i64; N]) {
        let shard = &self.0[(writer % SHARDS as u64) as usize];
        shard.0.add(&key, now_ms, counts, |()| {});
    }

    /// The history of a key as of `now_ms`.
    pub fn read(&self, key: u64, now_ms: i64) -> Past<N> {
        let mut sum = Past {
            known: STEPS,
            rows: Vec::new(),
        };
        for shard in &self.0 {
            sum.add(&shard.0.read(&key, now_ms, |()| {}).0);
        }
        sum.rows.truncate(sum.known);
        sum
    }

    /// As [`Histories::expire`].
    pub async fn expire(&self, now_ms: impl Fn() -> i64) {
        let mut all = self.0.each_ref().map(|it| Box::pin(it.0.expire(&now_ms)));
        poll_fn(|context| {
            for expiring in &mut all {
                // None of them ever ends.
                let _ = expiring.as_mut().poll(context);
            }
            Poll::<()>::Pending
        })
        .await;
    }
}
