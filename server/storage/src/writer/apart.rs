//! Writing around damage: what one group has stored must not keep the others from writing.

use std::collections::{BTreeMap, BTreeSet};

use super::Writer;
use crate::Error;
use crate::keys::Place;
use crate::queue::{Lane, Operation};

/// What is written together. A deletion needs nothing of what is damaged, so it is not held up by what came before it.
type Share = (Place, bool);

/// What was not written, and why.
pub(super) type Failed = BTreeMap<Share, Error>;

pub(super) fn share(operation: &Operation) -> Option<Share> {
    let (group, change) = operation.change.as_ref()?;
    Some((group.place, change.deletes()))
}

impl Writer {
    /// Writes what failed together: the operations of each group in a transaction of their own. Groups whose transaction
    /// fails take no more writes.
    pub(super) fn write_apart(&self, lane: Lane, batch: &[Operation]) -> Result<Failed, Error> {
        let mut failed = Failed::new();
        let shares: BTreeSet<Share> = batch.iter().filter_map(share).collect();
        for of in shares {
            let is_meant = |operation: &Operation| share(operation) == Some(of);
            match self.write(lane, batch, is_meant) {
                Err(error) if error.spares_others() => {
                    tracing::error!(raft_group = %of.0.group(), %error, "a replica takes no more writes: its stored rows cannot be read");
                    let refused = batch.iter().filter(|it| is_meant(it));
                    for (group, _) in refused.filter_map(|it| it.change.as_ref()) {
                        group.refuse(&error);
                    }
                    failed.insert(of, error);
                }
                written => written?,
            }
        }
        // The notes, in case that no group has carried them.
        self.write(lane, &[], |_| true)?;
        Ok(failed)
    }
}
