//! A partition waits aside for the store of tiered topics, so that the other partitions of its stream go on.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_broker::Error;
use tokio::time::sleep;

use super::{Partition, Stopped, Stream, Woken};

/// Pause after the store has failed.
const RETRY: Duration = Duration::from_secs(1);

impl Stream {
    /// Lets a partition wait after a read that has failed with `error`. An outage ends the stream only if it stops all partitions.
    pub(super) fn wait_for_store(&mut self, index: usize, error: Error) -> Result<(), Stopped> {
        let has_failed = !error.is_loading();
        let partition = &mut self.partitions[index];
        partition.is_in_outage |= has_failed;
        let (reader, position) = (partition.reader.clone(), partition.position);
        let stands = |it: &Partition| it.is_in_outage || it.is_done();
        if has_failed && self.partitions.iter().all(stands) {
            return Err(error.into());
        }
        let waiting = async move {
            if has_failed {
                sleep(RETRY).await;
            }
            reader.load(position).await;
            match has_failed {
                true => Woken::More(index, Ok(reader.bounds())),
                false => Woken::Loaded(index),
            }
        };
        self.waiting.push(waiting.boxed());
        Ok(())
    }
}

impl Partition {
    /// Whether it has reached the offset at which the stream leaves it.
    pub(super) fn is_done(&self) -> bool {
        self.stop_at.is_some_and(|stop_at| self.position >= stop_at)
    }
}
