//! The parts of the Rust client that need the binary.

use std::{io::ErrorKind, net::TcpStream};

use futures::TryStreamExt as _;
use kelda_client::{
    Client, Error, MemberOptions, Notice, ProducerOptions, RecordValue as _, TestBroker, Verdict,
};
use kelda_proto::v1::{ConsumeRequest, GroupMode, GroupTopics, LogRecord, SubscribeHello};
use tokio::{sync::mpsc, time::timeout};

use crate::support::{KELDA, PATIENCE, eventually, run};

#[tokio::test]
async fn values_pass_through_a_throw_away_broker() {
    let broker = TestBroker::start_binary(KELDA).unwrap();
    let address = broker.address().to_owned();
    assert_eq!(run(&address, &["topic", "create", "t"], b"").code, 0);
    let client = Client::connect(broker.options()).await.unwrap();
    let producer = client
        .producer("t", ProducerOptions::default())
        .await
        .unwrap();
    for record in [
        LogRecord::from_text("é"),
        LogRecord::from_json(&[1, 2]).unwrap(),
        LogRecord::from_protobuf(&300_u32),
        LogRecord::default(),
    ] {
        producer.post(&record).await.unwrap();
    }
    producer.close().await.unwrap();
    let request = ConsumeRequest {
        topic: "t".to_owned(),
        ..Default::default()
    };
    let reader = client.reader(request).await.unwrap();
    let read: Vec<_> = reader.map_ok(|it| it.record).try_collect().await.unwrap();
    assert_eq!(read[0].text(), Ok("é"));
    assert_eq!(read[1].json(), Ok([1, 2]));
    assert_eq!(read[2].protobuf(), Ok(300_u32));
    for error in [
        read[0].json::<u8>().err(),
        read[2].text().err(),
        read[3].protobuf::<u32>().err(),
    ] {
        assert!(matches!(error, Some(Error::Value { .. })), "{error:?}");
    }
    drop(broker);
    eventually("its end", || TcpStream::connect(&address).is_err());
}

#[tokio::test]
async fn a_member_names_the_missing_topics_of_its_hello_or_of_its_consumer_group() {
    let broker = TestBroker::start_binary(KELDA).unwrap();
    assert_eq!(
        run(broker.address(), &["topic", "create", "orders"], b"").code,
        0
    );
    let client = Client::connect(broker.options()).await.unwrap();
    let join = |topics| {
        let hello = SubscribeHello {
            group: "billing".to_owned(),
            mode: GroupMode::Queue.into(),
            topics,
            ..Default::default()
        };
        let (sender, notices) = mpsc::channel(16);
        let member = client.member(hello, MemberOptions::default());
        let member = member.on_notice(move |it| drop(sender.try_send(it)));
        (member.spawn(|_, _| async { Verdict::Ack }), notices)
    };
    let next = async |notices: &mut mpsc::Receiver<Notice>| {
        timeout(PATIENCE, notices.recv()).await.unwrap().unwrap()
    };
    let (_naming, mut own) = join(Some(GroupTopics {
        names: vec!["orders".to_owned(), "ordrs".to_owned()],
        prefix: "evnts.".to_owned(),
    }));
    assert!(matches!(next(&mut own).await, Notice::Joined { .. }));
    let (_following, mut declared) = join(None);
    assert!(matches!(next(&mut declared).await, Notice::Joined { .. }));
    for notices in [&mut own, &mut declared] {
        for name in ["the topic ordrs,", "start with evnts.,"] {
            let notice = next(notices).await.to_string();
            assert!(notice.contains(name), "{notice}");
        }
    }
}

#[test]
fn a_binary_that_is_no_broker_is_an_error() {
    for (binary, kind) in [
        ("./missing", ErrorKind::NotFound),
        ("true", ErrorKind::Other),
    ] {
        assert_eq!(TestBroker::start_binary(binary).unwrap_err().kind(), kind);
    }
}
