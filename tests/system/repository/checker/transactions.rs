//! Each rule about transactions finds its anomaly, and no other rule does.

use support::workloads::transactions::checker::{
    History, Outcome, Pipe, Progress, Record, Rule, Transaction, check,
};

/// Two concurrent transactions that have committed three records each. The logs "a" and "b" name transaction and item: "01" is the
/// second record of the first transaction.
fn history(a: &str, b: &str) -> History {
    let log = |topic, text: &str| {
        let record = |(offset, word): (i64, &str)| Record {
            log: (topic, 0),
            offset,
            transaction: word[..1].parse().expect("a digit"),
            item: word[1..].parse().expect("a digit"),
            payload: 0,
        };
        (
            (topic, 0),
            (0..).zip(text.split_whitespace()).map(record).collect(),
        )
    };
    let transaction = Transaction {
        began_at: 0,
        record_count: 3,
        is_ordered: false,
        outcome: committed([None; 3]),
    };
    History {
        transactions: vec![transaction; 2],
        logs: [log("a", a), log("b", b)].into(),
        ..History::default()
    }
}

fn whole() -> History {
    history("00 01 10", "02 11 12")
}

fn committed(offsets: [Option<i64>; 3]) -> Outcome {
    Outcome::Committed {
        at: 5,
        offsets: offsets.to_vec(),
    }
}

fn broken(mut history: History, change: impl FnOnce(&mut History)) -> Vec<Rule> {
    change(&mut history);
    check(&history).into_iter().map(|(rule, _)| rule).collect()
}

fn last_of_b(history: &mut History) -> &mut Record {
    history
        .logs
        .get_mut(&("b", 0))
        .expect("the log")
        .last_mut()
        .expect("a record")
}

#[test]
fn a_transaction_is_in_the_logs_once_and_whole_or_not_at_all() {
    use Outcome::{Refused, Unknown};
    let told = || committed([Some(0), Some(1), Some(0)]);
    for (a, b, outcome, rule) in [
        ("00 01 10", "02 11 12", told(), None),
        ("00 01 10", "02 11 12", Unknown, None),
        ("10", "11 12", Unknown, None),
        ("10", "11 12", Refused, None),
        ("00 10", "11 12", Refused, Some(Rule::AbortedRead)),
        ("10", "11 12", told(), Some(Rule::Lost)),
        ("00 01 10", "11 12", told(), Some(Rule::Torn)),
        ("00 01 10", "11 12", Unknown, Some(Rule::Torn)),
        ("00 01 10", "02 11 12 02", Unknown, Some(Rule::Doubled)),
        ("00 10 01", "02 11 12", Unknown, Some(Rule::Scattered)),
        ("01 00 10", "02 11 12", Unknown, Some(Rule::Scattered)),
        ("00 01 10", "11 12 02", told(), Some(Rule::Misplaced)),
    ] {
        let found = broken(history(a, b), |it| it.transactions[0].outcome = outcome);
        assert_eq!(found, Vec::from_iter(rule), "{a} and {b}");
    }
}

#[test]
fn a_record_that_was_read_stays_and_no_offset_is_skipped() {
    let read = *last_of_b(&mut whole());
    assert_eq!(broken(whole(), |it| it.reads.push(read)), []);
    for gone in [
        Record { offset: 3, ..read },
        Record {
            transaction: 0,
            ..read
        },
    ] {
        assert_eq!(
            broken(whole(), |it| it.reads.push(gone)),
            [Rule::AbortedRead]
        );
    }
    let skipping = |it: &mut History| last_of_b(it).offset += 1;
    assert_eq!(
        broken(history("00 01 10 11", "02 12"), skipping),
        [Rule::Hole]
    );
}

#[test]
fn only_ordered_transactions_need_one_order_which_fits_their_times() {
    let order = |history: &mut History| {
        history
            .transactions
            .iter_mut()
            .for_each(|it| it.is_ordered = true);
    };
    let crossed = history("00 01 10", "11 12 02");
    assert_eq!(check(&crossed), []);
    assert_eq!(broken(crossed, order), [Rule::Cycle]);
    assert_eq!(broken(whole(), order), []);
    let mut late = whole();
    late.transactions[0].began_at = 6;
    late.transactions[0].outcome = Outcome::Unknown;
    assert_eq!(broken(late, order), [Rule::Cycle]);
}

#[test]
fn each_input_has_one_output_which_is_visible_first() {
    let pipe = |it: &mut History| {
        it.pipes.push(Pipe {
            group: "workers",
            input: "a",
            output: "b",
        });
    };
    assert_eq!(broken(whole(), pipe), []);
    assert_eq!(
        broken(history("00 01 10 11", "02 12"), pipe),
        [Rule::NotOnce]
    );
    assert_eq!(
        broken(history("00 10", "01 02 11 12"), pipe),
        [Rule::NotOnce]
    );
    let with = |outputs| {
        broken(whole(), |it| {
            it.progress.push(Progress {
                committed: 2,
                outputs,
            });
        })
    };
    assert_eq!(
        [with(1), with(2), with(3)],
        [vec![Rule::InputFirst], vec![], vec![]]
    );
}

#[test]
fn the_sum_stays_and_each_stage_ends_by_its_real_home() {
    assert_eq!(
        broken(whole(), |it| it.stale_drops.push("0-1-1".to_owned())),
        [Rule::StaleDrop]
    );
    assert_eq!(
        broken(whole(), |it| it.sums = vec![0, -1]),
        [Rule::WrongSum]
    );
    assert_eq!(broken(whole(), |it| it.left_over = 1), [Rule::LeftOver]);
}
