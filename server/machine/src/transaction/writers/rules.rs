//! How a call changes one writer.

use kelda_proto::internal::v1::{
    StoredWriter, WriterEnd, WriterInit, WriterOutcome as Outcome, WriterProducer,
    WriterRefusal as Refusal, WriterRequest, WriterScope, WriterTransaction,
    writer_request::Action,
};

use super::PARTICIPANTS_MAX;

/// Kafka's epochs have 15 bits, and its clients take the highest value for an exhausted producer id.
pub(super) const EPOCH_MAX: i32 = 0x7ffe;

/// The scope of the writer's transaction, if one is open.
pub fn open_scope(writer: &StoredWriter) -> Option<&WriterScope> {
    writer.transaction.as_ref()?.scope.as_ref()
}

/// The number of partitions in all topics of a scope.
pub fn partition_count(scope: &WriterScope) -> usize {
    scope.topics.values().map(|it| it.partitions.len()).sum()
}

/// The writer after the broker has aborted its open transaction.
pub fn expired(writer: StoredWriter) -> StoredWriter {
    ended(writer, Outcome::Expired)
}

pub(super) fn apply(
    before: Option<&StoredWriter>,
    request: &WriterRequest,
    now_ms: i64,
) -> Result<StoredWriter, Refusal> {
    let current = || match (before, before.and_then(|it| it.producer), request.producer) {
        (Some(writer), Some(own), Some(caller)) if own == caller => Ok(writer.clone()),
        (_, Some(own), Some(caller)) if own.id == caller.id => Err(Refusal::Fenced),
        _ => Err(Refusal::UnknownProducer),
    };
    match &request.action {
        Some(Action::Init(it)) => init(before, request, *it, now_ms),
        Some(Action::Add(scope)) => add(current()?, scope, now_ms),
        Some(Action::End(it)) => end(current()?, it),
        Some(Action::Check(_)) => check(current()?),
        None => Err(Refusal::NotOpen),
    }
}

fn init(
    before: Option<&StoredWriter>,
    request: &WriterRequest,
    init: WriterInit,
    now_ms: i64,
) -> Result<StoredWriter, Refusal> {
    // A running producer may raise its own epoch, but must not take the writer back from its successor.
    if let Some(writer) =
        before.filter(|it| request.producer.is_some() && it.producer != request.producer)
    {
        let is_repeat = writer.previous == request.producer;
        return is_repeat.then(|| writer.clone()).ok_or(Refusal::Fenced);
    }
    let (id, epoch) = match before.and_then(|it| it.producer) {
        Some(producer) if producer.epoch < EPOCH_MAX => (producer.id, producer.epoch + 1),
        _ => (init.spare_producer_id, 0),
    };
    Ok(StoredWriter {
        name: request.name.clone(),
        producer: Some(WriterProducer { id, epoch }),
        previous: request.producer,
        timeout_ms: init.timeout_ms,
        use_time_ms: now_ms,
        transaction: None,
    })
}

fn add(
    mut writer: StoredWriter,
    added: &WriterScope,
    now_ms: i64,
) -> Result<StoredWriter, Refusal> {
    match outcome(&writer) {
        Some(Outcome::Unspecified) => {}
        // The producer would commit the second half of its transaction.
        Some(Outcome::Expired) => return Err(Refusal::Expired),
        last => {
            writer.use_time_ms = now_ms;
            writer.transaction = Some(WriterTransaction {
                is_first: last.is_none(),
                ..Default::default()
            });
        }
    }
    let scope = writer
        .transaction
        .get_or_insert_default()
        .scope
        .get_or_insert_default();
    for (id, added) in &added.topics {
        let topic = scope.topics.entry(*id).or_default();
        topic.name.clone_from(&added.name);
        unite(&mut topic.partitions, &added.partitions);
    }
    unite(&mut scope.groups, &added.groups);
    scope.topics.retain(|_, it| !it.partitions.is_empty());
    if partition_count(scope) + scope.groups.len() > PARTICIPANTS_MAX {
        return Err(Refusal::TooLarge);
    }
    Ok(writer)
}

fn check(writer: StoredWriter) -> Result<StoredWriter, Refusal> {
    match outcome(&writer) {
        Some(Outcome::Unspecified) => Ok(writer),
        Some(Outcome::Expired) => Err(Refusal::Expired),
        _ => Err(Refusal::NotOpen),
    }
}

fn end(writer: StoredWriter, end: &WriterEnd) -> Result<StoredWriter, Refusal> {
    let transaction = writer.transaction.as_ref().ok_or(Refusal::NotOpen)?;
    // A client repeats an unanswered end on another connection, and goes on. The first copy may arrive at any later time.
    let is_meant = match end.known {
        _ if transaction.is_first => true,
        Some(known) => transaction.id == Some(known),
        None => end.connect_time_ms > writer.use_time_ms,
    };
    match (transaction.outcome(), end.commit) {
        (Outcome::Committed, true) | (Outcome::Aborted, false) => Ok(writer),
        (Outcome::Committed | Outcome::Aborted, _) => Err(Refusal::NotOpen),
        (Outcome::Expired, true) => Err(Refusal::Expired),
        _ if !is_meant => Err(Refusal::Ambiguous),
        (_, true) => Ok(ended(writer, Outcome::Committed)),
        (_, false) => Ok(ended(writer, Outcome::Aborted)),
    }
}

fn ended(mut writer: StoredWriter, outcome: Outcome) -> StoredWriter {
    if let Some(transaction) = &mut writer.transaction {
        transaction.set_outcome(outcome);
        transaction.scope = None;
    }
    writer
}

fn outcome(writer: &StoredWriter) -> Option<Outcome> {
    writer.transaction.as_ref().map(WriterTransaction::outcome)
}

fn unite<T: Clone + Ord>(sorted: &mut Vec<T>, added: &[T]) {
    sorted.extend_from_slice(added);
    sorted.sort();
    sorted.dedup();
}
