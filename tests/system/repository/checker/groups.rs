//! Each rule for consumer groups fails on a planted history, and on none that the contract allows.

use std::collections::BTreeSet;

use support::workloads::groups::checker::{
    Answer, Entry, Event, Log, Mode, Report, Rule, Ticket, check,
};

/// Judges steps such as `a gets 1 0`: member, verb, grant, offset. There is one partition, and one key unless a step ends
/// with another. The consumer group must be done with `records` records.
fn judge(mode: Mode, records: i64, script: &str) -> Report {
    let mut entries = Vec::new();
    for step in script.split(',') {
        let words: Vec<_> = step.split_whitespace().collect();
        let member = words[0].as_bytes()[0].into();
        entries.extend(events(mode, &words[1..]).into_iter().map(|event| Entry {
            time_ms: 0,
            mode,
            member,
            event,
        }));
    }
    let log: Log = (0..records)
        .map(|offset| ((0, offset), "right".to_owned()))
        .collect();
    check(&[mode], &entries, &log)
}

fn events(mode: Mode, words: &[&str]) -> Vec<Event> {
    let number = |at: usize| {
        words
            .get(at)
            .map_or(0, |word| word.parse::<u8>().expect("a number"))
    };
    let ticket = Ticket {
        partition: 0,
        grant: number(1).into(),
        offset: number(2).into(),
    };
    let key = *words.get(3).unwrap_or(&"key");
    let gets = |value: &str| Event::Delivered {
        ticket,
        key: key.to_owned(),
        value: value.to_owned(),
    };
    let (sends, answered) = (Event::Sent(ticket), |answer| {
        Event::Answered(ticket, answer)
    });
    let ends = |is_final| Event::Disconnected {
        error: String::new(),
        is_final,
    };
    match words[0] {
        "owns" if mode == Mode::Log => vec![Event::Assigned(vec![ticket])],
        "owns" => vec![],
        "disowned" => vec![Event::Assigned(vec![])],
        "gets" => vec![gets("right")],
        "misreads" => vec![gets("wrong")],
        "sends" => vec![sends],
        "confirmed" => vec![answered(Answer::Taken)],
        "settles" => vec![sends, answered(Answer::Taken)],
        "repeats" => vec![sends, answered(Answer::NoEffect)],
        "refused" => vec![sends, answered(Answer::Refused)],
        "does" => vec![gets("right"), sends, answered(Answer::Taken)],
        "resumes" => vec![ends(false), Event::Joined { resumed: true }],
        "fails" => vec![ends(true)],
        "struck" => vec![Event::Struck],
        "recovered" => vec![Event::Recovered],
        other => panic!("{other} is no verb"),
    }
}

/// Asserts that a history, in which `a` first owns the partition in epoch 1, breaks exactly these rules.
#[track_caller]
fn breaks(modes: &[Mode], records: i64, script: &str, rules: &[Rule]) {
    for mode in modes {
        let report = judge(*mode, records, &format!("a owns 1 0, {script}"));
        let broken: BTreeSet<_> = report.violations.iter().map(|(rule, _)| rule).collect();
        assert_eq!(
            broken,
            rules.iter().collect(),
            "{mode:?}: {script}: {report:#?}"
        );
    }
}

const ALL: &[Mode] = &Mode::ALL;
const LOG: &[Mode] = &[Mode::Log];
const QUEUES: &[Mode] = &[Mode::Queue, Mode::QueueByKey];

#[test]
fn a_record_that_nobody_has_finished_is_lost() {
    breaks(ALL, 1, "a does 1 0", &[]);
    breaks(ALL, 1, "a gets 1 0, a sends 1 0, a struck", &[]);
    breaks(LOG, 2, "a gets 1 0, a does 1 1", &[]);
    breaks(
        LOG,
        1,
        "a gets 1 0, a sends 1 0, a resumes, a refused 1 0",
        &[],
    );
    breaks(ALL, 2, "a does 1 0", &[Rule::Lost]);
    breaks(ALL, 1, "a gets 1 0, a struck", &[Rule::Lost]);
    breaks(QUEUES, 1, "a gets 1 0, a refused 1 0", &[Rule::Lost]);
    breaks(QUEUES, 2, "a gets 1 0, a does 1 1 other", &[Rule::Lost]);
}

#[test]
fn a_record_with_another_value_is_altered() {
    breaks(ALL, 1, "a misreads 1 0, a settles 1 0", &[Rule::Altered]);
}

#[test]
fn no_fault_excuses_a_delivery_after_a_confirm() {
    for script in [
        "a struck, a does 1 0, b owns 2 0, b does 2 0",
        "a gets 1 0, a sends 1 0, a struck, b owns 2 0, b does 2 0, a confirmed 1 0",
        "a does 1 0, a resumes, a owns 1 0, a gets 1 0",
    ] {
        breaks(ALL, 1, script, &[Rule::Redelivered]);
    }
}

#[test]
fn a_record_in_flight_at_a_struck_member_may_be_processed_twice() {
    for script in [
        "a owns 1 0, a gets 1 0, a struck, b owns 2 0, b does 2 0",
        "a owns 1 0, a gets 1 0, a sends 1 0, a struck, b owns 2 0, b does 2 0",
        // A frozen member finds the record in its socket.
        "a owns 1 0, a struck, b owns 2 0, b does 2 0, a gets 1 0, a refused 1 0, a recovered",
    ] {
        for mode in Mode::ALL {
            let report = judge(mode, 1, script);
            assert_eq!(
                (report.violations, report.processed, report.duplicates),
                (vec![], 2, 1),
                "{script}"
            );
        }
    }
}

#[test]
fn any_other_record_that_is_processed_twice_is_a_duplicate() {
    for before in [
        "a gets 1 0",
        "a gets 1 0, a resumes",
        "a gets 1 0, b struck",
        "a gets 1 0, a refused 1 0, a struck",
        "a struck, a recovered, a gets 1 0",
    ] {
        breaks(
            ALL,
            1,
            &format!("{before}, b owns 2 0, b does 2 0"),
            &[Rule::Duplicate],
        );
    }
}

#[test]
fn only_a_log_repeats_records_on_a_resumed_stream() {
    let script = "a gets 1 0, a resumes, a owns 1 0, a does 1 0";
    breaks(LOG, 1, script, &[]);
    breaks(QUEUES, 1, script, &[Rule::Duplicate]);
    let script = "a gets 1 0, a resumes, a owns 1 0, a settles 1 0, a gets 1 0";
    breaks(LOG, 1, script, &[]);
    breaks(QUEUES, 1, script, &[Rule::Redelivered]);
    breaks(
        QUEUES,
        1,
        "a gets 1 0, a sends 1 0, a resumes, a repeats 1 0",
        &[],
    );
}

#[test]
fn a_stale_ack_or_commit_must_not_be_taken() {
    breaks(
        LOG,
        1,
        "a gets 1 0, a sends 1 0, b owns 2 1, a confirmed 1 0",
        &[],
    );
    breaks(
        QUEUES,
        2,
        "a gets 1 0, b does 2 1 other, a settles 1 0",
        &[],
    );
    breaks(
        LOG,
        1,
        "a gets 1 0, a struck, b owns 2 0, a settles 1 0",
        &[Rule::StaleTaken],
    );
    let script = "a gets 1 0, a struck, b gets 2 0, a settles 1 0";
    breaks(QUEUES, 1, script, &[Rule::StaleTaken, Rule::Redelivered]);
}

#[test]
fn an_offset_that_no_owner_has_committed_is_stray() {
    breaks(LOG, 0, "a gets 1 0, b owns 2 1", &[Rule::StrayOffset]);
    breaks(
        LOG,
        0,
        "a gets 1 0, b owns 2 0, a refused 1 0, c owns 3 1",
        &[Rule::StrayOffset],
    );
}

#[test]
fn an_epoch_or_a_lease_has_one_owner() {
    breaks(LOG, 0, "a disowned, b owns 1 0", &[Rule::TwoOwners]);
    breaks(QUEUES, 2, "a does 1 0, b does 1 1", &[Rule::TwoOwners]);
}

#[test]
fn records_come_only_within_an_assignment() {
    for script in [
        "a does 2 0",
        "a disowned, a does 1 0",
        "a resumes, a does 1 0",
    ] {
        breaks(LOG, 1, script, &[Rule::Unowned]);
    }
}

#[test]
fn a_partition_neither_skips_nor_goes_back() {
    breaks(LOG, 2, "a gets 1 0, a owns 1 0, a does 1 1", &[]);
    for script in [
        "a gets 1 1",
        "a gets 1 0, a gets 1 2",
        "a gets 1 0, a gets 1 0",
    ] {
        breaks(LOG, 0, script, &[Rule::PartitionOrder]);
    }
}

#[test]
fn a_key_has_its_records_in_order_and_one_at_a_time() {
    breaks(
        QUEUES,
        2,
        "a gets 1 0, a sends 1 0, b does 2 1, a confirmed 1 0",
        &[],
    );
    for script in [
        "a does 1 1, b does 2 0",
        "a gets 1 0, b does 2 1, a settles 1 0",
        "a gets 1 0, a gets 1 1, a settles 1 0, a settles 1 1",
        "a gets 1 0, a sends 1 0, a struck, b does 2 1, b does 3 0",
    ] {
        breaks(&[Mode::QueueByKey], 2, script, &[Rule::KeyOrder]);
        breaks(&[Mode::Queue], 2, script, &[]);
    }
}

#[test]
fn no_member_is_told_to_stop() {
    breaks(ALL, 0, "a fails", &[Rule::FinalError]);
}
