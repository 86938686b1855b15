//! Commands that run until they are stopped, while their broker is away.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    process::Child,
    sync::atomic::Ordering,
    thread,
    time::{Duration, Instant},
};

use crate::{
    proxy,
    support::{Broker, command, eventually, wait},
};

/// More than the default of `--timeout`.
const OUTAGE: Duration = Duration::from_secs(11);

/// A command that is killed when it goes out of scope.
struct Running(Child);

impl Running {
    /// Reads up to a line that has this text. It reads no further, so that the next call misses nothing.
    #[track_caller]
    fn prints(&mut self, text: &str) {
        let mut lines = BufReader::with_capacity(1, self.0.stdout.as_mut().expect("piped")).lines();
        assert!(
            lines.any(|it| it.expect("text").contains(text)),
            "no {text}"
        );
    }

    #[track_caller]
    fn warns(&mut self) {
        let mut lines = BufReader::new(self.0.stderr.as_mut().expect("piped")).lines();
        let line = lines.next().expect("a line").expect("text");
        assert!(line.starts_with("warning: "), "{line}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Holds the port, so that no other test's broker gets it. Nothing shows that a timeout has passed without effect, so this waits.
fn hang_up_during_the_outage(address: &str) {
    let listener = TcpListener::bind(address).expect("the port is free");
    listener.set_nonblocking(true).expect("a socket");
    let started = Instant::now();
    while started.elapsed() < OUTAGE {
        while listener.accept().is_ok() {}
        thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn followers_and_an_idle_producer_outlast_an_outage_unless_a_timeout_is_given() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::on(directory.path());
    broker.ok(&["topic", "create", "orders"]);
    let mut producer = broker.spawn(&["produce", "orders"]);
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"before\n").unwrap();
    eventually("the record", || {
        broker.ok(&["consume", "orders"]) == "before\n"
    });
    broker.ok(&["consume", "orders", "--group", "g"]);
    let mut followers = [
        (&["consume", "orders", "--follow"][..], "before", "after"),
        (&["group", "watch", "g"], "lag 0", "lag 1"),
        (&["cluster", "watch"], "orders", "later"),
    ]
    .map(|(arguments, first, second)| {
        let mut follower = Running(broker.spawn(arguments));
        follower.prints(first);
        (follower, second)
    });
    let mut limited = Running(broker.spawn(&["consume", "orders", "-f", "--timeout", "8s"]));
    limited.prints("before");

    let address = broker.address.clone();
    let (_, port) = address.rsplit_once(':').unwrap();
    broker.kill();
    hang_up_during_the_outage(&address);
    assert_eq!(limited.0.wait().unwrap().code(), Some(3));
    let path = directory.path().to_str().unwrap();
    let broker = Broker::start(&["--data-dir", path, "--port", port]);
    broker.ok(&["topic", "create", "later"]);
    input.write_all(b"after\n").unwrap();
    drop(input);
    let produced = wait(producer);
    assert_eq!(produced.code, 0, "{produced:?}");
    for (follower, second) in &mut followers {
        follower.warns();
        follower.prints(second);
    }
}

#[test]
fn followers_leave_a_frozen_address_for_the_next() {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "orders"]);
    broker.produce(&["orders"], "before\n");
    broker.ok(&["consume", "orders", "--group", "g"]);
    let (first, is_frozen) = proxy::freezing(&broker.address);
    let servers = format!("{first},{}", broker.address);
    let follow = |line: &str| {
        let child = command(&servers, &Vec::from_iter(line.split(' '))).spawn();
        Running(child.expect("the binary starts"))
    };
    let mut followers = [
        ("consume orders -f", "before", "after"),
        ("consume orders -f --group h", "before", "after"),
        ("group watch g", "lag 0", "lag 1"),
        ("cluster watch", "orders", "later"),
    ]
    .map(|(line, first, second)| {
        let mut follower = follow(line);
        follower.prints(first);
        (follower, second)
    });

    is_frozen.store(true, Ordering::Relaxed);
    broker.produce(&["orders"], "after\n");
    broker.ok(&["topic", "create", "later"]);
    follow("consume orders -f").prints("after");
    for (follower, second) in &mut followers {
        follower.prints(second);
    }
}
