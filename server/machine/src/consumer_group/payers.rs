//! The share of each principal in a table. A consumer group counts for its *payer*: the last new worker that it has stored.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_proto::{internal::v1::group_row::Row, v1::QueueConsumer};

use super::{ConsumerGroup, Key, budget::TABLE_FULL_BYTES, rows::decode};
use crate::{
    share::{self, Accounts},
    table::{Rows, Table},
};

/// See the module. It counts nothing until its table has come near its limit.
#[derive(Debug, Default)]
pub struct Payers {
    charges: BTreeMap<String, Charge>,
    accounts: Accounts,
}

#[derive(Debug)]
struct Charge {
    /// The row that has named the payer.
    settings: Option<Bytes>,
    payer: u64,
    bytes: usize,
}

impl Payers {
    /// The size of the table as it counts for one consumer group, or for `creator` if that has no rows yet. The caller MUST call this
    /// after each write of the consumer group.
    pub fn table_bytes(&mut self, table: &Table, name: &str, creator: u64) -> usize {
        if !self.charges.is_empty() {
            self.charge(table, name);
        }
        share::counted(TABLE_FULL_BYTES, table.bytes(), || {
            if self.charges.is_empty() {
                for (name, _) in table.groups("", "") {
                    self.charge(table, name);
                }
            }
            let payer = self.charges.get(name).map_or(creator, |it| it.payer);
            self.accounts.of(payer)
        })
    }

    fn charge(&mut self, table: &Table, name: &str) {
        let old = self.charges.remove_entry(name);
        if let Some((_, old)) = &old {
            self.accounts.remove(old.payer, old.bytes);
        }
        let Some(rows) = table.rows(name) else {
            return;
        };
        let settings = rows.get(&Key::Settings.encode()).cloned();
        let (key, payer) = match old {
            Some((key, old)) if old.settings == settings => (key, old.payer),
            _ => (name.to_owned(), stored_payer(rows)),
        };
        let bytes = table.bytes_of(name);
        self.accounts.add(payer, bytes);
        let charge = Charge {
            settings,
            payer,
            bytes,
        };
        self.charges.insert(key, charge);
    }
}

impl ConsumerGroup {
    /// The [`share::owner`] that it counts for.
    pub fn payer(&self) -> u64 {
        payer(&self.settings.consumers)
    }
}

/// As [`ConsumerGroup::payer`], for the consumer group with these rows.
pub fn stored_payer(rows: &Rows) -> u64 {
    match rows.get(&Key::Settings.encode()).map(decode) {
        Some(Ok(Row::Settings(settings))) => payer(&settings.consumers),
        _ => payer(&[]),
    }
}

/// Workers come before those that have only set it up, or one administrator would pay for all teams.
fn payer(consumers: &[QueueConsumer]) -> u64 {
    let last = consumers.iter().max_by_key(|it| !it.only_chose);
    share::owner(last.map_or("", |it| &it.principal))
}
