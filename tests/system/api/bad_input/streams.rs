//! Produce streams that are not spoken as agreed.

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, ProduceAck, ProduceAppend, ProduceHello, ProduceStreamRequest,
        ProduceWelcome, produce_ack,
        produce_stream_request::Message,
        produce_stream_response::{self as response},
    },
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use support::{
    TestNode, config,
    orders::{Orders, TOPIC},
    record,
    refusals::{assert_error_item, assert_invalid_fields, assert_refusal},
};

/// A stream with both its sides.
struct Stream {
    requests: mpsc::Sender<ProduceStreamRequest>,
    responses: Streaming<v1::ProduceStreamResponse>,
}

fn hello() -> ProduceHello {
    ProduceHello {
        topic: TOPIC.to_owned(),
        ..Default::default()
    }
}

fn append(correlation_id: u64) -> ProduceAppend {
    ProduceAppend {
        correlation_id,
        partition: Some(0),
        payload: payload::records(vec![record(&format!("append {correlation_id}"))]),
        ..Default::default()
    }
}

impl Stream {
    /// What an append is refused with.
    async fn refusal_of(&mut self, append: ProduceAppend) -> kelda_proto::rpc::Status {
        let correlation_id = append.correlation_id;
        self.send(Message::Append(append)).await;
        error(self.next().await.expect("an ack"), correlation_id)
    }

    async fn open(orders: &Orders) -> Self {
        let (requests, receiver) = mpsc::channel(5000);
        let responses = orders
            .node
            .produce()
            .produce_stream(ReceiverStream::new(receiver))
            .await
            .expect("the stream opens")
            .into_inner();
        Self {
            requests,
            responses,
        }
    }

    async fn welcomed(orders: &Orders, hello: ProduceHello) -> (Self, ProduceWelcome) {
        let mut stream = Self::open(orders).await;
        stream.send(Message::Hello(hello)).await;
        let first = stream.responses.message().await.expect("a message");
        let first = first.and_then(|first| first.message);
        let Some(response::Message::Welcome(welcome)) = first else {
            panic!("Welcome must be first: {first:?}");
        };
        (stream, welcome)
    }

    async fn send(&self, message: Message) {
        let request = ProduceStreamRequest {
            message: Some(message),
        };
        self.requests.send(request).await.expect("it is open");
    }

    async fn next(&mut self) -> Result<Option<ProduceAck>, Status> {
        let message = self.responses.message().await?;
        Ok(message.map(|message| match message.message {
            Some(response::Message::Ack(ack)) => ack,
            other => panic!("only acks come behind ProduceWelcome: {other:?}"),
        }))
    }

    /// Acks until the stream fails.
    async fn failed(mut self) -> (Vec<ProduceAck>, Status) {
        let mut acks = Vec::new();
        loop {
            match self.next().await {
                Ok(Some(ack)) => acks.push(ack),
                Ok(None) => panic!("the stream must fail"),
                Err(status) => return (acks, status),
            }
        }
    }
}

/// The offset that an append got.
fn offset(ack: &ProduceAck) -> i64 {
    match &ack.result {
        Some(produce_ack::Result::Ok(produced)) => {
            produced.partitions[0].base_offset.expect("it is given")
        }
        other => panic!("it must succeed: {other:?}"),
    }
}

fn error(ack: Option<ProduceAck>, correlation_id: u64) -> kelda_proto::rpc::Status {
    let ack = ack.expect("an ack");
    assert_eq!(ack.correlation_id, correlation_id);
    match ack.result {
        Some(produce_ack::Result::Error(error)) => error,
        other => panic!("it must fail: {other:?}"),
    }
}

#[tokio::test]
async fn the_first_message_must_be_hello() {
    let mut orders = Orders::start().await;
    let stream = Stream::open(&orders).await;
    stream.send(Message::Append(append(1))).await;
    let (acks, status) = stream.failed().await;
    assert!(acks.is_empty());
    assert_invalid_fields(&status, &["hello"]);
    let stream = Stream::open(&orders).await;
    let nothing = ProduceStreamRequest { message: None };
    stream.requests.send(nothing).await.expect("it is open");
    assert_invalid_fields(&stream.failed().await.1, &["hello"]);
    let Stream {
        requests,
        mut responses,
    } = Stream::open(&orders).await;
    drop(requests);
    let status = responses.message().await.expect_err("nothing was said");
    assert_invalid_fields(&status, &["hello"]);
    orders.check().await;
}

#[tokio::test]
async fn hello_must_be_valid() {
    let mut orders = Orders::start().await;
    let long = "x".repeat(65);
    let with = |id: &str, epoch| ProduceHello {
        session_id: id.to_owned(),
        session_epoch: epoch,
        ..hello()
    };
    let acks = |acks: i32| ProduceHello { acks, ..hello() };
    let careless = ProduceHello {
        acks: v1::Acks::None.into(),
        ..with("loader", 0)
    };
    let all = ProduceHello {
        acks: 9,
        ..with(&long, -1)
    };
    for (hello, fields) in [
        (with(&long, 0), &["hello.session_id"][..]),
        (with("loader", -1), &["hello.session_epoch"]),
        (with("", 1), &["hello.session_epoch"]),
        (careless, &["hello.acks"]),
        (acks(3), &["hello.acks"]),
        (acks(-1), &["hello.acks"]),
        (
            all,
            &["hello.acks", "hello.session_id", "hello.session_epoch"],
        ),
    ] {
        let stream = Stream::open(&orders).await;
        stream.send(Message::Hello(hello)).await;
        assert_invalid_fields(&stream.failed().await.1, fields);
    }
    orders.check().await;
}

#[tokio::test]
async fn a_second_hello_ends_the_stream_behind_the_acks() {
    let mut orders = Orders::start().await;
    for second in [Some(Message::Hello(hello())), None] {
        let (stream, _) = Stream::welcomed(&orders, hello()).await;
        stream.send(Message::Append(append(7))).await;
        let field = if second.is_some() { "hello" } else { "message" };
        let request = ProduceStreamRequest { message: second };
        stream.requests.send(request).await.expect("it is open");
        stream.send(Message::Append(append(8))).await;
        let (acks, status) = stream.failed().await;
        assert_eq!(acks.len(), 1, "what came before is answered");
        assert_eq!(offset(&acks[0]), orders.end());
        orders.note("append 7");
        assert_invalid_fields(&status, &[field]);
        orders.check().await;
    }
}

#[tokio::test]
async fn an_append_that_fails_is_answered_and_the_stream_goes_on() {
    let mut orders = Orders::start().await;
    let (mut stream, _) = Stream::welcomed(&orders, hello()).await;
    let found = stream.refusal_of(ProduceAppend::default()).await;
    let invalid = (Code::InvalidArgument, ErrorReason::InvalidField);
    let fields = [("fields", "append.record_set")];
    assert_error_item(&found, invalid.0, invalid.1, &fields, "must be given");
    let counted = ProduceAppend {
        sequence: 7,
        expected_offset: Some(0),
        partition: None,
        ..append(0)
    };
    let found = stream.refusal_of(counted).await;
    let fields = [("fields", "append.sequence,append.partition")];
    assert_error_item(&found, invalid.0, invalid.1, &fields, "with a session");
    let unknown = ProduceAppend {
        partition: Some(9),
        ..append(1)
    };
    let found = stream.refusal_of(unknown).await;
    let metadata = [
        ("topic", TOPIC),
        ("partition", "9"),
        ("partition_count", "2"),
    ];
    let reason = ErrorReason::UnknownPartition;
    assert_error_item(
        &found,
        Code::NotFound,
        reason,
        &metadata,
        "choose one below",
    );
    let mut batch = kelda_proto::batch::pack(&[record("a")], v1::Compression::Zstd);
    if let Ok(batch) = &mut batch {
        batch.record_count = 2;
    }
    let damaged = ProduceAppend {
        payload: payload::batch(batch.expect("packed")),
        ..append(2)
    };
    let found = stream.refusal_of(damaged).await;
    let metadata = [("expected", "2"), ("actual", "1")];
    let reason = ErrorReason::RecordCountMismatch;
    let advice = "set record_count";
    assert_error_item(&found, Code::InvalidArgument, reason, &metadata, advice);
    let unexpected = ProduceAppend {
        expected_offset: Some(0),
        ..append(3)
    };
    let found = stream.refusal_of(unexpected).await;
    let end = orders.end().to_string();
    let metadata = [("expected_offset", "0"), ("next_offset", &*end)];
    let reason = ErrorReason::ExpectedOffsetMismatch;
    let code = Code::Aborted;
    assert_error_item(
        &found,
        code,
        reason,
        &metadata,
        "read the records in between",
    );
    stream.send(Message::Append(append(4))).await;
    let acknowledged = stream.next().await.expect("an ack").expect("an ack");
    assert_eq!(offset(&acknowledged), orders.end());
    orders.note("append 4");
    drop(stream.requests);
    let rest = stream.responses.message().await.expect("it ends with OK");
    assert!(rest.is_none());
    orders.check().await;
}

#[tokio::test]
async fn appends_of_a_session_are_checked_and_the_stream_goes_on() {
    let mut orders = Orders::start().await;
    let of_session = |epoch| ProduceHello {
        session_id: "loader".to_owned(),
        session_epoch: epoch,
        ..hello()
    };
    let (mut stream, welcome) = Stream::welcomed(&orders, of_session(2)).await;
    assert_eq!(welcome.window, 32);
    let nowhere = ProduceAppend {
        partition: None,
        ..append(0)
    };
    stream.send(Message::Append(nowhere)).await;
    let found = error(stream.next().await.expect("an ack"), 0);
    let invalid = (Code::InvalidArgument, ErrorReason::InvalidField);
    let fields = [("fields", "append.partition")];
    assert_error_item(&found, invalid.0, invalid.1, &fields, "is needed");
    let gap = ProduceAppend {
        sequence: 1,
        ..append(1)
    };
    stream.send(Message::Append(gap)).await;
    let found = error(stream.next().await.expect("an ack"), 1);
    let metadata = [
        ("session_id", "loader"),
        ("sequence", "1"),
        ("expected_sequence", "0"),
    ];
    let code = Code::FailedPrecondition;
    let reason = ErrorReason::SequenceOutOfOrder;
    assert_error_item(&found, code, reason, &metadata, "start at 0");
    stream.send(Message::Append(append(2))).await;
    let first = stream.next().await.expect("an ack").expect("an ack");
    assert_eq!(offset(&first), orders.end());
    orders.note("append 2");
    // The same sequence on another stream is a repeat, whatever its content.
    let (mut again, welcome) = Stream::welcomed(&orders, of_session(2)).await;
    assert_eq!(welcome.last_sequences.len(), 1);
    again.send(Message::Append(append(3))).await;
    let second = again.next().await.expect("an ack").expect("an ack");
    assert_eq!(offset(&second), offset(&first));
    // An epoch that is over is told so at once, or with its first append if nobody was to be asked.
    let metadata = [
        ("session_id", "loader"),
        ("epoch", "1"),
        ("current_epoch", "2"),
    ];
    let reason = ErrorReason::ProducerFenced;
    let old = Stream::open(&orders).await;
    old.send(Message::Hello(of_session(1))).await;
    let (_, status) = old.failed().await;
    assert_refusal(&status, code, reason, &metadata, "stop this producer");
    let unasked = ProduceHello {
        without_sequences: true,
        ..of_session(1)
    };
    let (mut old, _) = Stream::welcomed(&orders, unasked).await;
    old.send(Message::Append(append(4))).await;
    let found = error(old.next().await.expect("an ack"), 4);
    assert_error_item(&found, code, reason, &metadata, "stop this producer");
    orders.check().await;
}

#[tokio::test]
async fn a_client_that_exceeds_its_window_is_cut_off_and_what_was_acknowledged_is_there() {
    // On a disk, where acks take long enough for the window to fill.
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    let mut orders = Orders::create_on(node).await;
    let of_session = ProduceHello {
        session_id: "loader".to_owned(),
        ..hello()
    };
    let (stream, _) = Stream::welcomed(&orders, of_session).await;
    for sequence in 0..2000_u64 {
        let next = ProduceAppend {
            sequence: sequence.cast_signed(),
            ..append(sequence)
        };
        // The stream may have ended already.
        let request = ProduceStreamRequest {
            message: Some(Message::Append(next)),
        };
        let _ = stream.requests.send(request).await;
    }
    let (mut acks, status) = stream.failed().await;
    acks.sort_unstable_by_key(|ack| ack.correlation_id);
    assert_invalid_fields(&status, &["append"]);
    assert!(status.message().contains("wait for acks"), "{status:?}");
    assert!(acks.len() >= 32, "the window was acknowledged");
    for (ack, sequence) in acks.iter().zip(0..) {
        assert_eq!(ack.correlation_id, sequence);
        assert_eq!(offset(ack), orders.end());
        orders.note(&format!("append {sequence}"));
    }
    orders.check().await;
}
