//! Calls through any node, which are recorded for the checker.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use kelda_proto::v1::{
    self, ErrorReason, group_service_client::GroupServiceClient,
    topic_service_client::TopicServiceClient, transaction_service_client::TransactionServiceClient,
};
use tokio::time::sleep;
use tonic::{Response, Status, transport::Channel};

use super::checker::{History, Log, Outcome, Pipe, Record, Transaction};
use crate::{
    cluster::{self, is_transient, reason},
    consume_service, record,
    wait::eventually,
    workloads::random,
};

/// Below the timeout of a transaction, so that repeats meet attempts that still run.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// Paces the load.
const PAUSE_MS_MAX: usize = 200;
/// Competing clients cause these. No other refusal may be final.
const EXPECTED: [ErrorReason; 4] = [
    ErrorReason::AlreadySettled,
    ErrorReason::LeaseLost,
    ErrorReason::RevisionMismatch,
    ErrorReason::ExpectedOffsetMismatch,
];

pub(super) struct Clients {
    pub(super) nodes: Vec<Channel>,
    history: Mutex<History>,
    clock: AtomicU64,
}

impl Clients {
    pub(super) fn new(nodes: Vec<Channel>) -> Self {
        Self {
            nodes,
            history: Mutex::default(),
            clock: AtomicU64::new(0),
        }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn any(&self) -> &Channel {
        &self.nodes[below(self.nodes.len())]
    }

    /// A number that is higher than all before.
    pub(super) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst)
    }

    /// One attempt without an idempotency key.
    pub(super) async fn once(&self, node: &Channel, mut request: v1::TransactRequest) -> Outcome {
        let number = self.begin(&mut request);
        self.end(number, transact(node, request).await)
    }

    /// Repeats a call with an idempotency key until it knows the outcome. A condition that fails must never hold again.
    pub(super) async fn repeated(&self, mut request: v1::TransactRequest) -> Outcome {
        let number = self.begin(&mut request);
        request.idempotency_key = number.to_string();
        loop {
            match transact(self.any(), request.clone()).await {
                Err(status) if is_transient(&status) => pause().await,
                result => return self.end(number, result),
            }
        }
    }

    /// Records a transaction, and writes its number into its records.
    pub(super) fn begin(&self, request: &mut v1::TransactRequest) -> usize {
        let mut history = self.history();
        let number = history.transactions.len();
        for (item, append) in request.appends.iter_mut().enumerate() {
            let payload = String::from_utf8_lossy(append.records[0].value());
            let value = format!("{number} {item} {payload}");
            append.records[0].value = Some(value.into());
        }
        history.transactions.push(Transaction {
            began_at: self.tick(),
            record_count: request.appends.len(),
            is_ordered: request.ordered,
            outcome: Outcome::Unknown,
        });
        number
    }

    pub(super) fn end(
        &self,
        number: usize,
        result: Result<v1::TransactResponse, Status>,
    ) -> Outcome {
        let outcome = match result {
            Ok(response) => Outcome::Committed {
                at: self.tick(),
                offsets: response
                    .appends
                    .iter()
                    .map(|it| it.partitions[0].base_offset)
                    .collect(),
            },
            Err(status) => match reason(&status) {
                None | Some(ErrorReason::OutcomeUnknown | ErrorReason::DeadlineExceeded) => {
                    Outcome::Unknown
                }
                Some(reason) => {
                    assert!(
                        is_transient(&status) || EXPECTED.contains(&reason),
                        "{status:?}"
                    );
                    Outcome::Refused
                }
            },
        };
        self.history().transactions[number].outcome = outcome.clone();
        outcome
    }

    pub(super) async fn read_all(&self, log: Log) -> Vec<Record> {
        let mut records: Vec<Record> = Vec::new();
        loop {
            let next = records.last().map_or(0, |it| it.offset + 1);
            let more = eventually("a log is read", || fetch(self.any(), log, next)).await;
            if more.is_empty() {
                return records;
            }
            records.extend(more);
        }
    }
}

pub(super) async fn transact(
    node: &Channel,
    request: v1::TransactRequest,
) -> Result<v1::TransactResponse, Status> {
    attempt(TransactionServiceClient::new(node.clone()).transact(request)).await
}

pub(super) async fn open_transactions(node: &Channel) -> Option<Vec<v1::TransactionInfo>> {
    let mut service = TransactionServiceClient::new(node.clone());
    let listed = attempt(service.list_transactions(v1::ListTransactionsRequest::default()))
        .await
        .ok()?;
    listed
        .unavailable_partitions
        .is_empty()
        .then_some(listed.transactions)
}

pub(super) async fn fetch(node: &Channel, log: Log, offset: i64) -> Option<Vec<Record>> {
    let request = v1::FetchRequest {
        topic: log.0.to_owned(),
        partition: log.1,
        start: Some(v1::StartPosition::at(offset)),
        ..Default::default()
    };
    let fetched = attempt(consume_service(node).fetch(request)).await.ok()?;
    Some(fetched.records.iter().map(|it| parse(log, it)).collect())
}

/// The sum of the end offsets of a topic.
pub(super) async fn record_count(node: &Channel, topic: &str) -> Option<i64> {
    let request = v1::ListOffsetsRequest {
        topic: topic.to_owned(),
        ..Default::default()
    };
    let listed = attempt(TopicServiceClient::new(node.clone()).list_offsets(request))
        .await
        .ok()?;
    Some(listed.offsets.iter().map(|it| it.end_offset).sum())
}

pub(super) async fn describe(node: &Channel, pipe: Pipe) -> Option<v1::DescribeGroupResponse> {
    let request = v1::DescribeGroupRequest {
        group: pipe.group.to_owned(),
    };
    attempt(GroupServiceClient::new(node.clone()).describe_group(request))
        .await
        .ok()
}

/// Of a consumer group that reads one partition.
pub(super) async fn committed_offset(node: &Channel, pipe: Pipe) -> Option<i64> {
    let request = v1::FetchOffsetsRequest {
        group: pipe.group.to_owned(),
        topic: String::new(),
    };
    let fetched = attempt(GroupServiceClient::new(node.clone()).fetch_offsets(request))
        .await
        .ok()?;
    Some(fetched.offsets.first().map_or(0, |it| it.offset))
}

pub(super) fn parse(log: Log, consumed: &v1::ConsumedRecord) -> Record {
    let (transaction, item, payload) = fields(consumed.record.as_ref().expect("a record").value());
    Record {
        log,
        offset: consumed.offset,
        transaction,
        item,
        payload,
    }
}

/// The transaction, item and payload that [`Clients::begin`] has put into a value.
pub(super) fn fields(value: &[u8]) -> (usize, usize, i64) {
    let text = String::from_utf8_lossy(value);
    let mut words = text.split(' ');
    let mut read = || {
        Some((
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
        ))
    };
    read().unwrap_or_else(|| panic!("nobody has written {text:?}"))
}

/// An append of one record.
pub(super) fn append(topic: &str, partition: Option<i32>, payload: i64) -> v1::TransactAppend {
    v1::TransactAppend {
        topic: topic.to_owned(),
        partition,
        records: vec![record(&payload.to_string())],
        ..Default::default()
    }
}

pub(super) fn appending(
    appends: impl IntoIterator<Item = v1::TransactAppend>,
) -> v1::TransactRequest {
    v1::TransactRequest {
        appends: appends.into_iter().collect(),
        ..Default::default()
    }
}

pub(super) fn ends_at(log: Log, offset: i64) -> v1::TransactCondition {
    v1::TransactCondition {
        topic: log.0.to_owned(),
        partition: Some(log.1),
        condition: Some(v1::transact_condition::Condition::IfEndOffset(offset)),
        ..Default::default()
    }
}

/// Gives up a call to a node that may be paused or cut off.
pub(super) async fn attempt<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    cluster::attempt(ATTEMPT_TIMEOUT, call).await
}

pub(super) async fn pause() {
    sleep(Duration::from_millis(below(PAUSE_MS_MAX) as u64)).await;
}

/// A random number.
pub(super) fn below(bound: usize) -> usize {
    random() % bound
}
