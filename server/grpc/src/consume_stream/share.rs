//! A stream's share of the partitions that a node reads for all its streams: each takes memory as long as the stream lasts, and
//! waits for records by itself, at another node if that leads it.

use std::sync::Arc;

use kelda_admission::{Client, Pool, Taken};
use kelda_broker::Error;

/// Partitions of each stream that need no room: the limit on streams bounds them.
const FREE: usize = 16;

/// See the module. It is given back when it is dropped.
pub(crate) struct Share(Taken);

impl Share {
    /// Nothing yet.
    pub(crate) fn new(partitions: &Arc<Pool>, client: &Arc<Client>) -> Self {
        Self(Taken::new(partitions, client))
    }

    /// Takes or gives back room, for so many partitions in all.
    pub(crate) fn fit(&self, partitions: usize) -> Result<(), Error> {
        let (has, needs) = (self.0.amount(), partitions.saturating_sub(FREE));
        self.0.give_back(has.saturating_sub(needs));
        if needs > has && self.0.add(needs - has).is_err() {
            let limit = "partitions that streams read";
            return Err(Error::Overloaded { limit });
        }
        Ok(())
    }
}
