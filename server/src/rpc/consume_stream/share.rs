//! A stream's share of the partitions that a node reads for all its streams: each takes memory as long as the stream lasts, and
//! waits for records by itself, at another node if that leads it.

use std::sync::Arc;

use crate::{
    broker::Error,
    middleware::{Client, Pool, Taken},
};

/// Partitions of each stream that need no room: the limit on streams bounds them.
const FREE: usize = 16;

/// See the module. It is given back when it is dropped.
pub(in crate::rpc) struct Share(Taken);

impl Share {
    /// Nothing yet.
    pub(in crate::rpc) fn new(partitions: &Arc<Pool>, client: &Arc<Client>) -> Self {
        Self(Taken::new(partitions, client))
    }

    /// Takes or gives back room, for so many partitions in all.
    pub(in crate::rpc) fn fit(&self, partitions: usize) -> Result<(), Error> {
        let (has, needs) = (self.0.amount(), partitions.saturating_sub(FREE));
        self.0.give_back(has.saturating_sub(needs));
        if needs > has && self.0.add(needs - has).is_err() {
            let limit = "partitions that streams read";
            return Err(Error::Overloaded { limit });
        }
        Ok(())
    }
}
