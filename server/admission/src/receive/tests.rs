//! Requests with bodies that come bit by bit, in front of a handler that the tests play.

use bytes::Bytes;
use http::Response;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use proptest::prelude::*;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic_types::StatusExt as _;
use tower_test::mock;

use super::{
    super::methods::tests::methods,
    body::{Messages, PREFIX_BYTES, PROGRESS_WAIT, PROGRESS_WAITS_MAX},
    *,
};

const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const PRODUCE_STREAM: &str = "/kelda.v1.ProduceService/ProduceStream";
const KIB: usize = 1 << 10;

type Frames = ReceiverStream<Result<Frame<Bytes>, Status>>;
type Mock = mock::Mock<Request<ReceiveBody<StreamBody<Frames>>>, Response<()>>;

struct Fixture {
    service: mock::Spawn<LimitReceived<Mock>>,
    handle: mock::Handle<Request<ReceiveBody<StreamBody<Frames>>>, Response<()>>,
    room: Arc<Pool>,
}

/// A request as its handler has it, and the client's side of it.
struct Call {
    client: mpsc::Sender<Result<Frame<Bytes>, Status>>,
    body: ReceiveBody<StreamBody<Frames>>,
    received: Arc<Received>,
}

impl Fixture {
    /// Room for 100 KiB.
    fn new() -> Self {
        let layer = ReceiveLayer::new(methods(), Metrics::new("1"), 100 * KIB);
        let room = Arc::clone(&layer.room);
        let (service, handle) = mock::spawn_with(move |inner| layer.layer(inner));
        Self {
            service,
            handle,
            room,
        }
    }

    /// A call whose handler has responded.
    async fn call(&mut self, path: &str, caller: &Arc<Client>) -> Call {
        self.begin(path, caller).await.0
    }

    /// A call, and its response to come.
    async fn begin(&mut self, path: &str, caller: &Arc<Client>) -> (Call, impl Sized + use<>) {
        let (client, frames) = mpsc::channel(100);
        let body = StreamBody::new(ReceiverStream::new(frames));
        let mut request = Request::builder().uri(path).body(body).unwrap();
        request.extensions_mut().insert(Arc::clone(caller));
        assert!(self.service.poll_ready().is_ready());
        let response = self.service.call(request);
        let (mut request, _send) = self.handle.next_request().await.unwrap();
        let call = Call {
            client,
            received: request.extensions_mut().remove().unwrap(),
            body: request.into_body(),
        };
        (call, response)
    }

    fn taken(&self) -> usize {
        self.room.taken()
    }
}

impl Call {
    /// The client sends this, and the handler reads it.
    async fn receive(&mut self, data: Vec<u8>) -> Result<(), Status> {
        let frame = Frame::data(Bytes::from(data));
        self.client.send(Ok(frame)).await.unwrap();
        self.body.frame().await.unwrap().map(drop)
    }

    /// The handler reads although nothing has come.
    fn read_on(&mut self) {
        assert!(self.body.frame().now_or_never().is_none());
    }
}

/// A gRPC message of so many bytes, prefix included.
fn message(bytes: usize) -> Vec<u8> {
    let mut message = vec![0; bytes];
    let length = u32::try_from(bytes - PREFIX_BYTES).unwrap();
    message[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    message
}

fn assert_overloaded(refused: Result<(), Status>, limit: usize) {
    let status = refused.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    let details = status.get_error_details();
    let info = details.error_info().unwrap();
    assert_eq!(info.reason, "OVERLOADED");
    assert_eq!(info.metadata["limit"], limit.to_string());
    assert!(details.retry_info().unwrap().retry_delay.is_some());
}

#[tokio::test]
async fn a_unary_request_keeps_its_room_until_its_handler_gives_it_up() {
    let mut fixture = Fixture::new();
    let connection = Arc::default();
    let mut call = fixture.call(PRODUCE, &connection).await;
    assert_eq!(fixture.taken(), 0);
    call.receive(message(20 * KIB)).await.unwrap();
    call.receive(message(20 * KIB)).await.unwrap();
    call.read_on();
    drop(call.body);
    assert_eq!(fixture.taken(), 40 * KIB - FREE_BYTES);
    drop(call.received);
    assert_eq!(fixture.taken(), 0);
}

#[tokio::test]
async fn a_stream_gives_room_back_when_it_is_read_further() {
    let mut fixture = Fixture::new();
    let connection = Arc::default();
    let mut call = fixture.call(PRODUCE_STREAM, &connection).await;
    drop(call.received);
    let begun = &message(30 * KIB)[..10 * KIB];
    let data = [&message(20 * KIB), begun].concat();
    let frame = Frame::data(Bytes::from(data));
    call.client.send(Ok(frame)).await.unwrap();
    call.body.frame().await.unwrap().unwrap();
    assert_eq!(fixture.taken(), 30 * KIB - FREE_BYTES, "its handler has it");
    assert!(call.body.frame().now_or_never().is_none());
    assert_eq!(
        fixture.taken(),
        10 * KIB - FREE_BYTES,
        "a message has begun"
    );
    let frame = Frame::data(Bytes::from(vec![0; 20 * KIB]));
    call.client.send(Ok(frame)).await.unwrap();
    call.body.frame().await.unwrap().unwrap();
    assert_eq!(fixture.taken(), 30 * KIB - FREE_BYTES);
    assert!(call.body.frame().now_or_never().is_none());
    assert_eq!(fixture.taken(), 0);
    drop(call.body);
    assert_eq!(fixture.taken(), 0);
}

#[tokio::test]
async fn a_connection_that_takes_all_it_can_is_refused_and_others_are_not() {
    for path in [PRODUCE, PRODUCE_STREAM] {
        let mut fixture = Fixture::new();
        let (greedy, other) = (Arc::default(), Arc::default());
        let mut first = fixture.call(path, &greedy).await;
        let most = message(200 * KIB)[..60 * KIB + FREE_BYTES].to_vec();
        first.receive(most).await.unwrap();
        let mut second = fixture.call(path, &greedy).await;
        let refused = second.receive(message(FREE_BYTES + KIB)).await;
        assert_overloaded(refused, 100 * KIB);
        let mut third = fixture.call(path, &other).await;
        third.receive(message(FREE_BYTES + KIB)).await.unwrap();
        drop(first);
        let mut again = fixture.call(path, &greedy).await;
        again.receive(message(10 * KIB)).await.unwrap();
        let metrics = again.received.metrics.render();
        assert!(metrics.contains("kelda_shed_total{kind=\"request\"} 1"));
        drop((second, third, again));
        assert_eq!(fixture.taken(), 0);
    }
}

#[tokio::test]
async fn a_node_without_room_still_takes_small_requests() {
    let mut fixture = Fixture::new();
    let mut large = Vec::new();
    for _ in 0..2 {
        let mut call = fixture.call(PRODUCE, &Arc::default()).await;
        call.receive(vec![0; 50 * KIB + FREE_BYTES]).await.unwrap();
        large.push(call);
    }
    assert_eq!(fixture.taken(), 100 * KIB);
    let connection = Arc::default();
    let mut small = fixture.call(PRODUCE, &connection).await;
    small.receive(message(FREE_BYTES)).await.unwrap();
    assert_overloaded(small.receive(vec![0]).await, 100 * KIB);
    drop(large);
    small.receive(vec![0; 10 * KIB]).await.unwrap();
}

/// What the handler hears of a client that only sends a byte now and then.
async fn trickled(call: &mut Call) -> Option<Status> {
    for _ in 0..100 {
        match timeout(PROGRESS_WAIT / 4, call.body.frame()).await {
            Ok(frame) => return frame.unwrap().err(),
            Err(_) => call.receive(vec![0]).await.unwrap(),
        }
    }
    None
}

#[tokio::test(start_paused = true)]
async fn a_request_that_stops_half_way_is_given_up_with_its_room() {
    for path in [PRODUCE, PRODUCE_STREAM] {
        let mut fixture = Fixture::new();
        let mut call = fixture.call(path, &Arc::default()).await;
        let half = message(60 * KIB)[..30 * KIB].to_vec();
        call.receive(half).await.unwrap();
        let status = trickled(&mut call).await.expect("it is given up");
        assert_eq!(status.code(), Code::DeadlineExceeded);
        drop(call);
        assert_eq!(fixture.taken(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_on_a_slow_link_gets_more_time_but_not_without_end() {
    let (mut fixture, client) = (Fixture::new(), Arc::<Client>::default());
    let mut call = fixture.call(PRODUCE, &client).await;
    call.receive(vec![0; 30 * KIB]).await.unwrap();
    let began = tokio::time::Instant::now();
    while timeout(PROGRESS_WAIT / 7, call.body.frame()).await.is_err() {
        client.link().note_upload();
    }
    let waits = began.elapsed().as_secs() / PROGRESS_WAIT.as_secs();
    assert_eq!(waits, PROGRESS_WAITS_MAX as u64);
}

#[tokio::test(start_paused = true)]
async fn a_whole_request_that_is_never_ended_counts_until_it_is_given_up() {
    for path in [PRODUCE, "/kelda.v1.ConsumeService/Consume"] {
        let mut fixture = Fixture::new();
        let mut call = fixture.call(path, &Arc::default()).await;
        call.receive(message(30 * KIB)).await.unwrap();
        // tonic keeps the message while it waits for the end.
        call.read_on();
        assert!(fixture.taken() > 0, "{path}");
        let status = trickled(&mut call).await.expect("it is given up");
        assert_eq!(status.code(), Code::DeadlineExceeded);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_may_be_silent_between_its_messages() {
    let mut fixture = Fixture::new();
    let mut call = fixture.call(PRODUCE_STREAM, &Arc::default()).await;
    for _ in 0..3 {
        let whole = message(60 * KIB);
        let (first, rest) = whole.split_at(30 * KIB);
        call.receive(first.to_vec()).await.unwrap();
        call.read_on();
        call.receive(rest.to_vec()).await.unwrap();
        let silence = timeout(PROGRESS_WAIT * 10, call.body.frame()).await;
        assert!(silence.is_err(), "it is still open");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_not_given_up_while_a_quota_may_hold_up_its_connection() {
    let (mut fixture, connection) = (Fixture::new(), Arc::default());
    let throttled = fixture.call(PRODUCE_STREAM, &connection).await;
    let mut call = fixture.call(PRODUCE_STREAM, &connection).await;
    let half = message(60 * KIB)[..30 * KIB].to_vec();
    call.receive(half).await.unwrap();
    for _ in 0..10 {
        throttled.received.pause();
        assert!(timeout(PROGRESS_WAIT / 4, call.body.frame()).await.is_err());
    }
    assert!(trickled(&mut call).await.is_some(), "after the last pause");
}

#[tokio::test(start_paused = true)]
async fn a_quota_on_its_connection_does_not_keep_an_unfinished_request_for_ever() {
    let (mut fixture, connection) = (Fixture::new(), Arc::default());
    let throttled = fixture.call(PRODUCE_STREAM, &connection).await;
    let mut call = fixture.call(PRODUCE_STREAM, &connection).await;
    let half = message(60 * KIB)[..30 * KIB].to_vec();
    call.receive(half).await.unwrap();
    for _ in 0..=4 * PROGRESS_WAITS_MAX {
        throttled.received.pause();
        if let Ok(frame) = timeout(PROGRESS_WAIT / 4, call.body.frame()).await {
            return assert_eq!(frame.unwrap().unwrap_err().code(), Code::DeadlineExceeded);
        }
    }
    panic!("it keeps its room");
}

#[tokio::test]
async fn a_request_keeps_its_room_while_its_handler_waits() {
    let mut fixture = Fixture::new();
    let (mut call, response) = fixture.begin(PRODUCE, &Arc::default()).await;
    call.receive(message(20 * KIB)).await.unwrap();
    drop((call.body, call.received));
    assert_eq!(fixture.taken(), 20 * KIB - FREE_BYTES);
    drop(response);
    assert_eq!(fixture.taken(), 0);
}

#[tokio::test]
async fn a_decoded_request_takes_more_room_or_is_refused() {
    let mut fixture = Fixture::new();
    let mut call = fixture.call(PRODUCE, &Arc::default()).await;
    call.receive(message(10 * KIB + FREE_BYTES)).await.unwrap();
    let room = &call.received;
    room.fit_decoded(FREE_DECODED_BYTES + 50 * KIB).unwrap();
    assert_eq!(fixture.taken(), 60 * KIB);
    let other = fixture.call(PRODUCE, &Arc::default()).await.received;
    assert_overloaded(other.fit_decoded(FREE_DECODED_BYTES + 50 * KIB), 100 * KIB);
    let never = other.fit_decoded(200 * KIB).unwrap_err();
    assert_eq!(never.code(), Code::InvalidArgument);
    room.release_decoded();
    assert_eq!(fixture.taken(), 10 * KIB);
    room.add_copies(1000 * KIB).unwrap();
    assert_eq!(fixture.taken(), fixture.room.unreserved());
    room.release();
    assert_eq!(fixture.taken(), 0);
}

#[tokio::test]
async fn a_health_check_takes_no_room_however_many_messages_it_has() {
    let mut fixture = Fixture::new();
    for method in ["Check", "Watch"] {
        let path = format!("/grpc.health.v1.Health/{method}");
        let mut call = fixture.call(&path, &Arc::default()).await;
        let largest = message(PREFIX_BYTES + PUBLIC_BYTES_MAX);
        call.receive(largest).await.unwrap();
        let refused = call.receive(message(PREFIX_BYTES)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert_eq!(fixture.taken(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_request_waits_for_room_instead_of_being_refused() {
    for path in [PRODUCE, PRODUCE_STREAM] {
        let mut fixture = Fixture::new();
        let taken = fixture.room.take(&Arc::default(), 90 * KIB).unwrap();
        let mut call = fixture.call(path, &Arc::default()).await;
        let mut first = message(70 * KIB);
        let rest = first.split_off(KIB);
        call.receive(first).await.unwrap();
        let draining = async {
            sleep(10 * LOOK_AGAIN).await;
            drop(taken);
        };
        tokio::join!(call.receive(rest), draining).0.unwrap();
    }
}

#[tokio::test]
async fn an_announcement_takes_no_room() {
    let mut fixture = Fixture::new();
    let connection = Arc::default();
    for path in [PRODUCE, PRODUCE_STREAM] {
        let mut call = fixture.call(path, &connection).await;
        call.receive(vec![0, 0xff, 0xff, 0xff, 0xff]).await.unwrap();
        call.read_on();
        assert_eq!(fixture.taken(), 0);
    }
}

proptest! {
    #[test]
    fn messages_end_where_they_do_however_they_are_cut(
        lengths in proptest::collection::vec(0usize..40, 1..20),
        cuts in proptest::collection::vec(1usize..30, 1..20),
    ) {
        let mut ends = vec![0];
        let mut bytes = Vec::new();
        for length in lengths {
            bytes.extend(message(PREFIX_BYTES + length));
            ends.push(bytes.len());
        }
        let mut messages = Messages::default();
        let mut at = 0;
        for cut in cuts.into_iter().cycle() {
            let to = bytes.len().min(at + cut);
            messages.see(&bytes[at..to]);
            at = to;
            let end = ends.iter().rfind(|end| **end <= at).unwrap();
            prop_assert_eq!(messages.begun, at - end);
            if at == bytes.len() {
                break;
            }
        }
    }
}
