//! Answers for all consumer groups of a coordinator when logs delete records. Only those that are behind a deletion are loaded.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_admission::auth::Mode;
use kelda_machine::consumer_group::{Outline, PartitionId, Refusal};
use kelda_proto::{
    internal::v1::{Deletion, DeletionStep, Deletions, Hold, Holds},
    v1::{GroupLoss, GroupPosition},
};
use kelda_types::lock::Locked as _;
use tokio::{
    task::coop::consume_budget,
    time::{Instant, timeout_at},
};

use super::{
    Coordinator, Tenure, context::CoordinatorContext, dispatch::Serve, eviction::evict,
    running::Running,
};
use crate::{
    Error,
    consumer_groups::{
        dead_letters::topic_name,
        deletions::{LOSSES_MAX, Lowest},
        wire::Header,
    },
    read::lag::Source,
};

/// How long the queues of one call may read their backlog and write dead letters.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a preview waits for the logs to count their holes.
const HOLES_TIMEOUT: Duration = Duration::from_secs(1);
/// Consumer groups that work on a call at a time.
const GROUPS_AT_ONCE: usize = 16;

/// One call.
struct Round<'a> {
    context: &'a Arc<CoordinatorContext>,
    tenure: Arc<Tenure>,
    step: DeletionStep,
    deletions: BTreeMap<PartitionId, &'a Deletion>,
    topics: Vec<&'a str>,
    deadline: Instant,
}

impl Serve for Deletions {
    async fn serve(
        &self,
        coordinator: &Coordinator,
        context: &Arc<CoordinatorContext>,
        header: Header<'_>,
    ) -> Result<Holds, Error> {
        context.wait_for_catalog(header.catalog_version).await?;
        let mut topics: Vec<_> = self.deletions.iter().map(|it| it.topic.as_str()).collect();
        topics.dedup();
        let round = &Round {
            context,
            tenure: coordinator.tenure().await?,
            step: self.step(),
            deletions: self.deletions.iter().map(|it| (it.into(), it)).collect(),
            topics,
            deadline: Instant::now() + EVICTION_TIMEOUT,
        };
        let names: Vec<_> = round
            .tenure
            .table
            .table()
            .groups("", "")
            .map(|it| it.0.clone())
            .collect();
        let mut answers = stream::iter(names)
            .map(|name| round.ask(name).boxed())
            .buffer_unordered(GROUPS_AT_ONCE);
        let (mut lowest, mut losses) = (Lowest::default(), Vec::new());
        while let Some(answer) = answers.next().await {
            let answer = answer?;
            answer.holds.into_iter().for_each(|hold| lowest.add(hold));
            losses.extend(answer.losses);
            losses.truncate(LOSSES_MAX);
            // There may be thousands, and Raft runs on the same thread.
            consume_budget().await;
        }
        Ok(Holds {
            holds: lowest.0.into_values().collect(),
            losses,
        })
    }
}

impl Round<'_> {
    async fn ask(&self, name: String) -> Result<Holds, Error> {
        let mut answer = Holds::default();
        let behind = self.outline(&name, &mut answer.holds)?;
        // Otherwise a tool that has died with the last coordinator would hold its topics for ever.
        if !answer.holds.is_empty() && self.tenure.needs_cleanup(&name) {
            let _ = self.tenure.run(self.context, &name, false);
        }
        if behind.is_empty() {
            return Ok(answer);
        }
        let working = async {
            let running = self.tenure.run(self.context, &name, false)?;
            running
                .when_loaded(|| self.carry_out(&running, &behind, &mut answer).map(Ok))
                .await
        };
        match working.await {
            // One that is deleted, or can never be loaded, must not keep the disks from being freed.
            Ok(())
            | Err(
                Error::Internal { .. }
                | Error::Group {
                    refusal: Refusal::Unknown,
                    ..
                },
            ) => Ok(answer),
            // Only its own logs wait for it.
            Err(Error::Overloaded { .. }) if self.step != DeletionStep::Preview => {
                answer
                    .holds
                    .extend(behind.iter().map(|it| hold(&name, it, it.start_offset)));
                Ok(answer)
            }
            Err(error) => Err(error),
        }
    }

    /// Adds the holds that the rows of a consumer group show, and returns the deletions that it must be loaded for.
    fn outline(&self, name: &str, holds: &mut Vec<Hold>) -> Result<Vec<&Deletion>, Error> {
        let (wall_ms, catalog) = (self.context.wall_ms(), self.context.catalog.view());
        let table = self.tenure.table.table();
        let Some(rows) = table.rows(name) else {
            return Ok(Vec::new());
        };
        let read = Outline::read_among(rows, &self.topics);
        let letters = topic_name(name);
        if read.is_empty() && !self.topics.contains(&letters.as_str()) {
            return Ok(Vec::new());
        }
        let is_compaction = self.step == DeletionStep::Compact;
        let keeps_unsettled = |it: &Deletion| it.keep_until_settled || is_compaction;
        let Ok(outline) = Outline::of(rows, wall_ms, &catalog) else {
            let kept = self
                .deletions
                .values()
                .filter(|it| keeps_unsettled(it) && read.contains(&it.topic.as_str()));
            holds.extend(kept.map(|it| hold(name, it, it.start_offset)));
            return Ok(Vec::new());
        };
        if outline.catalog_version() > catalog.version() {
            return Err(Error::NotReady);
        }
        // A running consumer group takes these itself.
        drop((table, catalog));
        let has_a_say = outline.is_queue()
            || matches!(
                self.step,
                DeletionStep::Preview | DeletionStep::PassHoles | DeletionStep::Done
            );
        let mut behind = Vec::new();
        if let Some((id, offset)) = outline.needed_letter()
            && let Some(deletion) = self.deletions.get(&id).filter(|it| offset < it.end_offset)
        {
            holds.push(hold(name, deletion, offset));
            behind.extend((!is_compaction).then_some(*deletion));
        }

        for (id, needed) in outline.needed() {
            let Some(&deletion) = self.deletions.get(&id) else {
                continue;
            };
            let must_run = has_a_say || needed.is_none();
            let needed = needed.unwrap_or(deletion.start_offset);
            if is_compaction && !outline.is_queue() {
                holds.push(Hold {
                    unread_offset: Some(needed),
                    ..hold(name, deletion, i64::MAX)
                });
            } else if is_compaction {
                let is_held = needed >= deletion.end_offset
                    || !self.is_abandoned(name, &outline, &deletion.topic);
                holds.extend(is_held.then(|| hold(name, deletion, needed)));
            } else if deletion.keep_until_settled {
                holds.push(hold(name, deletion, needed));
            } else if needed < deletion.end_offset {
                holds.push(hold(name, deletion, deletion.end_offset));
                behind.extend(must_run.then_some(deletion));
            }
        }
        Ok(behind)
    }

    /// As [`Running::is_abandoned`], but it loads no queue.
    fn is_abandoned(&self, name: &str, outline: &Outline, topic: &str) -> bool {
        let running = self.tenure.running.locked().get(name).cloned();
        match running.filter(|it| it.is_loaded()) {
            Some(running) => running.is_abandoned(topic),
            None => {
                let (catalog, certain_ms) =
                    (self.context.catalog.view(), self.context.age.certain_ms());
                self.context.auth == Mode::Enforce
                    && outline.is_abandoned((name, topic), catalog.access(), certain_ms)
            }
        }
    }

    async fn carry_out(&self, running: &Running, behind: &[&Deletion], answer: &mut Holds) {
        let mut loss = GroupLoss {
            group: running.name.clone(),
            ..GroupLoss::default()
        };
        for &deletion in behind {
            // Without a position, it could not tell afterwards which of the deleted records were its own.
            let start = deletion.start_offset;
            running.with_state(|state, _| state.group.observe(deletion.into(), start..start));
            match self.step {
                DeletionStep::Preview => {
                    running.with_state(|state, _| state.group.preview(deletion, &mut loss));
                }
                DeletionStep::Plan | DeletionStep::Compact | DeletionStep::Unspecified => {
                    let deletion = &binding(running, deletion);
                    let offset = running.with_state(|state, _| state.group.held_from(deletion));
                    answer.holds.push(hold(&running.name, deletion, offset));
                }
                DeletionStep::Evict => {
                    let hold = evict(running, binding(running, deletion), self.deadline).await;
                    answer.holds.push(hold);
                }
                DeletionStep::PassHoles => {
                    let _ = timeout_at(self.deadline, pass_hole(running, deletion).boxed()).await;
                }
                DeletionStep::Done => running.with_state(|state, _| state.group.deleted(deletion)),
            }
            consume_budget().await;
        }
        if matches!(self.step, DeletionStep::Preview | DeletionStep::PassHoles) {
            for (deletion, unread, count) in self.unread_holes(running, behind).boxed().await {
                match self.step {
                    DeletionStep::Preview => loss.records -= count,
                    _ => running
                        .with_state(|state, _| state.group.expect_holes(deletion, unread, count)),
                }
            }
        }
        answer.losses.extend((loss.records > 0).then_some(loss));
        // The log must not delete a record that the next coordinator would still need.
        running.commit().await;
    }

    /// Each deletion with its first unread offset, and with how many from there compaction has emptied. A log that does not answer
    /// in time counts as dense.
    async fn unread_holes<'d>(
        &self,
        running: &Running,
        behind: &[&'d Deletion],
    ) -> Vec<(&'d Deletion, i64, i64)> {
        let (mut unread, mut starts, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for &deletion in behind {
            let at = |offset| GroupPosition {
                topic: deletion.topic.clone(),
                offset,
                ..GroupPosition::default()
            };
            if let Some(start) = running.with_state(|state, _| state.group.first_unread(deletion)) {
                unread.push((deletion, start));
                starts.push((PartitionId::from(deletion), at(start)));
                ends.push((PartitionId::from(deletion), at(deletion.end_offset)));
            }
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        let (reader, wait_max) = (&self.context.reader, left.min(HOLES_TIMEOUT));
        let starts = reader.ask_logs(Source::Leader, starts, wait_max).await;
        ends.retain(|(id, _)| starts.get(id).is_some_and(|it| it.hole_count > 0));
        let ends = reader.ask_logs(Source::Leader, ends, wait_max).await;
        let holes = unread.into_iter().filter_map(|(deletion, start)| {
            let id = PartitionId::from(deletion);
            let count = starts
                .get(&id)?
                .hole_count
                .saturating_sub(ends.get(&id)?.hole_count);
            Some((deletion, start, count.cast_signed()))
        });
        holes.collect()
    }
}

/// The deletion as it binds a queue. For an abandoned one, records beyond their age count as beyond the size and overdue, so it can
/// keep none.
fn binding(running: &Running, deletion: &Deletion) -> Deletion {
    let (mut deletion, end) = (deletion.clone(), deletion.end_offset);
    if deletion.oversize_end_offset < end && running.is_abandoned(&deletion.topic) {
        (deletion.oversize_end_offset, deletion.overdue_end_offset) = (end, end);
    }
    deletion
}

/// `None` if the consumer group has read all of the deletion, or its next record cannot be read.
async fn pass_hole(running: &Running, deletion: &Deletion) -> Option<()> {
    let id = PartitionId::from(deletion);
    let start = running.with_state(|state, _| state.group.first_unread(deletion))?;
    let page = running.reader.page(&deletion.topic, id, start).await.ok()?;
    let next = page.records_from(start).next()?.offset;
    let hole = start..next.min(deletion.end_offset);
    running.with_state(|state, _| state.group.pass_hole(id, hole));
    Some(())
}

fn hold(group: &str, deletion: &Deletion, offset: i64) -> Hold {
    Hold {
        topic_id: deletion.topic_id,
        partition: deletion.partition,
        offset,
        group: group.to_owned(),
        ..Hold::default()
    }
}
