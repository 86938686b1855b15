//! What `kelda cluster recover-partitions` has done to transactions.

use std::{collections::BTreeMap, time::Duration};

use kelda_client::{Client, Error};
use kelda_proto::{
    GROUPS_TOPIC,
    v1::{
        ListTransactionsRequest, LostPartition, TornTransaction, TransactionInfo, TransactionState,
    },
};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    commands::transaction::describe_torn,
    failure::{Exit, Failure},
    output::{counted, write_stderr},
};

/// How long the transactions that have waited for these partitions may take to end, and the pause between two looks.
const COMMITS_TIMEOUT: Duration = Duration::from_secs(5);
const COMMITS_INTERVAL: Duration = Duration::from_millis(100);
/// A transaction may have further topics than it lists.
const LISTED_TOPICS_MAX: usize = 16;

/// The transactions that a recovery has torn, or may have. Both are by id.
#[derive(Default)]
pub(super) struct Damage {
    torn: BTreeMap<String, TornTransaction>,
    /// Nobody but a Kafka producer knows what it has written. An abort could lose records that it counts as safe, so the operator decides.
    in_doubt: BTreeMap<String, TransactionInfo>,
}

/// Waits for the transactions that are committing now. Other lost partitions may hold them up, so the wait has an end.
pub(super) async fn damage_since(
    client: &Client,
    began: Instant,
    lost: &[LostPartition],
) -> Damage {
    let (led, mut damage) = (Instant::now(), Damage::default());
    let waiting = async {
        loop {
            let age_ms_min = led.elapsed().as_millis() as i64;
            let listed = client.list_transactions(ListTransactionsRequest { age_ms_min });
            let listed = listed.await?;
            let since_ms = began.elapsed().as_millis() as i64;
            // A home forgets them when its leader changes, so an earlier answer may have more.
            let new = listed.torn_transactions.into_iter();
            let new = new.filter(|it| it.age_ms <= since_ms);
            damage
                .torn
                .extend(new.map(|it| (it.transaction_id.clone(), it)));
            let all = listed.transactions.iter();
            let old = all.filter(|it| it.age_ms > since_ms && is_in_doubt(it, lost));
            damage
                .in_doubt
                .extend(old.map(|it| (it.transaction_id.clone(), it.clone())));
            let mut states = listed.transactions.iter().map(|it| it.state());
            if listed.unavailable_partitions.is_empty()
                && listed.unchecked_count == 0
                && states.all(|it| it != TransactionState::Committing)
            {
                return Ok(());
            }
            sleep(COMMITS_INTERVAL).await;
        }
    };
    match timeout(COMMITS_TIMEOUT, waiting).await {
        // A cluster that does not know the call has no transactions.
        Ok(Ok(()) | Err(Error::Unsupported { .. })) => {}
        _ => write_stderr(
            "not all transactions are known to have ended, so further ones may be torn: see kelda transaction list",
        ),
    }
    damage
}

fn is_in_doubt(transaction: &TransactionInfo, lost: &[LostPartition]) -> bool {
    let takes_part = |it: &LostPartition| match it.topic.as_str() {
        GROUPS_TOPIC => !transaction.groups.is_empty(),
        _ => {
            transaction.topics.contains(&it.topic) || transaction.topics.len() >= LISTED_TOPICS_MAX
        }
    };
    !transaction.transactional_id.is_empty() && lost.iter().any(takes_part)
}

impl Damage {
    pub(super) fn report(&self) -> Result<(), Failure> {
        self.torn
            .values()
            .for_each(|it| write_stderr(&describe_torn(it)));
        for (id, it) in &self.in_doubt {
            write_stderr(&format!(
                "transaction {id} of the Kafka producer {:?} had not ended, and may commit without a part: while it is open, kelda transaction abort {id} undoes all of it",
                it.transactional_id
            ));
        }
        let message = match (self.torn.len(), self.in_doubt.len()) {
            (0, 0) => return Ok(()),
            (0, count) => format!(
                "the recovery may have torn {}",
                counted(count, "transaction")
            ),
            (count, _) => format!(
                "the recovery has torn at least {}; the other parts stay",
                counted(count, "committed transaction")
            ),
        };
        Err(Failure::new(Exit::Damaged, message))
    }
}
