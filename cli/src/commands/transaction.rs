//! `kelda transaction`: shows the transactions that have not ended, and aborts one of a Kafka producer.

use clap::Subcommand;
use kelda_proto::v1::{
    ListTransactionsRequest, ListTransactionsResponse, TornTransaction, TransactionInfo,
    TransactionState,
};
use serde_json::{Value, json};

use crate::{
    client::ClientOptions,
    commands::options::milliseconds,
    failure::Failure,
    output::{OutputOption, Table, or_dash, write_stderr},
    parse::duration::human,
};

/// Commands about transactions.
#[derive(Debug, Subcommand)]
pub(crate) enum Transactions {
    /// List the transactions that have not ended, oldest first
    ///
    /// Standard error names the committed ones that have lately lost a part.
    ///
    /// JSON: an array of objects with id, state (open or committing), age_ms, timeout_ms, principal, transactional_id, topics,
    /// groups and partition_count.
    List {
        /// List only those that began at least this long ago
        #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>)]
        older_than: Option<i64>,
        #[command(flatten)]
        output: OutputOption,
    },
    /// Abort an open transaction of a Kafka producer, as its timeout would
    ///
    /// JSON: id.
    Abort {
        /// Its id, from `kelda transaction list`
        id: String,
        #[command(flatten)]
        output: OutputOption,
    },
}

impl Transactions {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        match self {
            Self::List { older_than, output } => {
                let age_ms_min = older_than.unwrap_or(0);
                let listed = client
                    .list_transactions(ListTransactionsRequest { age_ms_min })
                    .await?;
                let objects = Vec::from_iter(listed.transactions.iter().map(object));
                output
                    .output
                    .print(&objects, |_| table(&listed.transactions))?;
                for torn in &listed.torn_transactions {
                    write_stderr(&format!(
                        "note: {} ago, {}",
                        human(torn.age_ms),
                        describe_torn(torn)
                    ));
                }
                report_missing(&listed)
            }
            Self::Abort { id, output } => {
                client.abort_transaction(&id).await?;
                output.output.print(&json!({ "id": id }), |_| {
                    format!("aborted transaction {id}")
                })
            }
        }
    }
}

fn report_missing(listed: &ListTransactionsResponse) -> Result<(), Failure> {
    let (shown, total) = (listed.transactions.len(), listed.total_count);
    if total > shown as i64 {
        write_stderr(&format!("note: these are the oldest {shown} of {total}"));
    }
    if listed.unchecked_count > 0 {
        write_stderr(
            "note: if there was a forced recovery, it may have torn further transactions: not all are checked yet",
        );
    }
    if listed.unavailable_partitions.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "the list may be incomplete, since the partitions {:?} of {} do not respond: run kelda cluster health",
        listed.unavailable_partitions,
        kelda_proto::TRANSACTIONS_TOPIC
    )))
}

/// Names a torn transaction and its lost parts.
pub(super) fn describe_torn(torn: &TornTransaction) -> String {
    let topics = torn.topics.iter().map(|it| format!(" in topic {it}"));
    let groups = torn
        .groups
        .iter()
        .map(|it| format!(" in consumer group {it}"));
    let places = Vec::from_iter(topics.chain(groups)).join(",");
    format!("transaction {} lost its part{places}", torn.transaction_id)
}

fn state(transaction: &TransactionInfo) -> &'static str {
    match transaction.state() {
        TransactionState::Open => "open",
        TransactionState::Committing => "committing",
        TransactionState::Unspecified => "unknown",
    }
}

fn object(it: &TransactionInfo) -> Value {
    json!({
        "id": it.transaction_id,
        "state": state(it),
        "age_ms": it.age_ms,
        "timeout_ms": it.timeout_ms,
        "principal": it.principal,
        "transactional_id": it.transactional_id,
        "topics": it.topics,
        "groups": it.groups,
        "partition_count": it.partition_count,
    })
}

fn table(transactions: &[TransactionInfo]) -> String {
    let mut table = Table::new([
        "ID",
        "STATE",
        "AGE",
        "TIMEOUT",
        "PRINCIPAL",
        "TRANSACTIONAL-ID",
        "TOPICS",
        "GROUPS",
    ]);
    for it in transactions {
        table.row([
            it.transaction_id.clone(),
            state(it).to_owned(),
            human(it.age_ms),
            human(it.timeout_ms),
            or_dash(&it.principal),
            or_dash(&it.transactional_id.escape_debug().to_string()),
            or_dash(&it.topics.join(",")),
            or_dash(&it.groups.join(",")),
        ]);
    }
    table.render()
}
