//! The limits that the consumer groups of all principals share: the bytes of a table, and the partitions that run on a node.
//! `machine/share.rs` has the rule.

use std::sync::{
    Mutex,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use kelda_machine::{
    consumer_group::Payers,
    share::{self, Accounts},
    table::Table,
};
use kelda_types::lock::Locked as _;
use tokio::sync::MutexGuard;

/// A call that may add more bytes to a table takes a turn.
const LARGE_BYTES: usize = 4 << 10;

/// The shares of one table.
#[derive(Default)]
pub(super) struct TableShares {
    payers: Mutex<Payers>,
    growing: tokio::sync::Mutex<()>,
}

/// The partitions of the consumer groups that run on a node.
#[derive(Default)]
pub(super) struct NodeShares {
    /// That of `accounts`. Each call reads it.
    total: AtomicUsize,
    accounts: Mutex<Accounts>,
}

/// The part of one consumer group in [`NodeShares`].
#[derive(Clone, Copy, Default)]
pub(super) struct Counted {
    pub(super) payer: u64,
    pub(super) partitions: usize,
}

impl TableShares {
    /// As [`Payers::table_bytes`].
    pub(super) fn bytes(&self, table: &Table, name: &str, creator: u64) -> usize {
        self.payers.locked().table_bytes(table, name, creator)
    }

    /// Only committed rows count, so large calls that come together would all find the same room. Each keeps its turn until its commit.
    pub(super) async fn turn_to_add(&self, bytes: usize) -> Option<MutexGuard<'_, ()>> {
        match bytes > LARGE_BYTES {
            true => Some(self.growing.lock().await),
            false => None,
        }
    }
}

impl NodeShares {
    /// The partitions that count against a limit for a payer.
    pub(super) fn counted(&self, limit: usize, payer: u64) -> usize {
        share::counted(limit, self.total.load(Relaxed), || {
            self.accounts.locked().of(payer)
        })
    }

    pub(super) fn replace(&self, old: &mut Counted, new: Counted) {
        let mut accounts = self.accounts.locked();
        accounts.remove(old.payer, old.partitions);
        accounts.add(new.payer, new.partitions);
        self.total.store(accounts.total(), Relaxed);
        *old = new;
    }
}
