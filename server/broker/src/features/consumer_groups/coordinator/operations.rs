//! The calls that take several steps. Each gets what it needs from the logs before it changes anything.

use std::collections::BTreeMap;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{Defaults, PartitionId, Refusal, selected},
    protocol,
};
use kelda_proto::{
    batch::queue_fields,
    internal::v1::{GroupConsumer, GroupJoin, GroupTerms},
    limits::GROUP_PARTITIONS_MAX,
    v1::{
        CancelScheduledRequest, ConsumerGroup, GroupMode, GroupTopics, OffsetReset, RecordState,
        ResetOffsetsRequest, ResetOffsetsResponse, SettingOverride, StartPosition,
        SubscribeWelcome, UpdateGroupRequest, UpdateGroupResponse, reset_offsets_request::Target,
    },
};
use tokio::time::{Duration, timeout};

use super::running::Running;
use crate::{
    Error, Start,
    consumer_groups::wire::Header,
    read::{
        lag::Source,
        remote::{LEADERS_AT_ONCE, from_position, position},
    },
};

/// How long a deletion or a reset waits for dead letters to be written. The first of them has to create its topic.
const DEAD_LETTERS_TIMEOUT: Duration = Duration::from_secs(4);

impl Running {
    /// Waits until this node knows the topics that the caller or an earlier coordinator knew.
    pub(super) async fn wait_for_catalog(&self, header: Header<'_>) -> Result<(), Error> {
        let version = self
            .with_state(|state, _| state.group.catalog_version())
            .max(header.catalog_version);
        self.context.wait_for_catalog(version).await
    }

    /// Returns the declared values that differ from the terms. `chooser`: the caller, unless the rest of the call stores it.
    pub(super) async fn open(
        &self,
        terms: &GroupTerms,
        mode: GroupMode,
        chooser: Option<&GroupConsumer>,
    ) -> Result<Vec<SettingOverride>, Error> {
        self.check_terms(terms).boxed().await?;
        let start = terms.start.unwrap_or_default();
        let partitions = self.with_state(|state, catalog| {
            starting_partitions(terms.topics.as_ref(), start, catalog, |it| {
                state.group.lacks(it)
            })
        });
        let starts = &self.reader.resolve_each(partitions, start).await?;
        let opening = self.change_comparing(&terms.filter, |state, catalog, is_same| {
            let group = &mut state.group;
            // The machine compares texts.
            let respelled = (is_same && terms.filter != group.filter()).then(|| GroupTerms {
                filter: group.filter().to_owned(),
                ..terms.clone()
            });
            let defaults = Defaults { mode, starts };
            group.open(respelled.as_ref().unwrap_or(terms), defaults, catalog)?;
            let overrides = group.overrides(terms, is_same);
            state.logged_overrides.warn(&self.name, &overrides);
            self.note_chooser(state, catalog, chooser);
            Ok(overrides)
        });
        let opened = opening.await?;
        // If it has succeeded, the rest of the call commits it.
        if opened.is_err() {
            self.commit().await;
        }
        opened.map_err(|refusal| self.refused(refusal))
    }

    pub(super) async fn join(
        &self,
        join: &GroupJoin,
        caller: Option<&GroupConsumer>,
    ) -> Result<SubscribeWelcome, Error> {
        let asked = join.terms.clone().unwrap_or_default();
        let (mut terms, mut member) = (asked.clone(), join.member.clone().unwrap_or_default());
        // An older gateway names them only in the terms.
        if terms.topics.is_some() {
            member
                .description
                .get_or_insert_default()
                .topics
                .clone_from(&terms.topics);
        }
        // An operator may have changed them since the member joined.
        if join.resumes && self.with_state(|state, _| state.group.has_topics()) {
            (terms.topics, terms.config) = (None, None);
            terms.filter.clear();
        }
        self.open(&terms, GroupMode::Log, caller).await?;

        let follows = asked.follow_declared_filter && !asked.filter.is_empty();
        let joining = self.change_comparing(&asked.filter, |state, catalog, is_same| {
            member.follows_filter = follows && catalog.protocol() >= protocol::THIRD;
            let mut welcome = state.group.join(member.clone(), join.resumes)?;
            welcome.overrides = state.group.overrides(&asked, is_same);
            state.logged_overrides.warn(&self.name, &welcome.overrides);
            Ok(welcome)
        });
        let joined = joining.await?;
        self.commit().await;
        joined.map_err(|refusal| self.refused(refusal))
    }

    pub(super) async fn update(
        &self,
        change: &UpdateGroupRequest,
        header: Header<'_>,
    ) -> Result<UpdateGroupResponse, Error> {
        self.check_update(change).boxed().await?;
        let updating = self.change_comparing(change.filter(), |state, catalog, is_same| {
            let updated = state.group.update_with(change, is_same, catalog);
            self.note_chooser(state, catalog, header.consumer.filter(|_| updated.is_ok()));
            updated
        });
        let updated = updating.await?;
        self.commit().await;
        Ok(UpdateGroupResponse {
            group: Some(ConsumerGroup {
                name: self.name.clone(),
                ..updated.map_err(|refusal| self.refused(refusal))?
            }),
        })
    }

    pub(super) async fn delete(&self) -> Result<(), Error> {
        self.wait_for_dead_letters().await;
        self.call(|group, _| group.delete()).await
    }

    /// A reject is confirmed before its dead letter is written, so the caller's next call could be refused for it.
    pub(super) async fn wait_for_dead_letters(&self) {
        let mut progress = self.progress.subscribe();
        let written = async {
            while self.with_state(|state, _| state.group.has_dead()) {
                // It cannot fail, as `self` has the sender.
                let _ = progress.changed().await;
            }
        };
        let _ = timeout(DEAD_LETTERS_TIMEOUT, written).await;
    }

    pub(super) async fn reset(
        &self,
        reset: &ResetOffsetsRequest,
    ) -> Result<ResetOffsetsResponse, Error> {
        let start = match reset.target {
            Some(Target::Position(start)) => start,
            Some(Target::AgoMs(ago_ms)) => position(Start::Timestamp(
                self.context.wall_ms().saturating_sub(ago_ms),
            )),
            None => return Err(Error::invalid("target", "must be given")),
        };
        let partitions = self.call(|group, _| group.to_reset(reset)).await?;
        let targets = if reset.previewed.is_empty() {
            self.reader.resolve_each(partitions, start).await?
        } else {
            self.check_previewed(partitions, &reset.previewed)
                .boxed()
                .await?
        };
        // Records that are lost must not count as dropped, or not at all.
        self.observe_logs(Source::Leader).await;
        self.wait_for_dead_letters().await;
        let resets = self.call(|group, _| group.reset(reset, &targets)).await?;
        if !reset.dry_run {
            tracing::info!(
                consumer_group = self.name,
                partitions = resets.len(),
                dropped_records = resets.iter().map(|it| it.dropped_records).sum::<i64>(),
                "offsets were reset"
            );
        }
        Ok(ResetOffsetsResponse { resets })
    }

    /// The targets of a dry run. They must be among these partitions, and still within their logs.
    async fn check_previewed(
        &self,
        partitions: Vec<(PartitionId, String)>,
        previewed: &[OffsetReset],
    ) -> Result<Vec<(PartitionId, i64)>, Error> {
        let mut ids: BTreeMap<_, _> = partitions
            .into_iter()
            .map(|(id, topic)| ((topic, id.number.0), id))
            .collect();
        let mut targets = Vec::new();
        for (index, reset) in previewed.iter().enumerate() {
            let Some(((topic, _), id)) = ids.remove_entry(&(reset.topic.clone(), reset.partition))
            else {
                let rule = "must name a partition of this reset, and only once: repeat the dry run";
                return Err(Error::invalid(format!("previewed[{index}]"), rule));
            };
            targets.push((vec![(id, topic)], position(Start::Offset(reset.to_offset))));
        }
        let checking =
            stream::iter(targets).map(|(one, start)| self.reader.resolve_each(one, start));
        checking.buffered(LEADERS_AT_ONCE).try_concat().await
    }

    pub(super) async fn cancel(&self, cancel: &CancelScheduledRequest) -> Result<(), Error> {
        let id = self.call(|group, _| {
            group.check_mode(group.is_queue())?;
            group
                .find_with_id(&cancel.topic, cancel.topic_id, cancel.partition)
                .ok_or(Refusal::NotRead)
        });
        let (id, offsets) = (id.await?, [cancel.offset]);
        let times = self.reader.pick(&cancel.topic, id, &offsets, |it| {
            queue_fields(it.encoded).deliver_at_ms
        });
        // The log may no longer have a record that is back from the dead letters.
        let known = self.with_state(|state, _| state.group.describe_record(id, cancel.offset));
        let deliver_at_ms = match known {
            Ok(record) if record.state() == RecordState::Scheduled => record.until_time_ms,
            _ => times.await?.pop().flatten(),
        };
        self.call(|group, _| group.cancel(id, cancel.offset, deliver_at_ms))
            .await
    }
}

/// The partitions of the new ones among these topics, if their logs must say where a consumer group starts.
pub(super) fn starting_partitions(
    topics: Option<&GroupTopics>,
    start: StartPosition,
    catalog: &Catalog,
    is_new: impl Fn(&str) -> bool,
) -> Vec<(PartitionId, String)> {
    let named = topics.filter(|_| from_position(&start) != Start::Earliest);
    let topics = named.into_iter().flat_map(|it| selected(it, catalog));
    let partitions = topics.filter(|it| is_new(&it.name)).flat_map(|topic| {
        let numbers = (0..).take(topic.partitions.len());
        numbers.map(|number| (PartitionId::new(topic.id.0, number), topic.name.clone()))
    });
    partitions.take(GROUP_PARTITIONS_MAX).collect()
}
