//! `consume --group`.

use std::{io::Read as _, process::Child};

use rustix::process::{Pid, Signal, kill_process};

use super::{asked, assert_shows, fails, notes, ok, with_jobs, words};
use crate::support::{eventually, run, wait};

/// Waits for the first byte of the output.
fn started(child: &mut Child) {
    let stdout = child.stdout.as_mut().expect("it is piped");
    stdout.read_exact(&mut [0]).expect("it writes");
}

#[test]
fn in_each_mode_a_member_goes_on_after_the_records_that_were_printed() {
    let broker = with_jobs("k:a\nk:b\nk:c\nk:d\n");
    for mode in ["log", "queue", "queue-by-key"] {
        let consume = format!("consume jobs --group {mode} --mode {mode} --from 1");
        assert_eq!(ok(&broker, &format!("{consume} --max 1")), "b\n");
        assert_eq!(ok(&broker, &format!("consume --group {mode}")), "c\nd\n");
        assert_eq!(ok(&broker, &consume), "");
        let group = &asked(&broker, &format!("group describe {mode}"))["group"];
        assert_eq!(group["mode"], mode.replace('-', "_"));
    }
    fails(&broker, "consume jobs --group log --mode queue", 1);
    fails(&broker, "consume --group nobody", 4);
    fails(&broker, "consume nothing --group new", 4);
    let error = fails(&broker, "consume jobs -g new --lease 1m", 2);
    assert_shows(&error, "need --mode queue or --mode queue-by-key");
    let create = "consume jobs -g new --mode QUEUE_BY_KEY --from latest --lease 1m";
    assert_eq!(notes(&broker, create), "");
    assert_shows(&notes(&broker, create), "--from is ignored");
    assert_eq!(
        notes(&broker, "consume -g new --lease 1m --attempts-max 2"),
        "note: changed for all members of new: --attempts-max from 5 to 2\n"
    );
}

#[test]
fn a_command_that_cannot_start_stops_the_member_and_costs_no_attempt() {
    let broker = with_jobs("a\nb\n");
    let consume = "consume jobs -g g --mode queue --attempts-max 1";
    for (options, cause) in [
        ("--exec ./typo.sh", "not found"),
        ("--ack auto --exec /dev/null", "not executable"),
    ] {
        assert_shows(&fails(&broker, &format!("{consume} {options}"), 1), cause);
    }
    let attempts = ok(&broker, "consume -g g --exec echo $RECORD_ATTEMPT");
    assert_eq!(attempts, "1\n1\n");
}

#[test]
fn a_record_that_was_not_written_out_is_not_done() {
    // More than a pipe holds.
    let broker = with_jobs(&format!("{}\n", "x".repeat(200_000)));
    for mode in ["log", "queue"] {
        let consume = format!("consume jobs --group {mode} --mode {mode}");
        let mut member = broker.spawn(&words(&consume));
        started(&mut member);
        drop(member.stdout.take());
        assert!(member.wait().unwrap().success());
        let again = format!("{consume} --exec echo $RECORD_OFFSET $RECORD_ATTEMPT");
        assert_eq!(ok(&broker, &again), "0 1\n");
    }
}

#[test]
fn a_command_gets_its_records_and_their_place() {
    let broker = with_jobs("k:a\nb\nc\n");
    let command = "echo $RECORD_TOPIC $RECORD_PARTITION $RECORD_OFFSET $RECORD_COUNT ${RECORD_KEY-none} $(cat)";
    let printed = ok(
        &broker,
        &format!("consume jobs -g g --batch 2 --exec {command}"),
    );
    assert_eq!(printed, "jobs 0 0 2 k a b\njobs 0 2 1 none c\n");
}

#[test]
fn a_failed_command_stops_a_log_unless_the_ack_is_automatic() {
    let broker = with_jobs("a\nb\nc\n");
    let error = fails(&broker, "consume jobs -g g --exec grep -v b", 1);
    assert_eq!(
        error,
        "error: offset 1 in partition 0 of jobs was not processed: exit status: 1; the mode log stops at a failed record, only queues retry it"
    );
    let automatic = "consume jobs -g g --ack auto --exec cat; false";
    assert_eq!(ok(&broker, automatic), "b\nc\n");
    assert_eq!(ok(&broker, automatic), "");
}

#[test]
fn a_signal_returns_prefetched_records_and_waits_for_the_running_commands() {
    let broker = with_jobs("a\nb\nc\n");
    let gate = tempfile::NamedTempFile::new().unwrap();
    let command = format!("echo; while [ -e {:?} ]; do sleep 0.05; done", gate.path());
    let line =
        format!("consume jobs -f -g g --mode queue --concurrency 2 --prefetch 5 --exec {command}");
    let mut member = broker.spawn(&words(&line));
    started(&mut member);
    started(&mut member);
    kill_process(Pid::from_child(&member), Signal::TERM).unwrap();
    assert_eq!(
        ok(
            &broker,
            "consume -g g -n 1 --exec echo $(cat)$RECORD_ATTEMPT"
        ),
        "c1\n"
    );
    drop(gate);
    assert_eq!(wait(member).code, 0);
    let described = asked(&broker, "group describe g");
    assert_eq!(described["counts"]["acked"], 3);
    assert_eq!(described["group"]["member_count"], 0);
}

#[test]
fn a_second_signal_kills_the_command_and_acks_nothing() {
    let broker = with_jobs("a\n");
    let line = "consume jobs -g g --mode queue --exec echo; sleep 60; echo survived";
    let mut member = broker.spawn(&words(line));
    started(&mut member);
    eventually("the member ends", || {
        kill_process(Pid::from_child(&member), Signal::INT).unwrap();
        member.try_wait().unwrap().is_some()
    });
    let ended = wait(member);
    assert_eq!((ended.code, ended.stdout.as_str()), (130, ""));
    assert_eq!(asked(&broker, "group describe g")["counts"]["acked"], 0);
    assert_eq!(
        ok(&broker, "consume -g g --exec echo $RECORD_ATTEMPT"),
        "1\n"
    );
}

#[test]
fn options_without_effect_are_refused() {
    for line in [
        "consume",
        "consume jobs --mode queue",
        "consume jobs --lease 1s",
        "consume jobs --exec cat",
        "consume jobs -p 0 --exec cat",
        "consume jobs -g g -p 0",
        "consume jobs -g g --batch 2",
        "consume jobs -g g --exec-timeout 1s",
        "consume jobs -g g --exec-timeout 0 --exec cat",
        "consume jobs -g g --reject-status 0 --exec cat",
        "consume jobs -g g --ack after-command",
        "produce jobs --delay 1s --deliver-at 0",
        "group reset g",
        "group reset g --to earliest --ago 1h",
    ] {
        assert_eq!(run("127.0.0.1:1", &words(line), b"").code, 2, "{line}");
    }
}

#[test]
fn a_member_ends_when_its_own_topics_are_drained() {
    let broker = with_jobs("a\n");
    ok(&broker, "topic create more");
    broker.produce(&["more"], "x\ny\n");
    for mode in ["log", "queue"] {
        assert_eq!(
            ok(
                &broker,
                &format!("consume --topic-prefix mo -g {mode} --mode {mode} -n 1")
            ),
            "x\n"
        );
        let line =
            format!("consume jobs -g {mode} --from 0 --instance-id one --session-timeout 1h");
        let ended = broker.kelda(&words(&line));
        assert_eq!((ended.code, ended.stdout.as_str()), (0, "a\n"));
        assert!(!ended.stderr.contains("ignored"), "{ended:?}");
    }
    let described = ok(&broker, "group describe log");
    assert_shows(&described, "topics: jobs,mo*");
    assert_shows(&described, " 0 jobs TOPIC");
}
