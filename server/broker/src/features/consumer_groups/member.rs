//! The calls of a member.

use std::{collections::BTreeSet, future::ready, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_machine::consumer_group::{PartitionId, Refusal};
use kelda_proto::{
    internal::v1::{
        DamagedRange, GroupJoin, GroupLeave, GroupNews, GroupSubmit, GroupWatch, StallReport,
        UnmatchedRecords, read_request::Question,
    },
    v1::{
        GroupOffset, GroupOutcome, GroupPosition, GroupTopics, SettleAction, SubscribeRequest,
        SubscribeWelcome, subscribe_request::Message,
    },
};
use kelda_types::TopicId;
use tokio::time::{Instant, timeout_at};

use super::{ConsumerGroupCaller, ConsumerGroups, coordinator::context::rack_of_node};
use crate::{
    Error, PartitionReader, Start, may,
    read::remote::{LEADERS_AT_ONCE, position},
};

/// How long one call waits for news. It can be long: both nodes notice by their pulse when the other is lost.
const WATCH_WAIT: Duration = Duration::from_secs(120);

/// How long the leaders of partitions may take to check offsets: a little more than they are looked for.
const CHECK_TIMEOUT: Duration = Duration::from_secs(6);

/// A commit, a settle or a revoke_done.
#[derive(Debug)]
pub struct Submitted {
    /// The message.
    pub message: Message,
    /// Indexes of a commit's offsets that are not known to be within their logs.
    pub unchecked: Vec<usize>,
}

/// What came of one, with its error beside it.
pub type Outcome = (GroupOutcome, Option<Error>);

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    /// Tells the coordinator of damaged records. Returns whether the consumer group skips them, and has counted them.
    pub async fn report_damage(&self, damaged: DamagedRange) -> Result<bool, Error> {
        let submit = GroupSubmit {
            damaged: vec![damaged],
            ..GroupSubmit::default()
        };
        Ok(self.call(&submit).await?.skips_damaged)
    }
}

impl ConsumerGroupCaller {
    /// Checks the topics that a caller names, before they count for a quota. Joining and taking check them in any case.
    pub async fn check_topics(&self, topics: &GroupTopics) -> Result<(), Error> {
        self.require_topics(Some(topics)).boxed().await
    }

    /// Joins. From then on this speaks for the member, also if it is cancelled.
    /// The gateway's own fields of the welcome are not set.
    pub async fn join(&mut self, mut join: GroupJoin) -> Result<SubscribeWelcome, Error> {
        let (gateway, member) = (&self.gateway, join.member.get_or_insert_default());
        self.member.clone_from(&member.stream);
        let description = member.description.get_or_insert_default();
        // A member that resumes has its topics only in its description.
        let named = join.terms.as_ref().and_then(|it| it.topics.as_ref());
        self.require_topics(named.or(description.topics.as_ref()))
            .boxed()
            .await?;
        if let Some(terms) = &join.terms {
            self.reader.admit_filter(&terms.filter).await?;
        }
        let node = gateway.raft_groups.node();
        description.node_id = node.0;
        description.client_address = self
            .throttle
            .site()
            .map(|it| it.to_string())
            .unwrap_or_default();
        if description.rack.is_empty() {
            description.rack = rack_of_node(&gateway.catalog.view(), node);
        }
        let caller = self.consumer();
        match self.call_once(&join, Duration::ZERO, caller.as_ref()).await {
            Err(error) => Err(self.redact_misfit(error, join.terms.as_ref()).boxed().await),
            welcome => welcome,
        }
    }

    /// Waits for news; the member's session lasts meanwhile. Fails if the coordinator cannot be reached for some seconds.
    pub async fn watch(&self, watch: GroupWatch) -> Result<GroupNews, Error> {
        let consumer = self.consumer();
        let mut news = self
            .call_waiting(&watch, WATCH_WAIT, consumer.as_ref())
            .await?;
        self.require_offered(offered_topics(&news)).await?;
        self.redact_throttles(&mut news.throttles).await;
        Ok(news)
    }

    /// Tells the coordinator where the member's stream gets no further. If that fails, the next stream finds the same.
    pub async fn report_stalls(&self, stalls: Vec<StallReport>) {
        let submit = GroupSubmit {
            stalls,
            ..GroupSubmit::default()
        };
        if let Err(error) = self.call(&submit).await {
            tracing::debug!(consumer_group = self.group(), %error, "a stall was not reported");
        }
    }

    /// Ends the member's stream.
    pub async fn leave(&self, leave: GroupLeave) -> Result<(), Error> {
        self.call(&leave).await
    }

    /// A reader of a partition that is assigned to the member.
    pub async fn reader_of(&self, topic: &str, id: PartitionId) -> Result<PartitionReader, Error> {
        self.proof.and::<may::Consume>(topic).await?;
        self.reader.reader_of(topic, id).await
    }

    /// Adds to the member's positions how long their records have waited, as far as the leaders answer in time.
    pub async fn measure_lag(
        &self,
        positions: Vec<(PartitionId, &mut GroupPosition)>,
        wait_max: Duration,
    ) {
        self.reader.measure_lag(positions, wait_max).await;
    }

    /// When a heartbeat is due next. Those of all streams are sent together, which costs an idle node least.
    pub fn next_beat(&self, interval: Duration) -> Instant {
        self.gateway.raft_groups.beat().next(interval)
    }

    /// Carries messages out, in one commit. After an error, they may have taken effect or not.
    pub async fn submit(
        &self,
        messages: Vec<Submitted>,
        unmatched: Vec<UnmatchedRecords>,
    ) -> Result<Vec<Outcome>, Error> {
        self.require_submitted(submitted_topics(&messages)).await?;
        let started = Instant::now();
        let count = |is: fn(&Message) -> bool| messages.iter().filter(|it| is(&it.message)).count();
        let commits = count(|it| matches!(it, Message::Commit(_)));
        let settles = count(|it| matches!(it, Message::Settle(_)));
        // A worker that was busy for long may give a record up and ask for no other. Its dead letter needs a consumer.
        let gives_up = self.member.is_none() && count(may_give_up) > 0;
        let consumer = gives_up.then(|| self.consumer()).flatten();
        let (mut submit, mut causes) = (GroupSubmit::default(), Vec::new());
        for Submitted {
            mut message,
            unchecked,
        } in messages
        {
            causes.push(match &mut message {
                Message::Commit(commit) => (
                    Refusal::StaleEpoch,
                    self.void_outside(&mut commit.offsets, unchecked, started)
                        .await,
                ),
                _ => (Refusal::LeaseLost, None),
            });
            submit.requests.push(SubscribeRequest {
                message: Some(message),
            });
        }
        submit.unmatched = unmatched;
        let submitting = self.call_once(&submit, Duration::ZERO, consumer.as_ref());
        let outcomes = submitting.await?.outcomes;
        let (metrics, elapsed) = (self.gateway.metrics.consumer_groups(), started.elapsed());
        (0..commits).for_each(|_| metrics.committed(elapsed));
        (0..settles).for_each(|_| metrics.settled(elapsed));
        let outcomes = outcomes
            .into_iter()
            .zip(causes)
            .map(|(outcome, (refusal, outside))| {
                let error = outcome.refused_indexes.first().map(|first| match outside {
                    Some((index, error)) if index == *first as usize => error,
                    _ => self.refused(refusal),
                });
                (outcome, error)
            });
        Ok(outcomes.collect())
    }

    /// Takes the epoch from offsets that may be outside their logs, so that the coordinator refuses them. Returns the first.
    async fn void_outside(
        &self,
        offsets: &mut [GroupOffset],
        unchecked: Vec<usize>,
        started: Instant,
    ) -> Option<(usize, Error)> {
        let mut first = None;
        for (index, error) in self.check_offsets(offsets, unchecked, started).await {
            offsets[index].epoch = 0;
            // Nobody owns a partition that does not exist.
            if !matches!(
                error,
                Error::UnknownTopic { .. } | Error::UnknownPartition { .. }
            ) {
                first.get_or_insert((index, error));
            }
        }
        first
    }

    /// Those of the offsets at these indexes that are in no log, or whose leader cannot tell: that must not fail the others.
    pub(super) async fn check_offsets(
        &self,
        offsets: &[GroupOffset],
        indexes: Vec<usize>,
        started: Instant,
    ) -> Vec<(usize, Error)> {
        let checks = stream::iter(indexes).map(|index| async move {
            let checked = timeout_at(
                started + CHECK_TIMEOUT,
                self.gateway.check_offset(&offsets[index]),
            )
            .await;
            Some((
                index,
                checked.unwrap_or(Err(Error::DeadlineExceeded)).err()?,
            ))
        });
        checks
            .buffered(LEADERS_AT_ONCE)
            .filter_map(ready)
            .collect()
            .await
    }
}

impl ConsumerGroups {
    /// Fails unless the offset is within its log.
    pub(super) async fn check_offset(&self, offset: &GroupOffset) -> Result<(), Error> {
        let found = match offset.topic_id.map(TopicId) {
            None => self.lookup.find_known_topic(&offset.topic).await?,
            id => self.lookup.find_topic(&offset.topic, id).await?,
        };
        let id = PartitionId::new(found.topic.id.0, offset.partition);
        let question = Question::Start(position(Start::Offset(offset.offset)));
        self.reader
            .ask_log(&offset.topic, id, question)
            .await
            .map(drop)
    }
}

fn may_give_up(message: &Message) -> bool {
    matches!(message, Message::Settle(settle)
        if settle.settlements.iter().any(|it| it.action() != SettleAction::Ack))
}

fn offered_topics(news: &GroupNews) -> BTreeSet<&String> {
    let assigned = news.assign.iter().flat_map(|it| &it.partitions);
    let queued = news.heartbeat.iter().flat_map(|it| &it.positions);
    assigned
        .map(|it| &it.topic)
        .chain(queued.map(|it| &it.topic))
        .collect()
}

fn submitted_topics(messages: &[Submitted]) -> BTreeSet<&String> {
    let mut topics = BTreeSet::new();
    for submitted in messages {
        match &submitted.message {
            Message::Commit(commit) => topics.extend(commit.offsets.iter().map(|it| &it.topic)),
            Message::Settle(settle) => topics.extend(settle.settlements.iter().map(|it| &it.topic)),
            _ => {}
        }
    }
    topics
}
