//! Drives the open pass of a log to its end, in small steps and at the node's rate.

use std::{collections::VecDeque, time::Duration};

use kelda_admission::Client;
use kelda_machine::compaction::{Limits, Pass, Source};
use kelda_proto::{
    batch,
    internal::v1::partition_command::{Carry, Command},
};
use kelda_storage::{Damage, Part};
use kelda_types::Offset;
use tokio::time::{Instant, sleep_until};

use super::turn::{Stop, Turn};
use crate::{Error, tables::hash::KeyHasher};

/// Records of a carry before compression. A get reads a whole one, so topics with a key index have small ones.
const CARRY_BYTES: usize = 128 << 10;
const INDEXED_CARRY_BYTES: usize = 16 << 10;
/// Bytes of one read or one commit. An append that shares the commit waits for all of them.
const STEP_BYTES_MAX: u64 = 256 << 10;
/// At a low rate, the steps get smaller instead of rarer.
const STEPS_PER_SECOND_MIN: u64 = 16;
/// A pause notices after this time that its pass is outdated.
const SLEEP_MAX: Duration = Duration::from_millis(100);
/// A pass that is behind its rate catches up by at most this time.
const BURST_MAX: Duration = Duration::from_millis(20);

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
        while bytes < self.step_bytes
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
    pub(super) async fn copy(&self) -> Result<(), Stop> {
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
        let step_bytes = compactor.bytes_per_second / STEPS_PER_SECOND_MIN;
        let mut work = Work {
            pass: Pass::resume(&log.raft_group.compaction(), limits, hash).ok_or(Stop::Outdated)?,
            sources: VecDeque::new(),
            carries: VecDeque::new(),
            packed_bytes: 0,
            step_bytes: step_bytes.clamp(1, STEP_BYTES_MAX) as usize,
        };
        let (raft_group, client) = (log.raft_group.group(), Client::default());
        let (mut due, mut has_written) = (Instant::now(), false);
        loop {
            log.compaction.advance(work.pass.progress_percent().min(99));
            let log_start = log.bounds().log_start;
            let next = work.pass.next_offset(log_start);
            if let Some(next) = next.filter(|_| work.packed_bytes < work.step_bytes) {
                if work.sources.is_empty() {
                    work.sources = self.read(next, work.step_bytes).await?.into();
                    let bytes = work.sources.iter().map(|it| it.bytes() as u64).sum();
                    raft_group.metrics().tables().pass_read(bytes);
                    self.pace(&mut due, bytes).await?;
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
                if !std::mem::replace(&mut has_written, true) {
                    self.check_room(work.pass.estimated_bytes())?;
                }
                let (carries, bytes) = work.take_carries();
                self.pace(&mut due, bytes).await?;
                // A queue may have been created or reset during the pass.
                let is_last = next.is_none() && work.carries.is_empty();
                if is_last && !self.survey_with_needs().await?.situation.may_resume() {
                    return Err(Stop::Outdated);
                }
                self.write(carries, bytes).await?;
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
        let sources = read?;
        match sources.first() {
            Some(first) if first.offsets().contains(&from) => Ok(sources),
            _ => Err(self.log.corrupt(Damage::Missing)),
        }
    }

    async fn write(&self, carries: Vec<(Carry, Part)>, bytes: u64) -> Result<(), Stop> {
        self.check_room(bytes)?;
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

    /// Moves `due` by the time that so many bytes take, and waits until then.
    async fn pace(&self, due: &mut Instant, bytes: u64) -> Result<(), Stop> {
        *due += due.elapsed().saturating_sub(BURST_MAX);
        *due += Duration::from_secs_f64(bytes as f64 / self.compactor.bytes_per_second as f64);
        loop {
            self.check_current()?;
            if *due <= Instant::now() {
                return Ok(());
            }
            sleep_until((*due).min(Instant::now() + SLEEP_MAX)).await;
        }
    }
}
