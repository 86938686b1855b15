//! A producer and a consumer of the library, for which any error, loss or repetition fails the test.

use std::time::Duration;

use kelda_client::{Client, Event, Options, ProducerOptions, v1};
use support::{record, wait::soon};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::TOPIC;

/// Leaves the machine to the nodes.
pub(super) const PACE: Duration = Duration::from_millis(10);

pub(super) struct Load {
    /// Records that were written and read back.
    done: watch::Receiver<u64>,
    _task: JoinSet<()>,
}

impl Load {
    /// Its values start with `name`.
    pub(super) async fn start(name: &'static str, options: Options) -> Self {
        let (count, done) = watch::channel(0);
        let mut task = JoinSet::new();
        task.spawn(run(name, options, count));
        let mut load = Self { done, _task: task };
        load.goes_on().await;
        load
    }

    /// Waits for some more records, which shows that none before them has failed.
    pub(super) async fn goes_on(&mut self) {
        let wanted = *self.done.borrow() + 5;
        let more = self.done.wait_for(|done| *done >= wanted);
        soon("the load goes on", more).await.expect("no call fails");
    }
}

async fn run(name: &str, options: Options, count: watch::Sender<u64>) {
    let client = Client::connect(options).await.expect("connected");
    let producer = client.producer(TOPIC, ProducerOptions::default()).await;
    let producer = producer.expect("a producer");
    let request = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        ..Default::default()
    };
    let mut consumer = client.consume(request).await.expect("a consumer");
    for number in 1.. {
        let value = format!("{name} {number}");
        let delivery = producer.send(record(&value)).await.expect("sent");
        delivery.await.expect("acknowledged");
        let mut read = Vec::new();
        while read.is_empty() {
            let event = consumer.next().await.expect("read").expect("it has no end");
            if let Event::Records { records, .. } = event {
                let values = records.into_iter().filter_map(|it| it.record.value);
                read.extend(values.filter(|it| it.starts_with(name.as_bytes())));
            }
        }
        assert_eq!(read, [value]);
        count.send_replace(number);
        sleep(PACE).await;
    }
}
