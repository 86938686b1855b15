//! Takes the steps of the model, and checks all replicas after each.

use bytes::Bytes;
use kelda_machine::partition::{
    Partition,
    stages::StepEntry,
    tier::{self, Found},
};
use kelda_proto::{
    batch::pack,
    internal::v1::{
        BatchHeader, PartitionCommand, StageGuard, TierCommand, TierObject, TransactionId,
        partition_command::{Append, Command, Trim},
        tier_command::{Action, Lost},
    },
    v1::{Compression, LogRecord, StoredBatch},
};
use kelda_tier::{object, page};
use kelda_types::Offset;

use super::{
    Fate, Mistake, Step,
    bucket::{Bucket, VALUE},
    replica::{Entry, Replica},
};

struct Record {
    /// The entry that gave it its offset.
    index: u64,
    /// The entry that has its bytes.
    source: u64,
    lost: bool,
}

#[derive(Default)]
pub(super) struct World {
    mistake: Mistake,
    log: Vec<Entry>,
    /// By offset.
    records: Vec<Record>,
    /// The index of each open stage, which is also the number of its transaction.
    stages: Vec<u64>,
    replicas: [Replica; 3],
    bucket: Bucket,
    late_puts: Vec<(TierObject, Bytes)>,
    late_commands: Vec<Action>,
}

fn header(lost: bool) -> BatchHeader {
    BatchHeader {
        record_count: 1,
        lost,
        ..BatchHeader::default()
    }
}

fn transaction(number: u64) -> TransactionId {
    TransactionId {
        home: 1,
        tenure: 1,
        number,
    }
}

fn batch(offset: u64) -> StoredBatch {
    let record = LogRecord {
        value: Some(Bytes::from_static(VALUE)),
        ..LogRecord::default()
    };
    StoredBatch {
        base_offset: offset.cast_signed(),
        append_time_ms: 1,
        batch: Some(pack(&[record], Compression::None).unwrap()),
        ..StoredBatch::default()
    }
}

fn ensure(condition: bool, otherwise: &str) -> Result<(), String> {
    condition.then_some(()).ok_or_else(|| otherwise.to_owned())
}

fn take_one<T>(items: &mut Vec<T>, choice: u64) -> Option<T> {
    let at = (choice as usize).checked_rem(items.len())?;
    Some(items.remove(at))
}

impl World {
    pub(super) fn run(mistake: Mistake, steps: &[(Step, usize, u64)]) -> Result<(), String> {
        let mut world = Self {
            mistake,
            ..Self::default()
        };
        for &(step, at, count) in steps {
            world.take(step, at, count)?;
            world.replicas.iter().try_for_each(|it| world.check(it))?;
        }
        world.read(false)?;
        world.check_leftovers()
    }

    fn committed(&self) -> &Partition {
        &self.replicas[0].partition
    }

    fn push(&mut self, entry: Entry) {
        self.log.push(entry);
        self.replicas[0].apply(&self.log, 1);
    }

    fn commit(&mut self, command: Command, parts: Vec<u64>) {
        let command = Some(command);
        self.push((PartitionCommand { command }, parts));
    }

    fn change(&mut self, action: Action) {
        let action = Some(action);
        self.commit(Command::Tier(TierCommand { action }), Vec::new());
    }

    fn trim(&mut self, offset: u64) {
        let log_start_offset = offset.cast_signed();
        self.commit(Command::Trim(Trim { log_start_offset }), Vec::new());
    }

    fn take(&mut self, step: Step, at: usize, count: u64) -> Result<(), String> {
        match step {
            Step::Append { lost } => self.append(lost),
            Step::Stage => self.stage(),
            Step::Publish => self.publish(count),
            Step::Trim => self.trim(self.committed().log_start().0 + count),
            Step::Upload(fate) => self.upload(at, count, fate),
            Step::Page(fate) => self.page(at, count, fate),
            Step::LandPut => {
                if let Some((object, bytes)) = take_one(&mut self.late_puts, count) {
                    self.bucket.put(&object, bytes);
                }
            }
            Step::LandCommand => {
                if let Some(action) = take_one(&mut self.late_commands, count) {
                    self.change(action);
                }
            }
            Step::RaiseLocalStart => {
                let offset = self.committed().tier().local_start.0 + 2 * count;
                self.change(Action::LocalStartOffset(offset));
            }
            Step::Purge { is_full } => {
                let informant = &self.replicas[if is_full { 0 } else { at }];
                let before = informant.partition.tier().local_start;
                self.replicas[at].purge(&self.log, before);
            }
            Step::CatchUp if self.replicas[at].applied < self.replicas[0].purged => {
                self.replicas[at] = self.replicas[0].copy();
            }
            Step::CatchUp => self.replicas[at].apply(&self.log, count * count),
            Step::Restart => self.replicas[at].restart(),
            Step::Sweep => self
                .bucket
                .sweep(&self.replicas[at].partition, self.mistake),
            Step::Read { garbled } => return self.read(garbled),
        }
        Ok(())
    }

    fn append(&mut self, lost: bool) {
        let index = self.log.len() as u64;
        self.records.push(Record {
            index,
            source: index,
            lost,
        });
        let append = Append {
            batches: vec![header(lost)],
            ..Append::default()
        };
        self.commit(Command::Append(append), vec![10]);
    }

    fn stage(&mut self) {
        let (index, mut entry) = (self.log.len() as u64, StepEntry::<u64>::new(1, None));
        entry.stage(
            transaction(index),
            StageGuard::default(),
            [(header(false), 10)],
        );
        self.stages.push(index);
        self.push(entry.finish());
    }

    fn publish(&mut self, choice: u64) {
        if let Some(source) = take_one(&mut self.stages, choice) {
            let (index, mut entry) = (self.log.len() as u64, StepEntry::<u64>::new(1, None));
            entry.publish(self.committed(), transaction(source), 0);
            self.records.push(Record {
                index,
                source,
                lost: false,
            });
            self.push(entry.finish());
            assert_eq!(self.committed().next_offset().0, self.records.len() as u64);
        }
    }

    fn upload(&mut self, at: usize, count: u64, fate: Fate) {
        let replica = &self.replicas[at];
        let start = replica.partition.upload_from().0;
        let end = replica.partition.next_offset().0.min(start + count);
        if start == end || start < replica.keep_from().offset.0 {
            return;
        }
        let sound = (start..end).take_while(|it| !self.records[*it as usize].lost);
        let batches = Vec::from_iter(sound.map(batch));
        if batches.is_empty() {
            return self.change(Action::SkipLost(Lost {
                start_offset: start,
                end_offset: start + 1,
                end_bytes: 0,
            }));
        }
        let (segment, bytes) = object::encode(&batches).unwrap();
        if self.mistake == Mistake::PurgeBeforeCommit {
            self.replicas[at].purge(&self.log, Offset(segment.end_offset));
        }
        self.put(segment, bytes, fate, Action::AddSegment(segment));
    }

    fn page(&mut self, at: usize, count: u64, fate: Fate) {
        let unpaged = self.replicas[at].partition.unpaged_segments();
        if let Some(segments) = unpaged.get(..count as usize) {
            let (crc32c, bytes) = page::encode(segments);
            let page = tier::page_of(segments, 0, crc32c, bytes.len() as u64).unwrap();
            self.put(page, bytes, fate, Action::AddPage(page));
        }
    }

    fn put(&mut self, object: TierObject, bytes: Bytes, fate: Fate, action: Action) {
        match fate {
            Fate::Failed => {}
            Fate::LatePut => self.late_puts.push((object, bytes)),
            Fate::LostAnswer => self.bucket.put(&object, bytes),
            Fate::LateCommand => {
                self.bucket.put(&object, bytes);
                self.late_commands.push(action);
            }
            Fate::Committed => {
                self.bucket.put(&object, bytes);
                self.change(action);
            }
        }
    }

    fn read(&self, garbled: bool) -> Result<(), String> {
        let state = self.committed();
        for segment in self.bucket.segments(state, state.log_start())? {
            let read = self.bucket.read(&segment, garbled, self.mistake);
            let written = Vec::from_iter((segment.start_offset..segment.end_offset).map(batch));
            ensure(
                (garbled && read.is_err()) || read? == written,
                "a reader gets wrong records",
            )?;
        }
        Ok(())
    }

    /// A replica can read all that it offers, and offers all once it has caught up.
    fn check(&self, replica: &Replica) -> Result<(), String> {
        let (partition, start) = (&replica.partition, self.committed().log_start());
        let from = partition.readable_from(replica.superseded).max(start);
        let lags = replica.applied < self.log.len() as u64;
        ensure(lags || from == start, "hidden records are in neither tier")?;
        let segments = self.bucket.segments(partition, start)?;
        for segment in &segments {
            self.bucket.get(segment)?;
        }
        let (kept, released) = (
            replica.keep_from().offset,
            self.committed().tier().local_start,
        );
        for offset in from.0..partition.next_offset().0 {
            let record = &self.records[offset as usize];
            let is_there = if offset < kept.0 {
                let segment = tier::object_from(&segments, Offset(offset));
                segment.is_some_and(|it| it.start_offset <= offset) != record.lost
            } else {
                // A replica that finds a stage purged takes its records for uploaded.
                record.index >= replica.purged
                    && (record.source >= replica.purged || offset < released.0)
            };
            ensure(is_there, "an offered record is in neither tier")?;
        }
        Ok(())
    }

    /// One sweep leaves only objects that are listed or may still be committed, and none after a trim of all records.
    fn check_leftovers(&mut self) -> Result<(), String> {
        for (object, bytes) in self.late_puts.drain(..) {
            self.bucket.put(&object, bytes);
        }
        self.take(Step::Sweep, 0, 0)?;
        let (state, tier) = (self.committed(), self.committed().tier());
        let segments = self.bucket.segments(state, state.log_start())?;
        let listed = Vec::from_iter(segments.iter().chain(state.tier_objects()).map(Found::from));
        for found in self.bucket.list() {
            let end = if found.is_page {
                tier.paged_end
            } else {
                tier.uploaded_end
            };
            ensure(
                found.start_offset >= end.0 || listed.contains(&found),
                "an object is left over",
            )?;
        }
        self.trim(self.records.len() as u64);
        self.take(Step::Sweep, 0, 0)?;
        ensure(
            self.bucket.list().next().is_none(),
            "a trimmed object is left over",
        )
    }
}
