//! Compares readers with a map, while passes, trims, purges, elections and new replicas interleave.

use std::collections::BTreeMap;

use kelda_types::LogIndex;
use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{RngSeed, TestError, TestRunner},
};

use super::{replica::Read, *};

/// One step takes a millisecond.
const TOMBSTONE_MS: i64 = 8;

#[derive(Clone, Debug)]
enum Step {
    /// The keys, and whether each has a value.
    Append(Vec<(Option<u8>, bool)>),
    /// Of so many records.
    Trim(u64),
    /// So many records before the end.
    StartPass(u64),
    /// Reads so many sources, and commits their carries unless they are lost.
    Compact(usize, bool),
    /// A late or doubled command of any pass.
    Repeat(prop::sample::Index),
    Read(usize),
    Purge(usize),
    Restart(usize),
    Follow(usize, usize),
    /// A follower without room learns what its leader has trimmed or compacted.
    Hide(usize),
    Replace(usize),
    Elect(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let record = (
        prop::option::weighted(0.9, 0..7_u8),
        prop::bool::weighted(0.7),
    );
    prop_oneof![
        6 => vec(record, 1..4).prop_map(Step::Append),
        1 => (0..12_u64).prop_map(Step::Trim),
        4 => (0..6_u64).prop_map(|it| Step::StartPass(it.saturating_sub(3))),
        10 => (1..20_usize, prop::bool::weighted(0.1)).prop_map(|(count, lost)| Step::Compact(count, lost)),
        2 => any::<prop::sample::Index>().prop_map(Step::Repeat),
        2 => (1..3_usize).prop_map(Step::Read),
        8 => (0..3_usize).prop_map(Step::Purge),
        2 => (0..3_usize).prop_map(Step::Restart),
        8 => (1..3_usize, 0..8_usize).prop_map(|(at, count)| Step::Follow(at, count)),
        4 => (1..3_usize).prop_map(Step::Hide),
        1 => (1..3_usize).prop_map(Step::Replace),
        1 => (1..3_usize).prop_map(Step::Elect),
    ]
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Mistake {
    #[default]
    None,
    PurgedBase,
    PurgedPass,
    /// A new replica serves what the state in its snapshot says.
    TrustedSnapshot,
    SilentDeletion,
    EarlyDeletion,
}

/// The offset of the value of each key.
type Table = BTreeMap<Bytes, u64>;

fn fold(mut table: Table, records: &[Read]) -> Table {
    for (offset, _, encoded) in records {
        let record = LogRecord::decode(encoded.clone()).unwrap();
        // A record without a key is never replaced.
        let own_key = || offset.to_be_bytes().to_vec().into();
        match (record.key, record.value) {
            (Some(key), None) => table.remove(&key),
            (key, _) => table.insert(key.unwrap_or_else(own_key), *offset),
        };
    }
    table
}

#[derive(Default)]
struct Reader {
    table: Table,
    next: Offset,
    tombstone_horizon: i64,
}

#[derive(Default)]
struct World {
    mistake: Mistake,
    now_ms: i64,
    log: Vec<Entry>,
    history: Vec<Read>,
    /// When each offset first became a part of the base.
    carried_ms: Vec<i64>,
    proposed: Vec<Entry>,
    /// The first one leads.
    replicas: [Replica; 3],
    pass: Option<Pass<Hasher>>,
    reader: Reader,
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}

impl World {
    fn take(&mut self, step: Step) -> Result<(), String> {
        let leader = &self.replicas[0];
        let (start, end) = (leader.start(), leader.partition.next_offset());
        match step {
            Step::Append(records) => self.append(&records),
            Step::Trim(count) => self.log.push(trim(start.0 + count)),
            Step::StartPass(left) => {
                let kept_ms = TOMBSTONE_MS * i64::from(self.mistake != Mistake::EarlyDeletion);
                let command = start_pass(leader, end.0.saturating_sub(left), self.now_ms - kept_ms);
                self.proposed.push(command.clone());
                self.log.push(command);
            }
            Step::Compact(count, is_lost) => self.compact(count, is_lost)?,
            Step::Repeat(_) if self.proposed.is_empty() => {}
            Step::Repeat(at) => self.log.push(at.get(&self.proposed).clone()),
            Step::Read(count) => self.read(count)?,
            Step::Purge(at) => self.purge(at),
            Step::Restart(at) => self.replicas[at].restart(),
            Step::Follow(at, count) => self.follow(at, count),
            Step::Hide(at) => {
                let (offset, follower) = (leader.keep_from().offset, &mut self.replicas[at]);
                let offset = offset.min(follower.partition.next_offset());
                follower.superseded.offset = follower.superseded.offset.max(offset);
            }
            Step::Replace(at) => self.replicas[at] = Replica::default(),
            Step::Elect(at) => {
                self.follow(at, usize::MAX);
                self.replicas.swap(0, at);
                self.pass = None;
            }
        }
        self.replicas[0].follow(&self.log, usize::MAX);
        self.check()?;
        self.now_ms += 1;
        Ok(())
    }

    fn append(&mut self, records: &[(Option<u8>, bool)]) {
        let records = Vec::from_iter(records.iter().map(|&(key, has_value)| {
            let offset = self.history.len() as u64;
            let record = record(key, has_value.then_some(offset));
            self.history
                .push((offset, self.now_ms, record.encode_to_vec().into()));
            record
        }));
        self.log.push(append(self.now_ms, &records));
    }

    /// A pass goes on although another may have replaced it, as on a deposed leader.
    fn compact(&mut self, count: usize, is_lost: bool) -> Result<(), String> {
        let leader = &self.replicas[0];
        let Some(mut pass) = self.pass.take().or_else(|| resume(leader)) else {
            return Ok(());
        };
        for _ in 0..count {
            let Some(offset) = pass.next_offset(leader.start()) else {
                return Ok(());
            };
            let source = leader.source(&self.log, offset)?;
            for (carry, part) in pass.read(&source, self.now_ms).unwrap() {
                let entry = (Command::Carry(carry), Some(part));
                self.log.extend((!is_lost).then(|| entry.clone()));
                self.proposed.push(entry);
            }
        }
        self.pass = Some(pass);
        Ok(())
    }

    fn purge(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        let mut keep_from = replica.keep_from();
        let forgotten = match self.mistake {
            Mistake::PurgedBase => replica.partition.base(),
            Mistake::PurgedPass => replica.partition.pass(),
            _ => None,
        };
        if forgotten.is_some_and(|it| it.first_index == keep_from.index.0) {
            keep_from.index = LogIndex(u64::MAX);
        }
        replica.purge(&self.log, keep_from);
    }

    fn follow(&mut self, at: usize, count: usize) {
        let [leader, follower] = self.replicas.get_disjoint_mut([0, at]).unwrap();
        if follower.applied < leader.purged.index.0 {
            follower.install(leader);
            if self.mistake == Mistake::TrustedSnapshot {
                follower.superseded.index = LogIndex(0);
            }
        }
        follower.follow(&self.log, count);
    }

    /// Reads some records, and checks the table that the reader would have at the end.
    fn read(&mut self, count: usize) -> Result<(), String> {
        let (leader, reader) = (&self.replicas[0], &mut self.reader);
        let (start, base) = (leader.start(), leader.compaction().base.unwrap_or_default());
        let has_missed = base.tombstone_horizon > reader.tombstone_horizon.max(reader.next.into());
        if reader.next < start || has_missed && self.mistake != Mistake::SilentDeletion {
            (reader.table, reader.next) = (Table::new(), start);
        }
        reader.tombstone_horizon = base.tombstone_horizon;
        reader.table.retain(|_, offset| *offset >= start.0);
        let mut records = leader.read(&self.log, reader.next)?;
        let expected = fold(Table::new(), &self.history[start.0 as usize..]);
        ensure(
            fold(reader.table.clone(), &records) == expected,
            "a slow reader has another table",
        )?;
        records.truncate(count);
        reader.table = fold(std::mem::take(&mut reader.table), &records);
        reader.next = records.last().map_or(reader.next, |it| Offset(it.0 + 1));
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        for replica in &self.replicas {
            let (start, end) = (replica.start(), replica.partition.next_offset());
            let records = replica.read(&self.log, start)?;
            let all = &self.history[start.0 as usize..end.0 as usize];
            ensure(
                records.is_sorted_by(|a, b| a.0 < b.0),
                "records are out of order",
            )?;
            ensure(
                records.iter().all(|it| *it == self.history[it.0 as usize]),
                "a record has changed",
            )?;
            ensure(records.last() == all.last(), "the last record is gone")?;
            ensure(
                fold(Table::new(), &records) == fold(Table::new(), all),
                "the table has changed",
            )?;
            if replica.applied == self.log.len() as u64 {
                ensure(
                    replica.partition == self.replicas[0].partition,
                    "the states differ",
                )?;
                ensure(
                    start == replica.partition.log_start(),
                    "a current replica has purged records",
                )?;
            }
        }
        self.check_tombstones()
    }

    fn check_tombstones(&mut self) -> Result<(), String> {
        let Some(base) = self.replicas[0].compaction().base else {
            return Ok(());
        };
        // A late copy of a carry may have finished the pass.
        let since_ms = match self.log.last() {
            Some((Command::Carry(carry), _)) => carry.time_ms,
            _ => self.now_ms,
        };
        self.carried_ms.resize(base.end_offset as usize, since_ms);
        let dropped = self.carried_ms[..base.tombstone_horizon as usize].last();
        ensure(
            dropped.is_none_or(|it| it + TOMBSTONE_MS < self.now_ms),
            "a tombstone is dropped early",
        )
    }
}

fn run(mistake: Mistake) -> Result<(), TestError<Vec<Step>>> {
    let mut config = ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 4096,
        ..ProptestConfig::default()
    };
    if mistake != Mistake::None {
        // Another seed may miss the mistake, or find another symptom first.
        (config.rng_seed, config.max_shrink_iters) = (RngSeed::Fixed(1), 0);
    }
    TestRunner::new(config).run(&vec(step(), 0..150), |steps| {
        let mut world = World {
            mistake,
            ..World::default()
        };
        let taken = steps.into_iter().try_for_each(|step| world.take(step));
        taken.map_err(TestCaseError::fail)
    })
}

#[test]
fn every_replica_serves_the_table_of_the_uncompacted_log() {
    run(Mistake::None).unwrap();
}

#[test]
fn the_same_runs_find_each_planted_mistake() {
    for (mistake, symptom) in [
        (Mistake::PurgedBase, "purged"),
        (Mistake::PurgedPass, "purged"),
        (Mistake::TrustedSnapshot, "purged"),
        (Mistake::SilentDeletion, "a slow reader"),
        (Mistake::EarlyDeletion, "dropped early"),
    ] {
        let Err(TestError::Fail(found, _)) = run(mistake) else {
            panic!("{mistake:?} is not found");
        };
        assert!(found.message().contains(symptom), "{mistake:?}: {found}");
    }
}
