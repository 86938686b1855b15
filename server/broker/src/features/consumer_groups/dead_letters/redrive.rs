//! Produces dead letters again. A step is made of rounds: each reads some, produces them, and marks them as redriven.
//!
//! A round has one produce for each destination, and ends before the next begins. So the records of a key keep their order,
//! whichever produce fails. A round of `retry.rs` hands them to their queue instead.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::join_all};
use kelda_machine::{
    catalog::Topic,
    consumer_group::{REDRIVEN_RANGES_MAX, Refusal, join_ranges},
};
use kelda_proto::{
    internal::v1::{GroupShare, Redriven},
    v1::{
        DeadLetterReason, ErrorReason, LogRecord, OffsetRange, RedriveDeadLettersRequest,
        RedriveDeadLettersResponse,
    },
};
use kelda_types::{PartitionNumber, TopicId};
use tokio::time::{Instant, sleep_until};

use super::{
    below, check_count, check_filter, check_offset,
    format::{self, Letter},
    store::{BYTES_MAX, LETTERS_MAX, Store, Wanted},
    topic_name,
};
use crate::{ConsumerGroupCaller, Content, Cost, Error, Proof, directory::TopicHandle, may};

/// Records a second.
const RATE_DEFAULT: usize = 1000;
const RATE_MAX: usize = 1_000_000;
/// After so long a step begins no further round.
const STEP: Duration = Duration::from_secs(1);
/// More rounds make the rate more even, and each costs several commits.
const ROUNDS_PER_SECOND: usize = 5;

/// Who gets redriven records.
#[derive(Clone, Copy)]
pub(super) enum Recipient {
    /// All readers of a topic.
    Topic,
    /// Their consumer group alone.
    Queue,
}

struct Step<'a> {
    caller: &'a ConsumerGroupCaller<may::ManageGroup>,
    store: Store<'a, may::ManageGroup>,
    wanted: Wanted,
    recipient: Recipient,
    /// `None`: each goes where it came from.
    target: Option<Destination>,
    rest: Range<i64>,
    redriven_count: usize,
    skipped_count: usize,
}

/// A topic that the caller may produce to.
type Destination = (Proof<may::Produce>, Arc<TopicHandle>);

/// The produces of a round, by destination.
type Round = BTreeMap<(TopicId, Option<PartitionNumber>), Batch>;

struct Batch {
    proof: Proof<may::Produce>,
    topic: Arc<Topic>,
    records: Vec<LogRecord>,
    bytes: usize,
    /// Where each record is in the dead-letter topic.
    ranges: Vec<OffsetRange>,
}

/// What came of a round.
#[derive(Default)]
struct Sent {
    count: usize,
    /// All that are redriven now.
    redriven: Redriven,
    failures: Vec<Error>,
}

impl ConsumerGroupCaller<may::ManageGroup> {
    /// One step of a redrive. Checks the fields of the request.
    pub async fn redrive_dead_letters(
        &self,
        request: RedriveDeadLettersRequest,
    ) -> Result<RedriveDeadLettersResponse, Error> {
        let step = self.redrive(request, Recipient::Topic).boxed().await;
        step.map_err(|error| self.proof.visibility().redact(error))
    }

    pub(super) async fn redrive(
        &self,
        request: RedriveDeadLettersRequest,
        recipient: Recipient,
    ) -> Result<RedriveDeadLettersResponse, Error> {
        self.require_on_dead_letters::<may::Consume>().await?;
        if !request.topic.is_empty() {
            self.proof.and::<may::Produce>(&request.topic).await?;
        }
        let filter = check_filter(request.filter)?;
        let rate = check_count("records_per_second", request.records_per_second, RATE_MAX)?
            .unwrap_or(RATE_DEFAULT);
        let start = check_offset("start_offset", request.start_offset)?;
        let end = check_offset("end_offset", request.end_offset.unwrap_or(i64::MAX))?;
        if request.topic == topic_name(self.group()) {
            return Err(Error::invalid(
                "topic",
                "must not be the dead-letter topic itself",
            ));
        }
        let store = self.store(request.topic_id).await?;
        let target = match request.topic.as_str() {
            "" => None,
            name => Some(self.destination(name).await?),
        };
        let Some(store) = store else {
            return Ok(RedriveDeadLettersResponse::default());
        };
        let letters_max = rate.div_ceil(ROUNDS_PER_SECOND).min(LETTERS_MAX);
        let step = Step {
            caller: self,
            recipient,
            rest: start..end.min(store.log.end),
            store,
            wanted: Wanted {
                filter,
                letters_max,
                bytes_max: BYTES_MAX,
                whole: true,
            },
            target,
            redriven_count: 0,
            skipped_count: 0,
        };
        step.run(rate).boxed().await
    }

    async fn destination(&self, topic: &str) -> Result<Destination, Error> {
        let proof = self.proof.and(topic).await?;
        Ok((proof, self.gateway.lookup.find_topic(topic, None).await?))
    }

    /// The topic of a dead letter, for a redrive that names none. A table is written to only if it is named.
    async fn source(&self, topic: &str) -> Result<Destination, Error> {
        let (proof, handle) = self.destination(topic).await?;
        if handle.config.requires_keys() {
            let group = self.group();
            let rule = format!(
                "must be given, since {topic} is a table, where an old record replaces the newer value of its key: \
                 retry the dead letters instead (kelda dlq retry {group}), or name the topic to overwrite those values (--to {topic})"
            );
            return Err(Error::invalid("topic", rule));
        }
        Ok((proof, handle))
    }

    /// Produces a round, and marks the records of the produces that have succeeded, unless their transactions have.
    async fn send_round(self, round: Round, from: TopicId, log_start: i64) -> Result<Sent, Error> {
        let sending = round
            .into_iter()
            .map(|((_, partition), batch)| batch.send(&self, from, partition));
        let (mut sent, mut ranges) = (Sent::default(), Vec::new());
        for (produced, failure) in join_all(sending).await {
            ranges.extend(produced);
            sent.failures.extend(failure);
        }
        sent.count = ranges.len();
        ranges.push(below(log_start));
        join_ranges(&mut ranges);
        sent.redriven = self.add_redriven(from.0, ranges).await?;
        Ok(sent)
    }
}

/// Of a refusal on another node, only the text tells which one it is.
fn passes_by_itself(error: &Error) -> bool {
    let offset_taken = Refusal::OffsetTaken.to_string();
    matches!(error, Error::QuotaExceeded(_)) || error.to_string().contains(&offset_taken)
}

impl Step<'_> {
    async fn run(mut self, rate: usize) -> Result<RedriveDeadLettersResponse, Error> {
        let (started, mut outcome) = (Instant::now(), Ok(()));
        while outcome.is_ok() && !self.rest.is_empty() && started.elapsed() < STEP {
            outcome = match self.round().await {
                // Another call has redriven some of them, which the next round leaves out.
                Err(error) if error.reason() == ErrorReason::AlreadySettled => Ok(()),
                outcome => outcome,
            };
            // Also after the last round, since the next step may follow at once.
            sleep_until(
                started + Duration::from_secs_f64(self.redriven_count as f64 / rate as f64),
            )
            .await;
        }
        match outcome {
            // The client hears the count now, and of the cause with its next step.
            Err(error) if self.redriven_count > 0 && passes_by_itself(&error) => {}
            outcome => outcome?,
        }
        self.store.trim(self.store.log.start).await?;
        Ok(RedriveDeadLettersResponse {
            redriven_count: self.redriven_count as i64,
            skipped_count: self.skipped_count as i64,
            end_offset: self.rest.end,
            next_offset: self.rest.next(),
            topic_id: self.store.topic.id.0,
        })
    }

    /// If it fails, `rest` stays as it was.
    async fn round(&mut self) -> Result<(), Error> {
        let scan = self.store.scan(self.rest.clone(), &self.wanted).await?;
        let left = match self.recipient {
            Recipient::Topic => self.produce(scan.letters).await?,
            Recipient::Queue => {
                let count = self.caller.put_back(&mut self.store, &scan.letters).await?;
                self.redriven_count += count;
                scan.letters.get(count).map(|it| it.message.offset)
            }
        };
        let next = left.unwrap_or(scan.rest.start);
        self.skipped_count += scan.skipped.partition_point(|offset| *offset < next);
        self.rest.start = next;
        Ok(())
    }

    /// Returns the offset of the first dead letter that must wait for the next round.
    async fn produce(&mut self, letters: Vec<Letter>) -> Result<Option<i64>, Error> {
        let (mut round, mut next) = (Round::new(), None);
        for letter in letters {
            let offset = letter.message.offset;
            match self.add(&mut round, letter).await {
                Ok(true) => {}
                Err(error) if round.is_empty() => return Err(error),
                Ok(false) | Err(_) => {
                    next = Some(offset);
                    break;
                }
            }
        }
        if !round.is_empty() {
            self.send(round).await?;
        }
        Ok(next)
    }

    /// False if the dead letter must wait for the next round.
    async fn add(&self, round: &mut Round, letter: Letter) -> Result<bool, Error> {
        let Letter {
            first_offset,
            message,
            ttl_ms,
        } = letter;
        let ((proof, handle), partition) = match &self.target {
            Some(target) => (target.clone(), None),
            None => {
                let source = self.caller.source(&message.source_topic).await?;
                (source, Some(PartitionNumber(message.source_partition)))
            }
        };
        let is_early = matches!(
            message.reason(),
            DeadLetterReason::Retention | DeadLetterReason::FilterFailed
        ) && message.due_time_ms > message.dead_time_ms;
        let (mut record, limits) = (message.record.unwrap_or_default(), &handle.config);
        record.ttl_ms = ttl_ms;
        // Retention or the filter may have taken it before its time.
        if is_early {
            record.deliver_at_ms = Some(message.due_time_ms);
        }
        format::shrink_to_fit(&mut record, message.due_time_ms, limits);
        let (destination, bytes) = ((handle.topic.id, partition), format::batch_bytes(&record));
        // A record that is too large begins a batch, which is then refused: those before it are not held up.
        let is_full = |batch: &Batch| {
            batch.bytes + bytes > limits.batch_bytes_max || !format::fits(&record, limits)
        };
        if round.get(&destination).is_some_and(is_full) {
            return Ok(false);
        }
        let batch = round.entry(destination).or_insert_with(|| Batch {
            proof,
            topic: Arc::clone(&handle.topic),
            records: Vec::new(),
            bytes: 0,
            ranges: Vec::new(),
        });
        batch.records.push(record);
        batch.bytes += bytes;
        batch.ranges.push(OffsetRange {
            start_offset: first_offset,
            end_offset: message.offset + 1,
        });
        Ok(true)
    }

    async fn send(&mut self, round: Round) -> Result<(), Error> {
        self.check_range_limit(&round)?;
        let sending =
            self.caller
                .clone()
                .send_round(round, self.store.topic.id, self.store.log.start);
        // Records that are produced must be marked, also if the client has gone.
        let sent = self.caller.gateway.changes.to_the_end(sending).await?;
        self.store.redriven = sent.redriven;
        self.redriven_count += sent.count;
        // A quota only ends the step, and another redrive not even that. So they must not hide another failure.
        let worst = sent.failures.into_iter().min_by_key(|it| {
            (
                it.reason() == ErrorReason::AlreadySettled,
                matches!(it, Error::QuotaExceeded(_)),
            )
        });
        worst.map_or(Ok(()), Err)
    }

    /// Fails if the coordinator would refuse to mark the records of a round.
    fn check_range_limit(&self, round: &Round) -> Result<(), Error> {
        let mut all = vec![below(self.store.log.start)];
        all.extend(&self.store.redriven.ranges);
        all.extend(round.values().flat_map(|batch| &batch.ranges));
        join_ranges(&mut all);
        if all.len() > REDRIVEN_RANGES_MAX {
            return Err(self.caller.refused(Refusal::TOO_MANY_RANGES));
        }
        Ok(())
    }
}

impl Batch {
    /// Returns the ranges that are committed, and why the others are not.
    async fn send(
        mut self,
        caller: &ConsumerGroupCaller<may::ManageGroup>,
        from: TopicId,
        partition: Option<PartitionNumber>,
    ) -> (Vec<OffsetRange>, Option<Error>) {
        let content = Content::Records(self.records.clone());
        if let Err(error) = caller
            .throttle
            .admit(&self.topic.name, Cost::Produce(&content))
        {
            return (Vec::new(), Some(error));
        }
        let writer = &caller.gateway.dead_letters;
        let (mut rest, mut records_max, mut failure) = (0..self.records.len(), usize::MAX, None);
        while !rest.is_empty() {
            let count = rest.len().min(records_max);
            let content = Content::Records(self.records[rest.start..][..count].to_vec());
            let marks = GroupShare {
                group: caller.group().to_owned(),
                redriven: Some(Redriven {
                    topic_id: from.0,
                    ranges: self.ranges[rest.start..][..count].to_vec(),
                    needed_offset: None,
                }),
                ..GroupShare::default()
            };
            match writer
                .append(&self.proof, &self.topic, partition, content, marks)
                .await
            {
                Ok(()) => rest.start += count,
                Err(Error::TooCostly { limit_records }) if count > 1 => {
                    records_max = limit_records.clamp(1, count - 1);
                }
                Err(Error::InvalidRecords(mut invalid)) => {
                    for violation in &mut invalid.listed {
                        let index = rest.start + violation.record_index as usize;
                        if let Some(range) = self.ranges.get(index) {
                            violation.cause = format!(
                                "the dead letter at offset {} stays: {}",
                                range.end_offset - 1,
                                violation.cause
                            );
                        }
                    }
                    // Those before the first bad one are not held up. Later ones must not pass it.
                    let valid = invalid
                        .listed
                        .first()
                        .map_or(0, |it| it.record_index as usize);
                    rest.end = rest.start + valid.min(count - 1);
                    failure = Some(Error::InvalidRecords(invalid));
                }
                Err(error) => {
                    failure = failure.or(Some(error));
                    break;
                }
            }
        }
        self.ranges.truncate(rest.start);
        (self.ranges, failure)
    }
}
