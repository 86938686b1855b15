//! Readers that a front end keeps between the polls of its client. Only opening one wakes the partition's Raft group.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_machine::{catalog::Topic, consumer_group::PartitionId};
use kelda_storage::Damage;
use tokio::time::timeout;

use super::{PartitionReader, Reader};
use crate::{Error, More, Proof, Start, contract::offset, may};

/// A client may have its offset from a follower, which can apply an entry a moment before its leader.
const APPLY_GRACE: Duration = Duration::from_millis(200);

impl Reader {
    /// The topic that has the name now, if its records can be read.
    pub async fn topic(&self, proof: &Proof<may::Consume>) -> Result<Arc<Topic>, Error> {
        self.path.readiness.check()?;
        let handle = self.path.lookup.find_known_topic(proof.name()).await?;
        Ok(Arc::clone(&handle.topic))
    }

    /// Opens a partition for a client that reads from an offset on.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] only on the word of a confirmed leader, and those of any read.
    pub fn follow(
        &self,
        proof: Proof<may::Consume>,
        id: PartitionId,
        from: i64,
    ) -> BoxFuture<'static, Result<PartitionReader, Error>> {
        let this = self.clone();
        let opening = async move {
            let reader = this.reader_of(proof.name(), id).await?;
            let bounds = reader.bounds();
            if (i64::from(bounds.log_start)..=i64::from(bounds.end)).contains(&from) {
                return Ok(reader);
            }
            if offset(from) > bounds.end {
                // The check below judges the outcome.
                let _ = timeout(APPLY_GRACE, reader.wait(More::behind(offset(from - 1)))).await;
            }
            reader.resolve(Start::Offset(from)).await?;
            Ok(reader)
        };
        opening.boxed()
    }
}

impl PartitionReader {
    /// The error for a batch of this partition whose records cannot be decoded.
    pub fn undecodable(&self) -> Error {
        Error::CorruptData {
            topic: self.topic.name.clone(),
            partition: self.number,
            damage: Damage::Changed,
        }
    }
}
