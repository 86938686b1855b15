//! Commands whose input or output stands still, or has gone away.

use std::{
    io::{BufRead, BufReader, Write},
    process::Child,
    time::{Duration, Instant},
};

use rustix::{
    io::ioctl_fionread,
    process::{Pid, Signal, kill_process},
};

use crate::support::{Broker, eventually};

/// Bytes that a pipe holds.
const PIPE_BYTES: u64 = 64 << 10;

/// How long a command may take to end after Ctrl-C, whatever it waits for: people press it again after less.
const INTERRUPT_MAX: Duration = Duration::from_secs(10);

/// Interrupts a command, and returns its exit code.
fn interrupt(child: Child) -> Option<i32> {
    kill_process(Pid::from_child(&child), Signal::INT).expect("it runs");
    let since = Instant::now();
    let code = end(child);
    assert!(since.elapsed() < INTERRUPT_MAX, "{:?}", since.elapsed());
    code
}

/// Waits until a command has ended, and returns its exit code.
fn end(mut child: Child) -> Option<i32> {
    let mut status = None;
    eventually("the command ends", || {
        status = child.try_wait().expect("it is a child");
        status.is_some()
    });
    status.expect("it has ended").code()
}

#[test]
fn an_interrupt_ends_consume_although_nobody_reads_what_it_writes() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "lines"]);
    broker.produce(&["lines"], &"some text\n".repeat(300_000));
    for arguments in [&["consume", "lines"][..], &["consume", "lines", "--follow"]] {
        let reader = broker.spawn(arguments);
        let pipe = reader.stdout.as_ref().expect("it is piped");
        // It may not use all of its room. There is far more to come.
        eventually("the pipe is full", || {
            ioctl_fionread(pipe).expect("it is a pipe") > PIPE_BYTES / 2
        });
        assert_eq!(interrupt(reader), Some(130), "{arguments:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the poll of Linux")]
fn a_command_that_goes_on_ends_with_its_reader_although_nothing_happens() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "lines"]);
    broker.produce(&["lines"], "one\n");
    let commands = [&["consume", "lines", "--follow"][..], &["cluster", "watch"]];
    let started = commands.map(|arguments| {
        let mut reader = broker.spawn(arguments);
        let mut stdout = BufReader::new(reader.stdout.take().expect("it is piped"));
        stdout.read_line(&mut String::new()).expect("a line");
        (reader, stdout)
    });
    // From now on there is nothing to write.
    kill_process(broker.pid(), Signal::STOP).expect("the broker runs");
    for (reader, stdout) in started {
        drop(stdout);
        assert_eq!(end(reader), Some(0));
    }
}

#[test]
fn an_interrupt_ends_produce_although_the_broker_does_not_answer() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "lines"]);
    let mut producer = broker.spawn(&["produce", "lines", "--delivery-timeout", "1h"]);
    let mut stdin = producer.stdin.take().expect("it is piped");
    stdin.write_all(b"one\n").expect("written");
    eventually("the first record is there", || {
        broker.ok(&["consume", "lines"]) == "one\n"
    });
    kill_process(broker.pid(), Signal::STOP).expect("the broker runs");
    stdin.write_all(b"two\n").expect("written");
    eventually("the second is taken", || {
        ioctl_fionread(&stdin).expect("it is a pipe") == 0
    });
    // One may not have been handed to the client yet, and is not counted then.
    assert!(matches!(interrupt(producer), Some(5 | 130)));
}
