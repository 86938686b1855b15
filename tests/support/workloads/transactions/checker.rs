//! Judges what clients saw of transactions, against the logs that were read after all faults had ended.
//!
//! Every record of these logs must come from a recorded transaction, and nothing may be deleted from them.

use std::collections::{BTreeMap, VecDeque};

/// A topic and a partition.
pub type Log = (&'static str, i32);

/// A record that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub log: Log,
    pub offset: i64,
    /// Index in [`History::transactions`].
    pub transaction: usize,
    /// Its number among the records of its transaction.
    pub item: usize,
    pub payload: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// With the time of the response, and the offset that it gave each record.
    Committed {
        at: u64,
        offsets: Vec<Option<i64>>,
    },
    /// The broker has said that nothing happened.
    Refused,
    Unknown,
}

/// A call, with all its repeats under one idempotency key.
#[derive(Clone, Debug)]
pub struct Transaction {
    pub began_at: u64,
    pub record_count: usize,
    pub is_ordered: bool,
    pub outcome: Outcome,
}

/// Workers that write one output with the payload of each input.
#[derive(Clone, Copy, Debug)]
pub struct Pipe {
    pub group: &'static str,
    pub input: &'static str,
    pub output: &'static str,
}

/// A committed offset, and the number of outputs that were visible afterwards.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub committed: i64,
    pub outputs: i64,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    pub transactions: Vec<Transaction>,
    /// What readers got while the faults lasted.
    pub reads: Vec<Record>,
    pub logs: BTreeMap<Log, Vec<Record>>,
    pub pipes: Vec<Pipe>,
    pub progress: Vec<Progress>,
    /// Sums of all accounts, each of balances that a transaction has confirmed together. All accounts begin at 0.
    pub sums: Vec<i64>,
    /// The transactions whose stages a replaced home would have had dropped.
    pub stale_drops: Vec<String>,
    /// Stages and transactions that did not end in a healthy cluster.
    pub left_over: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A reader got a record of a refused transaction, or one that is not in the log in the end.
    AbortedRead,
    /// An offset has no record.
    Hole,
    /// No record of a committed transaction is there.
    Lost,
    /// Some records of a transaction are there, and others are not.
    Torn,
    /// A record is there twice.
    Doubled,
    /// The records of a transaction in one partition are not consecutive, or not in their order.
    Scattered,
    /// A record is not where the response said.
    Misplaced,
    /// No order of the ordered transactions fits both the logs and the times of the calls.
    Cycle,
    /// An input has no output or several, or an output has no input.
    NotOnce,
    /// An offset was committed before its outputs were visible.
    InputFirst,
    /// Transfers have changed the sum of the accounts.
    WrongSum,
    /// See [`History::stale_drops`].
    StaleDrop,
    /// See [`History::left_over`].
    LeftOver,
}

/// A broken rule, and the evidence.
pub type Violation = (Rule, String);

pub fn check(history: &History) -> Vec<Violation> {
    let mut found = Vec::new();
    check_reads(history, &mut found);
    let mut stored = vec![Vec::new(); history.transactions.len()];
    for record in history.logs.values().flatten() {
        stored[record.transaction].push(*record);
    }
    for (number, (transaction, records)) in history.transactions.iter().zip(stored).enumerate() {
        if let Some(rule) = broken_by(transaction, &records) {
            found.push((rule, format!("{number}, {transaction:?}, has {records:?}")));
        }
    }
    check_order(history, &mut found);
    for pipe in &history.pipes {
        check_pipe(history, pipe, &mut found);
    }
    let early = history
        .progress
        .iter()
        .filter(|it| it.committed > it.outputs);
    found.extend(early.map(|it| (Rule::InputFirst, format!("{it:?}"))));
    let wrong = history.sums.iter().filter(|sum| **sum != 0);
    found.extend(wrong.map(|sum| (Rule::WrongSum, format!("the sum is {sum}"))));
    found.extend(
        history
            .stale_drops
            .iter()
            .map(|id| (Rule::StaleDrop, id.clone())),
    );
    if history.left_over > 0 {
        found.push((Rule::LeftOver, format!("{} did not end", history.left_over)));
    }
    found.sort_by_key(|(rule, _)| *rule);
    found
}

fn check_reads(history: &History, found: &mut Vec<Violation>) {
    for (log, records) in &history.logs {
        if let Some((offset, _)) = (0..).zip(records).find(|(offset, it)| it.offset != *offset) {
            found.push((Rule::Hole, format!("{log:?} lacks offset {offset}")));
        }
    }
    for read in &history.reads {
        let log = history.logs.get(&read.log);
        let stored = log.and_then(|it| it.get(usize::try_from(read.offset).ok()?));
        if stored != Some(read) {
            found.push((Rule::AbortedRead, format!("{read:?} became {stored:?}")));
        }
    }
}

/// The records are in the order of their logs and offsets.
fn broken_by(transaction: &Transaction, records: &[Record]) -> Option<Rule> {
    let mut copies = vec![0; transaction.record_count];
    for record in records {
        copies[record.item] += 1;
    }
    let is_scattered = records.windows(2).any(|pair| {
        let (first, next) = (pair[0], pair[1]);
        first.log == next.log && (next.offset != first.offset + 1 || next.item < first.item)
    });
    match &transaction.outcome {
        Outcome::Refused | Outcome::Unknown if records.is_empty() => None,
        Outcome::Refused => Some(Rule::AbortedRead),
        _ if records.is_empty() => (transaction.record_count > 0).then_some(Rule::Lost),
        _ if copies.contains(&0) => Some(Rule::Torn),
        _ if records.len() > copies.len() => Some(Rule::Doubled),
        _ if is_scattered => Some(Rule::Scattered),
        Outcome::Committed { offsets, .. } => {
            let is_elsewhere = |it: &Record| offsets[it.item].is_some_and(|at| at != it.offset);
            records.iter().any(is_elsewhere).then_some(Rule::Misplaced)
        }
        Outcome::Unknown => None,
    }
}

/// Takes away, one by one, a transaction that is first in all its logs, and that began before any of the rest had ended.
fn check_order(history: &History, found: &mut Vec<Violation>) {
    let all = &history.transactions;
    let ordered = |records: &Vec<Record>| {
        let mut numbers = Vec::from_iter(records.iter().map(|it| it.transaction));
        numbers.retain(|number| all[*number].is_ordered);
        numbers.dedup();
        VecDeque::from(numbers)
    };
    let ended_at = |number: &usize| match all[*number].outcome {
        Outcome::Committed { at, .. } => at,
        Outcome::Refused | Outcome::Unknown => u64::MAX,
    };
    let mut logs = Vec::from_iter(history.logs.values().map(ordered));
    while let Some(first_end) = logs.iter().flatten().map(ended_at).min() {
        let heads = Vec::from_iter(logs.iter().filter_map(VecDeque::front).copied());
        let may_be_next = |number: &&usize| {
            let is_behind = |log: &VecDeque<usize>| log.iter().skip(1).any(|it| it == *number);
            all[**number].began_at <= first_end && !logs.iter().any(is_behind)
        };
        let Some(next) = heads.iter().find(may_be_next) else {
            found.push((Rule::Cycle, format!("none of {heads:?} can be next")));
            return;
        };
        for log in logs.iter_mut().filter(|log| log.front() == Some(next)) {
            log.pop_front();
        }
    }
}

fn check_pipe(history: &History, pipe: &Pipe, found: &mut Vec<Violation>) {
    let mut counts = BTreeMap::<i64, [usize; 2]>::new();
    for record in history.logs.values().flatten() {
        if let Some(side) = [pipe.input, pipe.output]
            .iter()
            .position(|it| *it == record.log.0)
        {
            counts.entry(record.payload).or_default()[side] += 1;
        }
    }
    for (payload, [inputs, outputs]) in counts {
        if inputs != outputs {
            let evidence = format!("{pipe:?}: {payload} has {inputs} inputs and {outputs} outputs");
            found.push((Rule::NotOnce, evidence));
        }
    }
}
