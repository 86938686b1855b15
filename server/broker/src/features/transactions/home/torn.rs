//! Remembers the committed transactions that have lost a share, so that an operator can name them.

use std::{collections::VecDeque, sync::atomic::Ordering::Relaxed};

use kelda_machine::{catalog::Catalog, transaction::format_id};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{
        PartitionReceipt, PartitionRecovery, SharePlace, TransactionId, TransactionStages,
    },
    v1::TornTransaction,
};
use kelda_types::{PartitionNumber, lock::Locked as _};
use tokio::time::Instant;

use super::{LISTED_MAX, Tenure, open::NAMES_MAX};
use crate::consumer_groups;

/// Newest first, each with the time of its first loss.
pub(super) type Torn = VecDeque<(Instant, TornTransaction)>;

/// Where a share is lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lost<'a> {
    Topic(&'a str),
    ConsumerGroup(&'a str),
}

impl Tenure {
    pub(super) fn note_torn(&self, id: TransactionId, share: Lost<'_>) {
        let transaction_id = format_id(id);
        self.host.metrics.torn.fetch_add(1, Relaxed);
        tracing::warn!(
            transaction = transaction_id,
            ?share,
            "a committed transaction is torn: a deletion or a forced recovery has taken its share"
        );
        let mut torn = self.torn.locked();
        let known = torn
            .iter()
            .position(|(_, it)| it.transaction_id == transaction_id);
        if known.is_none() {
            torn.truncate(LISTED_MAX - 1);
            let new = TornTransaction {
                transaction_id,
                ..TornTransaction::default()
            };
            torn.push_front((Instant::now(), new));
        }
        let (_, transaction) = &mut torn[known.unwrap_or(0)];
        let (names, name) = match share {
            Lost::Topic(name) => (&mut transaction.topics, name),
            Lost::ConsumerGroup(name) => (&mut transaction.groups, name),
        };
        if names.len() < NAMES_MAX && !names.iter().any(|it| it == name) {
            names.push(name.to_owned());
        }
    }

    pub(super) fn list_torn(&self) -> Vec<TornTransaction> {
        let aged = |(since, it): &(Instant, TornTransaction)| TornTransaction {
            age_ms: since.elapsed().as_millis() as i64,
            ..it.clone()
        };
        self.torn.locked().iter().map(aged).collect()
    }

    /// Only a forced recovery takes a stage away. Elsewhere, a partition that knows none has published it long ago.
    pub(super) fn was_recovered(&self, receipt: &PartitionReceipt) -> bool {
        let staged = receipt.place.as_ref().zip(receipt.recovery_count);
        staged.is_some_and(|(place, count)| {
            recovery_count(&self.host.lookup.catalog(), place) > count
        })
    }

    /// How many forced recoveries the partitions of these stages have had.
    pub(super) fn recoveries_of(&self, stages: &TransactionStages) -> u32 {
        let catalog = self.host.lookup.catalog();
        let places = stages.partitions.iter().filter_map(|it| it.place.as_ref());
        places.map(|it| recovery_count(&catalog, it)).sum()
    }
}

/// `None` if the topic is deleted.
pub(super) fn recovery(catalog: &Catalog, place: &SharePlace) -> Option<PartitionRecovery> {
    let topic = catalog
        .topic(&place.topic)
        .filter(|it| it.id.0 == place.topic_id)?;
    Some(topic.partition(PartitionNumber(place.partition))?.recovery)
}

pub(super) fn group_recovery(catalog: &Catalog, group: &str) -> Option<PartitionRecovery> {
    let number = PartitionNumber(consumer_groups::partition_of(group));
    Some(catalog.topic(GROUPS_TOPIC)?.partition(number)?.recovery)
}

pub(super) fn recovery_count(catalog: &Catalog, place: &SharePlace) -> u32 {
    recovery(catalog, place).map_or(0, |it| it.count)
}
