//! The life and the end of the commands of `consume --exec`.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command},
    thread::sleep,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::{asked, assert_shows, fails, letters, notes, ok, with_jobs, words};
use crate::support::{Broker, command, eventually, wait};

/// Prints a line, and `survived` unless all its processes are killed. One is an orphan, and `timeout` leaves the process group.
const HANGS: &str = "((sleep 40; echo survived) &); timeout 50 sh -c 'echo $$; sleep 40; echo survived'; echo survived";
const QUEUE: &str = "consume jobs -g g --mode queue --retry-delay 0";

fn first_line(worker: &mut Child) -> String {
    let mut lines = BufReader::new(worker.stdout.as_mut().expect("it is piped")).lines();
    lines.next().expect("it writes").expect("text")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_command_and_its_descendants_die_with_a_killed_worker() {
    let broker = with_jobs("quick\nhangs\n");
    let line = format!(
        "{QUEUE} --concurrency 2 --exec grep -q quick && exit; {}",
        HANGS.replace("$$", "'$PPID'")
    );
    let mut worker = broker.spawn(&words(&line));
    assert_eq!(first_line(&mut worker), worker.id().to_string());
    eventually("the ack", || {
        asked(&broker, "group describe g")["counts"]["acked"] == 1
    });
    worker.kill().unwrap();
    assert_eq!(wait(worker).stdout, "");
}

#[test]
fn a_hung_command_is_killed_and_fails_its_attempt() {
    for limit in ["--exec-timeout 200ms --ack auto", "--processing-timeout 1s"] {
        let broker = with_jobs("a\n");
        let printed = ok(
            &broker,
            &format!("{QUEUE} --attempts-max 1 {limit} --exec sleep 40; echo survived"),
        );
        assert_eq!(printed, "");
        assert_shows(&letters(&broker, 1), "1 nacked a kill after --exec-timeout");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_command_is_killed_when_its_record_is_lost() {
    let broker = with_jobs("a\n");
    let mut worker = broker.spawn(&words(&format!("{QUEUE} --exec {HANGS}")));
    first_line(&mut worker);
    ok(&broker, "group reset g --to latest --force");
    let ended = wait(worker);
    assert_eq!((ended.code, ended.stdout.as_str()), (0, ""));
}

#[test]
fn a_supervisor_that_signals_all_processes_costs_no_attempt() {
    let broker = with_jobs("a\n");
    for ack in ["after-command", "auto"] {
        let line = format!("{QUEUE} --attempts-max 1 --ack {ack} --exec echo $$; exec sleep 40");
        let mut worker = broker.spawn(&words(&line));
        let command = Pid::from_raw(first_line(&mut worker).parse().unwrap()).unwrap();
        kill_process(Pid::from_child(&worker), Signal::TERM).unwrap();
        kill_process_group(command, Signal::TERM).unwrap();
        assert_eq!(wait(worker).code, 0);
    }
    let record = asked(&broker, "consume -g g");
    assert_eq!(record["attempt"], 1);
    assert_eq!(record["last_cause"], "released");
}

#[test]
fn a_record_that_causes_status_126_or_127_becomes_a_dead_letter() {
    let broker = with_jobs("no-such-tool-here\n/dev/null\necho done\n");
    assert_eq!(
        ok(
            &broker,
            &format!("{QUEUE} --attempts-max 2 --ack auto --exec sh")
        ),
        "done\n"
    );
    let letters = letters(&broker, 2);
    assert_shows(&letters, "jobs/0:0 - 2 nacked exit status: 127");
    assert_shows(&letters, "jobs/0:1 - 2 nacked exit status: 126");
}

#[test]
fn a_command_that_never_starts_stops_the_worker() {
    let broker = with_jobs(&"a\n".repeat(12));
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("from windows");
    // Another thread's child could inherit the file if this process had it open for writing.
    let write = r#"printf '#!/bin/sh\r\n' >"$0"; chmod +x "$0""#;
    assert!(
        Command::new("sh")
            .args(["-c", write])
            .arg(&script)
            .status()
            .unwrap()
            .success()
    );
    for (command, delayed) in [
        (&*format!("{script:?}"), 0),
        ("echo 'no end", 0),
        ("cat | no-such-tool-here", 0),
        ("sh -c no-such-tool-here", 9),
    ] {
        let line = format!("consume jobs -g g --mode queue --retry-delay 5m --exec {command}");
        assert_shows(&fails(&broker, &line, 1), "check --exec");
        assert_eq!(
            asked(&broker, "group describe g")["partitions"][0]["delayed_records"],
            delayed
        );
    }
}

#[test]
fn one_bad_record_of_a_batch_makes_one_dead_letter() {
    for (option, reason) in [
        ("--attempts-max 1", "nacked"),
        ("--reject-status 65", "rejected"),
    ] {
        let broker = with_jobs("a\nbad\nc\n");
        let line = format!("{QUEUE} --batch 3 {option} --exec ! grep bad || exit 65");
        assert_shows(&notes(&broker, &line), "come again one by one");
        let letters = letters(&broker, 1);
        assert_shows(&letters, "jobs/0:1");
        assert_shows(&letters, &format!("{reason} exit status: 65"));
        assert_eq!(asked(&broker, "group describe g")["counts"]["acked"], 2);
    }
}

#[test]
fn a_command_learns_why_its_record_comes_again() {
    let broker = with_jobs("a\n");
    let command =
        "echo ${RECORD_LAST_CAUSE-none} ${RECORD_EPOCH-none}; [ $RECORD_ATTEMPT = 2 ] || exit 2";
    assert_eq!(
        ok(&broker, &format!("{QUEUE} --exec {command}")),
        "none none\nnacked none\n"
    );
    assert_shows(
        &ok(&broker, "group describe g"),
        "redelivered after: nacked 1, lease_expired 0",
    );
    let line = ok(
        &broker,
        "consume jobs -g log -o json --exec [ $RECORD_EPOCH -gt 0 ] && cat",
    );
    assert_shows(&line, r#""attempt":1,"last_cause":null"#);
    broker.produce(&words("jobs -i json"), &line);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn only_a_worker_that_follows_outlasts_an_outage() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::on(directory.path());
    ok(&broker, "topic create jobs");
    broker.produce(&["jobs"], "a\n");
    // The first consumer group takes long to create on a busy machine.
    ok(&broker, "consume jobs -g first");
    let mut following = broker.spawn(&words("consume jobs -g f -f -n 2 --timeout 4s --exec cat"));
    let mut other = broker.spawn(&words(&format!("{QUEUE} --timeout 4s --exec {HANGS}")));
    first_line(&mut following);
    first_line(&mut other);
    eventually("the commit", || {
        asked(&broker, "group describe f")["partitions"][0]["position"]["offset"] == 1
    });
    let port = broker.address.rsplit(':').next().unwrap().to_owned();
    let address = broker.address.clone();
    broker.kill();
    let mut late = command(&address, &words("consume jobs -g late -f -n 1 --exec cat"))
        .spawn()
        .unwrap();
    let mut note = String::new();
    BufReader::new(late.stderr.as_mut().unwrap())
        .read_line(&mut note)
        .unwrap();
    assert_shows(&note, "waiting for a broker");
    // No call reveals that the timeout has passed for both.
    sleep(Duration::from_secs(4));
    assert_eq!(wait(other).code, 3);
    let broker = Broker::start(&[
        "--port",
        &port,
        "--data-dir",
        directory.path().to_str().unwrap(),
    ]);
    broker.produce(&["jobs"], "b\n");
    let ended = wait(following);
    assert_eq!((ended.code, ended.stdout.as_str()), (0, "b\n"), "{ended:?}");
    assert_eq!(wait(late).stdout, "a\n");
}
