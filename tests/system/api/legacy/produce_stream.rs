//! Produce streams open and go on where those of the ordinary port fail. Their hellos have the same bytes in both contracts, so an
//! old client also shows that the ordinary port is strict.

use old::ErrorReason;
use support::{
    cluster::{Cluster, Ports},
    wait::eventually,
};

use super::*;

const SESSION: &str = "till";

fn of_session(partition: i32, epoch: i32, sequence: i64) -> old::ProduceRequest {
    old::ProduceRequest {
        partition: Some(partition),
        session: Some(old::ProducerSession {
            id: SESSION.to_owned(),
            epoch,
            sequence,
        }),
        ..packed(CODECS[0])
    }
}

/// The error in the next ack.
async fn refusal(stream: &mut Appends) -> old::Error {
    match stream.ack().await {
        Ok(ack::Result::Error(error)) => error,
        other => panic!("the append must fail, and the stream go on: {other:?}"),
    }
}

/// One of the two nodes has to ask the other whether the session is fenced.
#[tokio::test]
async fn a_fenced_session_is_welcomed_and_fails_only_in_the_partitions_that_fenced_it() {
    let ports = [Ports::client(), Ports::client()];
    let numbers = ports.each_ref().map(|it| it.client.to_string());
    let cluster = Cluster::start_with(&numbers.each_ref().map(|it| ["--legacy-port", it])).await;
    cluster.create_topic(TOPIC, 2, 1).await;
    for (sequence, (ports, address)) in (0..).zip(ports.iter().zip(cluster.addresses())) {
        let old = Old(connect(SocketAddr::new(address.ip(), ports.client)).await);
        for request in [of_session(0, 2, sequence), of_session(1, 1, 2 * sequence)] {
            eventually("the node knows the topic", async || {
                old.produce(request.clone()).await.ok()
            })
            .await;
        }
        let mut stream = old.silent_stream().await;
        let welcome = stream.greet(hello(SESSION, 1)).await.expect("welcome");
        let unfenced = old::PartitionSequence {
            partition: 1,
            last_sequence: 2 * sequence,
        };
        assert_eq!(welcome.last_sequences, [unfenced]);
        for sequence in 0..2 {
            stream.send(of_session(0, 1, sequence)).await;
            let error = refusal(&mut stream).await;
            assert_eq!(error.code, i32::from(Code::FailedPrecondition));
            assert_eq!(error.reason(), ErrorReason::ProducerFenced);
            let metadata = [("session", SESSION), ("epoch", "1"), ("current_epoch", "2")];
            let metadata = metadata.map(|(key, value)| (key.to_owned(), value.to_owned()));
            assert_eq!(error.metadata, metadata.into());
        }
        stream.send(of_session(1, 1, 2 * sequence + 1)).await;
        assert!(matches!(stream.ack().await, Ok(ack::Result::Ok(_))));

        let mut ordinary = Old(connect(address).await).silent_stream().await;
        let refused = ordinary.greet(hello(SESSION, 1)).await;
        let refused = refused.expect_err("refused");
        assert_error(&refused, Code::FailedPrecondition, "PRODUCER_FENCED");
    }
}

#[tokio::test]
async fn a_session_without_acks_is_welcomed_and_each_of_its_appends_is_refused() {
    let (node, old) = start().await;
    let hello = Hello {
        acks: old::Acks::None.into(),
        ..hello(SESSION, 0)
    };
    let mut stream = old.silent_stream().await;
    stream.greet(hello.clone()).await.expect("welcome");
    for sequence in 0..2 {
        stream.send(of_session(0, 0, sequence)).await;
        let error = refusal(&mut stream).await;
        assert_eq!(error.reason(), ErrorReason::InvalidField);
    }
    assert!(node.values(TOPIC, 0, 0).await.is_empty());

    let mut ordinary = Old(node.channel.clone()).silent_stream().await;
    let refused = ordinary.greet(hello).await.expect_err("refused");
    assert_error(&refused, Code::InvalidArgument, "INVALID_FIELD");
}

#[tokio::test]
async fn a_stream_writes_to_the_topic_that_has_its_name_now() {
    let (node, old) = start().await;
    let mut stream = old.stream().await;
    let name = TOPIC.to_owned();
    let deleted = old
        .topics()
        .delete_topic(old::DeleteTopicRequest { name })
        .await;
    deleted.expect("deleted");
    stream.send(packed(CODECS[0])).await;
    let error = refusal(&mut stream).await;
    assert_eq!(error.reason(), ErrorReason::UnknownTopic);
    node.create_topic(TOPIC, 1).await;
    stream.send(packed(CODECS[0])).await;
    assert!(matches!(stream.ack().await, Ok(ack::Result::Ok(_))));
    assert_eq!(node.values(TOPIC, 0, 0).await, ["v"]);
}

#[tokio::test]
async fn a_hello_may_come_later_than_the_ordinary_port_allows() {
    let (node, old) = start().await;
    let mut stream = old.silent_stream().await;
    let mut ordinary = Old(node.channel.clone()).silent_stream().await;
    let too_late = ordinary.ack().await.expect_err("it ends");
    assert_error(&too_late, Code::InvalidArgument, "INVALID_FIELD");
    stream.greet(hello("", 0)).await.expect("welcome");
}
