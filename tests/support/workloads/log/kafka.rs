//! An idempotent producer and a member of a consumer group on the Kafka port: franz-go, in `tests/outside/ecosystem/go/faults`.

use std::{
    collections::HashMap,
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{Arc, LazyLock, atomic::Ordering},
    time::{Duration, Instant},
};

use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::unix::pipe,
    time::{MissedTickBehavior, interval},
};

use super::Shared;
use crate::{
    PATIENCE,
    checker::{ClientLog, RunningSend, Value},
};

/// The producer and the consumer each count as a probe of every partition.
pub(super) const PROBES_PER_PARTITION: usize = 2;

/// The producer sends at this interval without waiting for acks, so faults meet several batches in flight.
const PAUSE: Duration = Duration::from_millis(5);

static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
    let ecosystem = crate::root().join("tests/outside/ecosystem");
    let mut go = Command::new("go");
    go.args(["build", "-buildvcs=false", "-o", "../target/", "./faults"]);
    let built = go.current_dir(ecosystem.join("go")).status();
    assert!(built.expect("Go is installed").success());
    ecosystem.join("target/faults")
});

/// A line of the program's output.
#[derive(Deserialize)]
enum Event {
    Acknowledged(Record),
    Read(Record),
    Failed(String),
}

#[derive(Deserialize)]
struct Record {
    partition: u16,
    offset: i64,
    value: String,
}

/// The program, which ends with this, and the state of its two clients.
pub(super) struct Clients {
    shared: Arc<Shared>,
    child: Child,
    producer: ClientLog,
    consumer: ClientLog,
    unacknowledged: HashMap<Value, (RunningSend, Instant)>,
    unread: HashMap<Value, Instant>,
}

impl Clients {
    pub(super) fn start(shared: Arc<Shared>) -> Self {
        let mut command = Command::new(&*PROGRAM);
        if shared.settings.kafka_short_timeouts {
            command.arg("-short-timeouts");
        }
        command
            .arg(&shared.settings.topic)
            .args(shared.settings.kafka.iter().map(SocketAddr::to_string))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        Self {
            child: command.spawn().expect("it was built"),
            producer: shared.recorder.client(),
            consumer: shared.recorder.client(),
            unacknowledged: HashMap::new(),
            unread: HashMap::new(),
            shared,
        }
    }

    /// Sends until the load stops, and ends when all its records are acknowledged and read.
    pub(super) async fn run(mut self) {
        let input = self.child.stdin.take().expect("it has a pipe");
        let output = self.child.stdout.take().expect("it has a pipe");
        let mut input = pipe::Sender::from_owned_fd(input.into()).expect("a pipe");
        let output = pipe::Receiver::from_owned_fd(output.into()).expect("a pipe");
        let mut lines = BufReader::new(output).lines();
        let mut partitions = self.shared.settings.all_partitions().cycle();
        let mut ticks = interval(PAUSE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while !(self.shared.stopped() && self.unacknowledged.is_empty() && self.unread.is_empty()) {
            tokio::select! {
                _ = ticks.tick(), if !self.shared.stopped() => {
                    let line = self.send(partitions.next().expect("the topic has partitions"));
                    input.write_all(line.as_bytes()).await.expect("the program runs");
                }
                line = lines.next_line() => {
                    let line = line.expect("text").expect("the program runs");
                    self.note(serde_json::from_str(&line).expect("an event"));
                }
                () = tokio::time::sleep(PATIENCE) => {
                    let (acks, reads) = (self.unacknowledged.len(), self.unread.len());
                    self.shared.refused(format!("franz-go lacks {acks} acks and {reads} records"));
                    return;
                }
            }
        }
    }

    fn send(&mut self, partition: i32) -> String {
        let (value, now) = (self.producer.values(1)[0], Instant::now());
        let send = self.producer.send(partition, &[value]);
        self.unacknowledged.insert(value, (send, now));
        self.unread.insert(value, now);
        format!("{partition} {value}\n")
    }

    fn note(&mut self, event: Event) {
        let shared = &self.shared;
        let value = |record: &Record| record.value.parse().unwrap_or(Value::FOREIGN);
        let probe = |record: &Record| {
            shared.settings.probes + usize::from(record.partition) * PROBES_PER_PARTITION
        };
        let arrived = |probe: usize, began: Instant| {
            let mut longest = shared.kafka_wait();
            *longest = began.elapsed().max(*longest);
            shared.gap.acknowledged(probe, began);
        };
        match event {
            Event::Acknowledged(record) => {
                let sent = self.unacknowledged.remove(&value(&record));
                let (send, began) = sent.expect("each record has one ack");
                send.ok(Some(record.offset));
                let end = shared.end(record.partition.into());
                end.fetch_max(record.offset + 1, Ordering::Relaxed);
                arrived(probe(&record), began);
            }
            // The consumer never records a seek, so the checker reports any reset of its position.
            Event::Read(record) => {
                let poll = self.consumer.poll(record.partition.into());
                poll.ok(vec![(record.offset, value(&record))]);
                if let Some(began) = self.unread.remove(&value(&record)) {
                    arrived(probe(&record) + 1, began);
                }
            }
            Event::Failed(cause) => shared.refused(format!("franz-go: {cause}")),
        }
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
