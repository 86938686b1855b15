//! Drives the open pass of a log to its end, step by step.

use std::collections::VecDeque;

use kelda_admission::Client;
use kelda_machine::compaction::{Limits, Pass, Situation, Source};
use kelda_proto::{
    batch,
    internal::v1::partition_command::{Carry, Command},
};
use kelda_storage::{Damage, Part};
use kelda_types::Offset;
use tokio::time::{Instant, sleep};

use super::{
    compacted_logs,
    pace::{CHECK_INTERVAL, Pace},
    turn::{Stop, Turn},
};
use crate::{Error, contract::offset, log::keys::KeyHasher};

/// Records of a carry before compression. It fits into a gentle commit, and into the smallest block of LZ4.
const CARRY_BYTES: usize = 60 << 10;
/// A get reads a whole carry, so topics with a key index have small ones.
const INDEXED_CARRY_BYTES: usize = 16 << 10;

/// The part of a pass that moves to a worker thread and back.
struct Work<H> {
    pass: Pass<H>,
    sources: VecDeque<Source>,
    carries: VecDeque<(Carry, Part)>,
    /// Of `carries`.
    packed_bytes: usize,
    step_bytes: usize,
}

impl<H: Fn(&[u8]) -> u128> Work<H> {
    /// Feeds the pass until it needs other sources, or has carries for a commit.
    fn step(mut self, log_start: Offset, now_ms: i64) -> Result<Self, batch::Error> {
        while self.packed_bytes < self.step_bytes
            && let Some(source) = self.sources.pop_front()
        {
            let next = self.pass.next_offset(log_start);
            if !next.is_some_and(|it| source.offsets().contains(&it)) {
                continue;
            }
            for (carry, bytes) in self.pass.read(&source, now_ms)? {
                let crc32c = batch::crc32c(&bytes);
                self.packed_bytes += bytes.len();
                self.carries.push_back((carry, Part { bytes, crc32c }));
            }
        }
        Ok(self)
    }

    /// The carries of one commit, and their bytes.
    fn take_carries(&mut self) -> (Vec<(Carry, Part)>, u64) {
        let (mut carries, mut bytes) = (Vec::new(), 0);
        while let Some((_, next)) = self.carries.front()
            && (carries.is_empty() || bytes + next.bytes.len() <= self.step_bytes)
            && let Some((carry, part)) = self.carries.pop_front()
        {
            bytes += part.bytes.len();
            carries.push((carry, part));
        }
        self.packed_bytes -= bytes;
        (carries, bytes as u64)
    }
}

impl Turn<'_> {
    pub(super) async fn copy(&self, situation: &Situation) -> Result<(), Stop> {
        let (compactor, log) = (self.compactor, self.log);
        let limits = Limits {
            key_bytes: compactor.key_bytes,
            carry_bytes: if self.seen.config.key_index {
                INDEXED_CARRY_BYTES
            } else {
                CARRY_BYTES
            },
        };
        let hasher = KeyHasher::default();
        let hash = move |key: &[u8]| hasher.hash(key);
        let pass_bytes = situation.state.base.map_or(0, |it| it.bytes) + situation.backlog.bytes;
        let budget = compactor.storage.background();
        let mut pace = Pace::new(
            budget,
            compactor.bytes_per_second,
            pass_bytes,
            Instant::now(),
        );
        let mut work = Work {
            pass: Pass::resume(&log.raft_group.compaction(), limits, hash).ok_or(Stop::Outdated)?,
            sources: VecDeque::new(),
            carries: VecDeque::new(),
            packed_bytes: 0,
            step_bytes: 0,
        };
        let (raft_group, client) = (log.raft_group.group(), Client::default());
        let mut has_written = false;
        loop {
            pace.progress_percent = work.pass.progress_percent();
            log.compaction().advance(pace.progress_percent.min(99));
            work.step_bytes = pace.commit_bytes(Instant::now());
            let log_start = log.bounds().log_start;
            let next = work.pass.next_offset(log_start);
            if let Some(next) = next.filter(|_| work.packed_bytes < work.step_bytes) {
                if work.sources.is_empty() {
                    let bytes_max = pace.read_bytes(Instant::now());
                    work.sources = self.read(next, bytes_max).await?.into();
                    let bytes = work.sources.iter().map(|it| it.bytes() as u64).sum();
                    raft_group.metrics().tables().pass_read(bytes);
                    self.wait(&mut pace, bytes).await?;
                }
                let now_ms = raft_group.now_ms();
                let step = compactor
                    .workers
                    .run(&client, move || work.step(log_start, now_ms));
                work = step.await?.map_err(|_| log.corrupt(Damage::Changed))?;
            } else if work.carries.is_empty() {
                raft_group.metrics().tables().pass_finished();
                return Ok(());
            } else {
                // Half a copy would only fill the disk. The size is not known before the records are marked.
                let copy_bytes = work.pass.estimated_bytes();
                if !std::mem::replace(&mut has_written, true) {
                    self.check_room(copy_bytes, copy_bytes)?;
                }
                let (carries, bytes) = work.take_carries();
                self.wait(&mut pace, bytes).await?;
                // A queue may have been created or reset during the pass.
                let is_last = next.is_none() && work.carries.is_empty();
                if is_last && !self.survey_with_needs().await?.situation.may_resume() {
                    return Err(Stop::Outdated);
                }
                let started = Instant::now();
                self.check_room(bytes, copy_bytes)?;
                self.write(carries, bytes).await?;
                pace.rest(started, Instant::now());
            }
        }
    }

    /// None if a trim has overtaken the read.
    async fn read(&self, from: Offset, bytes_max: usize) -> Result<Vec<Source>, Error> {
        let reader = self.compactor.reader.local_reader(self.log);
        let read = reader.sources(from, bytes_max).await;
        if self.log.bounds().log_start > from {
            return Ok(Vec::new());
        }
        let accepts_loss = || {
            self.log
                .raft_group
                .compaction()
                .pass
                .is_some_and(|it| it.accepts_loss)
        };
        let sources = match read.as_ref().err().and_then(Error::damaged) {
            Some(damaged) if accepts_loss() => vec![Source::Lost(from..offset(damaged.end))],
            _ => read?,
        };
        match sources.first() {
            Some(first) if first.offsets().contains(&from) => Ok(sources),
            _ => Err(self.log.corrupt(Damage::Missing)),
        }
    }

    async fn write(&self, carries: Vec<(Carry, Part)>, bytes: u64) -> Result<(), Stop> {
        let (log, raft_group) = (self.log, self.log.raft_group.group());
        let counted = self.compactor.storage.free_space_after(bytes);
        counted.map_err(|error| log.storage_error(&error))?;
        let end_offset = carries.last().map_or(0, |(carry, _)| carry.end_offset);
        // The time of tombstones must not run while their carry waits for the rate.
        let time_ms = raft_group.now_ms();
        let command = |(carry, part)| (Command::Carry(Carry { time_ms, ..carry }), Some(part));
        self.commit(carries.into_iter().map(command).collect())
            .await?;
        raft_group.metrics().tables().pass_wrote(bytes);
        // The machine does not report a carry that it ignores.
        match log.raft_group.compaction().pass {
            Some(pass) if pass.next_offset != end_offset => Err(Stop::Failed(Error::Internal {
                detail: format!(
                    "the pass is at offset {}, not {end_offset}",
                    pass.next_offset
                ),
            })),
            _ => Ok(()),
        }
    }

    /// Waits until the pace allows so many bytes.
    async fn wait(&self, pace: &mut Pace, bytes: u64) -> Result<(), Stop> {
        pace.spend(bytes, Instant::now());
        loop {
            self.check_current()?;
            let pause = pace.pause(Instant::now(), || {
                let logs = compacted_logs(&self.compactor.lookup).into_iter();
                logs.filter(|it| it.may_lead())
                    .map(|it| ((it.topic_id, it.number), it.raft_group.view().end_bytes))
                    .collect()
            });
            if pause.is_zero() {
                return Ok(());
            }
            sleep(pause.min(CHECK_INTERVAL)).await;
        }
    }
}
