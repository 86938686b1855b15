//! The parts of the Rust client that need the binary.

use std::{io::ErrorKind, net::TcpStream};

use futures::TryStreamExt as _;
use kelda_client::{Client, Error, ProducerOptions, RecordValue as _, TestBroker};
use kelda_proto::v1::{ConsumeRequest, LogRecord};

use crate::support::{KELDA, eventually, run};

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

#[test]
fn a_binary_that_is_no_broker_is_an_error() {
    for (binary, kind) in [
        ("./missing", ErrorKind::NotFound),
        ("true", ErrorKind::Other),
    ] {
        assert_eq!(TestBroker::start_binary(binary).unwrap_err().kind(), kind);
    }
}
