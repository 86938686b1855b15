//! The turn of one log: finds out whether a pass is due and allowed, and then begins or resumes it.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_machine::compaction::{Needs, Situation};
use kelda_proto::{
    internal::v1::{
        Deletion, PartitionCommand,
        partition_command::{Command, StartPass, Trim},
    },
    v1::CompactionHold,
};
use kelda_storage::Part;
use kelda_types::lock::Locked as _;
use tokio::time::{Instant, timeout};

use super::{
    Compactor, ROUND_INTERVAL, may_have_work,
    status::{Outcome, Seen},
    survey::{Survey, survey},
};
use crate::{
    Error,
    log::{self, Log},
    space,
};

/// All other logs wait while one cannot commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a requested pass waits for its purge, so that the caller sees the new size.
const PURGE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Turn<'a> {
    pub(super) compactor: &'a Compactor,
    pub(super) log: &'a Arc<Log>,
    pub(super) seen: Seen,
}

/// Why a turn ends early. Its pass stays open.
pub(super) enum Stop {
    /// The leader, the settings or the consumer groups have changed, or the log is gone.
    Outdated,
    Held(CompactionHold),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl Compactor {
    /// Gives a log its turn if it needs one. Returns when it needs the next, unless it changes before.
    pub(super) async fn visit(&self, log: &Arc<Log>) -> i64 {
        let (status, raft_group) = (log.compaction(), &log.raft_group);
        // In this order, the view has all that was committed before the requests and the term.
        let (requests, accepts_loss) = (status.requests(), status.accepts_loss());
        let term = raft_group.group().term();
        let (leads, view) = (log.may_lead(), raft_group.view());
        if status.take_purge(&view) {
            log.purge_soon();
        }
        let topic = self.topic_of(log).filter(|it| leads && !it.topic.is_held());
        let Some(topic) = topic.filter(|it| may_have_work(it, log)) else {
            status.stand_down(requests);
            return i64::MAX;
        };
        let (config, now_ms) = (topic.config, self.clock.now_ms());
        let seen = Seen { term, config, view };
        if status.next_turn_ms(&seen, now_ms) <= now_ms {
            let (compactor, started) = (self, Instant::now());
            let turn = Turn {
                compactor,
                log,
                seen,
            };
            let outcome = match turn.take(requests > 0, accepts_loss).boxed().await {
                Ok(outcome) => outcome,
                Err(Stop::Held(hold)) => Outcome::Blocked(hold),
                Err(Stop::Failed(error)) if turn.check_current().is_ok() => {
                    tracing::warn!(topic = log.topic, partition = log.number.0, %error, "a pass of compaction failed, and is tried again");
                    Outcome::Blocked(CompactionHold::Failure)
                }
                Err(_) => Outcome::Again,
            };
            status.end_turn(seen, requests, outcome, started.elapsed());
            if status.requests() > 0 {
                self.requested.notify_one();
            }
        }
        status.next_turn_ms(&seen, self.clock.now_ms())
    }
}

impl Turn<'_> {
    async fn take(&self, is_requested: bool, accepts_loss: bool) -> Result<Outcome, Stop> {
        let (log, view) = (self.log, self.seen.view);
        // A leader lacks records only after a forced recovery. The machine would ignore all carries that leave them out.
        if view.trimmed_before < view.log_start {
            let log_start_offset = view.log_start.into();
            self.commit(vec![(Command::Trim(Trim { log_start_offset }), None)])
                .await?;
            tracing::warn!(topic = log.topic, partition = log.number.0, log_start = %view.log_start, "trimmed the compacted records that a forced recovery has lost");
            return Ok(Outcome::Again);
        }
        let found = survey(log, &self.seen, Needs::NONE, self.compactor.clock.now_ms()).await?;
        // The open pass may be stuck at the damage that is to be accepted.
        let resumes = |it: &Situation| !accepts_loss && it.may_resume();
        let next_pass = |it: &Situation| {
            let usual = it.next_pass(is_requested).filter(|_| !accepts_loss);
            usual.or_else(|| it.full_pass(accepts_loss))
        };
        if !resumes(&found.situation) && next_pass(&found.situation).is_none() {
            return Ok(match is_requested {
                true => Outcome::Done(found.hold),
                false => Outcome::Idle {
                    until_ms: found.valid_until_ms,
                },
            });
        }
        self.check_room(0, 0)?;
        let Survey {
            situation, hold, ..
        } = self.survey_with_needs().await?;
        if resumes(&situation) {
            self.copy(&situation).await?;
            return Ok(Outcome::Again);
        }
        // A full pass would pack the records of a cut together with later ones.
        let passes_cut = |it: &StartPass| self.cut_end().is_some_and(|end| end < it.end_offset);
        let start = next_pass(&situation).filter(|it| accepts_loss || !passes_cut(it));
        let start = start.ok_or(Stop::Held(CompactionHold::ConsumerGroup))?;
        log.compaction().advance(0);
        self.commit(vec![(Command::StartPass(start), None)]).await?;
        self.copy(&situation).await?;
        // Other passes leave it to the next round, which spares a slow follower a snapshot.
        if is_requested {
            let raft_group = log.raft_group.clone();
            let runtime = log.raft_group.group().runtime();
            // The next round repeats it, and logs a failure.
            let _ = timeout(
                PURGE_TIMEOUT,
                kelda_task::spawn_on(async move { raft_group.purge().await }, runtime),
            )
            .await;
        }
        Ok(Outcome::Done(hold))
    }

    /// Asks the coordinators of all consumer groups.
    pub(super) async fn survey_with_needs(&self) -> Result<Survey, Stop> {
        let Self {
            compactor,
            log,
            seen,
        } = self;
        if !seen.config.compact {
            return Ok(survey(log, seen, Needs::NONE, compactor.clock.now_ms()).await?);
        }
        // Each log of the round would wait for the same coordinator.
        let unanswered = *compactor.unanswered.locked();
        if unanswered.is_some_and(|it| it.elapsed() < ROUND_INTERVAL) {
            return Err(Stop::Held(CompactionHold::ConsumerGroup));
        }
        let records = Deletion {
            topic: log.topic.clone(),
            topic_id: log.topic_id.0,
            partition: log.number.0,
            start_offset: seen.view.log_start.into(),
            end_offset: seen.view.end.into(),
            ..Deletion::default()
        };
        let mut needs = compactor.consumer_groups.needs(&records).await.map_err(|error| {
            tracing::warn!(%error, "compaction waits, since not all consumer groups can be asked");
            *compactor.unanswered.locked() = Some(Instant::now());
            Stop::Held(CompactionHold::ConsumerGroup)
        })?;
        needs.unsettled_offset = needs
            .unsettled_offset
            .min(self.cut_end().unwrap_or(i64::MAX));
        Ok(survey(log, seen, needs, compactor.clock.now_ms()).await?)
    }

    /// A base that passes a cut would lack the values of that moment. But only a pass frees the space of a table.
    fn cut_end(&self) -> Option<i64> {
        let ends = self.log.holds().current().into_iter().map(|it| it.end);
        ends.min()
            .filter(|_| self.compactor.storage.takes_records())
    }

    pub(super) fn check_current(&self) -> Result<(), Stop> {
        let topic = self.compactor.topic_of(self.log);
        let is_current = topic.is_some_and(|it| it.config == self.seen.config)
            && self.log.may_lead()
            && self.log.raft_group.group().term() == self.seen.term;
        is_current.then_some(()).ok_or(Stop::Outdated)
    }

    /// Fails unless the disks have room for the next `bytes` of a copy with `copy_bytes` in all. It may take half of the floor,
    /// since nothing else frees the space of a table.
    pub(super) fn check_room(&self, bytes: u64, copy_bytes: u64) -> Result<(), Stop> {
        let Compactor {
            storage,
            raft_groups,
            ..
        } = self.compactor;
        let disk = storage
            .free_space()
            .map_err(|error| self.log.storage_error(&error))?;
        let free_bytes = disk.free_bytes.saturating_add(disk.reusable_bytes);
        let (rooms, kept_bytes) = (raft_groups.peers().rooms(), disk.floor_bytes / 2);
        // Followers take records down to three quarters of their floor, and their exact room is not known.
        let refusing = match copy_bytes <= disk.floor_bytes / 4 {
            true => rooms.full(),
            false => rooms.watch().borrow().clone(),
        };
        let has_room = disk.free_bytes >= kept_bytes
            && bytes <= free_bytes - kept_bytes
            && raft_groups.full_disk().is_none()
            && space::check_majority(raft_groups, self.log.raft_group.group(), refusing).is_ok();
        has_room
            .then_some(())
            .ok_or(Stop::Held(CompactionHold::Disk))
    }

    /// Proposes all commands before it waits for the first, so that they share their fsyncs.
    pub(super) async fn commit(&self, commands: Vec<(Command, Option<Part>)>) -> Result<(), Stop> {
        self.check_current()?;
        let log = self.log;
        let committing = async {
            let mut proposals = Vec::new();
            for (command, part) in commands {
                let command = PartitionCommand {
                    command: Some(command),
                };
                let proposing =
                    log.raft_group
                        .propose_in(self.seen.term, &command, Vec::from_iter(part));
                proposals.push(proposing.await?);
            }
            for proposal in proposals {
                proposal.wait().await?;
            }
            Ok(())
        };
        let committed = timeout(COMMIT_TIMEOUT, committing).await;
        let committed = committed.map_err(|_| Error::DeadlineExceeded)?;
        committed.map_err(|error| log::unavailable((&log.topic, log.number), &error).into())
    }
}
