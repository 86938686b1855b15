//! A stream whose client is slow.

use kelda_admission::{Client, Kind, Pool};
use kelda_broker::testing::{TOPIC, broker_with_partitions, proof};

use super::*;
use crate::{Options, framing::PREFIX_BYTES};

/// The partitions that the next message tells of, a heartbeat.
async fn told(sent: &mut mpsc::Receiver<Message>) -> Vec<i32> {
    let message = sent.recv().await.expect("the stream goes on");
    let message = ConsumeResponse::decode(&message.unwrap().concat()[PREFIX_BYTES..]);
    let Some(Event::Heartbeat(heartbeat)) = message.unwrap().event else {
        panic!("nothing else was sent");
    };
    heartbeat.positions.iter().map(|it| it.partition).collect()
}

#[tokio::test]
async fn a_heartbeat_that_is_left_out_takes_no_turn() {
    let (broker, _tasks) = broker_with_partitions(2).await;
    let mut plan = Plan::check(ConsumeRequest::default()).unwrap();
    // Each heartbeat tells of one of them.
    plan.heartbeat = plan::HEARTBEAT_PER_PARTITION;
    let (sender, mut sent) = mpsc::channel(1);
    let share = Share::new(&Pool::new(Kind::Partitions, 2), &Arc::default());
    let (reader, throttle) = (
        broker.reader().clone(),
        Throttle::new(broker.quotas(), &Client::default(), None),
    );
    let mut stream = Stream::new(
        plan,
        (sender, Answer::alone()),
        share,
        reader,
        throttle,
        Options::default().unread_timeout,
    );
    for reader in broker
        .reader()
        .readers(&proof(TOPIC), None, &[], true)
        .await
        .unwrap()
    {
        stream.add(reader, Ok(Offset(0))).unwrap();
    }
    assert!(stream.heartbeat().now_or_never().is_some());
    let left_out = stream.heartbeat().now_or_never();
    assert!(left_out.is_none(), "the client has not taken the first");
    assert_eq!(told(&mut sent).await, [0]);
    assert!(stream.heartbeat().now_or_never().is_some());
    assert_eq!(told(&mut sent).await, [1]);
}
