//! Commands with their defaults, at 256 kbit/s and a round trip of 600 ms.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use crate::support::{Broker, Ended, run};

const BYTES_PER_SECOND: u32 = 32_000;
const ONE_WAY: Duration = Duration::from_millis(300);
/// The link needs longer for these than the default of `--timeout`, and than a member may be without a message.
const LARGE_BYTES: usize = 400_000;

/// Returns the address of a port that leads to `target`. Each connection has a link of its own.
fn slow_link(target: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    let target = target.to_owned();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let broker = TcpStream::connect(&target).expect("the broker listens");
            carry(&client, &broker);
            carry(&broker, &client);
        }
    });
    address
}

fn carry(from: &TcpStream, to: &TcpStream) {
    let [mut from, mut to] = [from, to].map(|it| it.try_clone().expect("a descriptor"));
    to.set_nodelay(true).expect("an option");
    let (sender, packets) = mpsc::sync_channel(100);
    thread::spawn(move || {
        let mut buffer = [0; 3000];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            thread::sleep(Duration::from_secs(count as u64) / BYTES_PER_SECOND);
            let packet = (Instant::now() + ONE_WAY, buffer[..count].to_vec());
            if sender.send(packet).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (arrives_at, bytes) in packets {
            thread::sleep(arrives_at.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}

/// Runs the commands at once, each with its input.
fn run_far<const N: usize>(broker: &Broker, commands: [(&str, &str); N]) -> [Ended; N] {
    let address = &slow_link(&broker.address);
    thread::scope(|scope| {
        let start = |(line, input): (&str, &str)| {
            let (line, input) = (line.to_owned(), input.to_owned());
            scope.spawn(move || run(address, &Vec::from_iter(line.split(' ')), input.as_bytes()))
        };
        commands
            .map(start)
            .map(|it| it.join().expect("it does not panic"))
    })
}

/// Attempts that keep failing would be a warning.
#[track_caller]
fn assert_smooth(ended: &Ended) {
    let is_smooth = ended.code == 0 && !ended.stderr.contains("warning");
    assert!(is_smooth, "{}: {}", ended.code, ended.stderr);
}

/// A broker whose table `large` has one value of the key `k`, and that value.
fn with_large_value() -> (Broker, String) {
    let (broker, value) = (Broker::ephemeral(), "x".repeat(LARGE_BYTES));
    broker.ok(&["topic", "create", "large", "--partitions=1", "--key-index"]);
    broker.produce(&["large", "--key=k"], &value);
    (broker, value)
}

#[test]
fn a_message_that_takes_longer_than_all_timeouts_is_read_over_a_slow_link() {
    let (broker, value) = with_large_value();
    let lines = [
        "consume large",
        "consume large -g log -n1",
        "consume large -g queue --mode queue -n1",
        "kv get large k",
        "kv watch large -n1",
        "kv get large k --timeout 4s",
    ];
    let [read @ .., limited] = run_far(&broker, lines.map(|it| (it, "")));
    for ended in read {
        assert_smooth(&ended);
        assert!(ended.stdout.contains(&value));
    }
    assert!(
        limited.stderr.contains("no answer within 4s"),
        "{}",
        limited.stderr
    );
}

#[test]
fn a_message_that_takes_longer_than_all_timeouts_is_written_over_a_slow_link() {
    let (broker, value) = (Broker::ephemeral(), "x".repeat(LARGE_BYTES));
    broker.ok(&["topic", "create", "large", "--key-index"]);
    let commands = [
        ("produce large --key=a", &*value),
        ("kv put large b -", &value),
    ];
    run_far(&broker, commands).iter().for_each(assert_smooth);
    assert_eq!(broker.ok(&["consume", "large"]).matches(&value).count(), 2);
}

#[test]
fn a_backup_is_made_and_restored_over_a_slow_link() {
    let ((broker, value), folder) = (with_large_value(), tempfile::tempdir().unwrap());
    let [near, far] = ["near", "far"].map(|it| folder.path().join(it).display().to_string());
    broker.ok(&["backup", "create", &near]);
    let create = format!("backup create {far} --topic large");
    let restore = format!("backup restore {near} --topic large --as restored");
    run_far(&broker, [(&*create, ""), (&restore, "")])
        .iter()
        .for_each(assert_smooth);
    broker.ok(&["backup", "restore", &far, "--topic=large", "--as=copied"]);
    for topic in ["restored", "copied"] {
        assert!(broker.ok(&["consume", topic]).contains(&value));
    }
}
