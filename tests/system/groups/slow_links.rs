//! Members whose connection carries about 100 KB a second.

use std::time::Duration;

use hyper_util::rt::TokioIo;
use kelda_proto::v1::{self, GroupMode::Queue, SettleAction::Ack};
use support::{TestNode, record};
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpSocket,
};
use tonic::transport::{Channel, Endpoint};

use super::{
    calls::*,
    member::{Member, hello},
};

async fn trickle(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut piece = vec![0; 10_000];
    while let length @ 1.. = from.read(&mut piece).await? {
        to.write_all(&piece[..length]).await?;
        tokio::time::sleep(Duration::from_micros(10 * length as u64)).await;
    }
    Ok(())
}

/// A channel that connects only once. Its requests queue up in a buffer, as they do in that of a socket.
async fn slow_channel(node: &TestNode) -> Channel {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(16 << 10).unwrap();
    let far = socket.connect(node.node.address()).await.unwrap();
    let (client, near) = io::duplex(1 << 20);
    let ((near_reader, near_writer), (far_reader, far_writer)) =
        (io::split(near), far.into_split());
    tokio::spawn(trickle(near_reader, far_writer));
    tokio::spawn(trickle(far_reader, near_writer));
    let mut client = Some(TokioIo::new(client));
    let connector = tower::service_fn(move |_| {
        std::future::ready(client.take().ok_or(io::Error::other("it was lost")))
    });
    let endpoint = Endpoint::from_static("http://localhost");
    endpoint.connect_with_connector(connector).await.unwrap()
}

/// A record that is on its way for twice as long as the session and the lease of [`hasty`].
fn large() -> Vec<v1::LogRecord> {
    vec![record(&"x".repeat(800_000))]
}

fn hasty() -> v1::SubscribeHello {
    v1::SubscribeHello {
        session_timeout_ms: 4000,
        processing_timeout_ms: 4000,
        config: Some(v1::QueueConfig {
            lease_ms: Some(4000),
            ..patient()
        }),
        ..hello(Queue)
    }
}

#[tokio::test]
async fn a_lease_lasts_while_its_record_is_on_its_way() {
    let (node, _group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, large()).await;
    let mut member = Member::join(&slow_channel(&node).await, hasty()).await;
    let lease = member.take_one().await;
    assert_eq!(member.settle(all(&[lease], Ack)).await, taken(1));
}

#[tokio::test]
async fn a_member_stays_while_its_heartbeats_wait_behind_an_upload() {
    let (node, _group) = start(1, 0).await;
    node.create_topic("outputs", 1).await;
    let channel = slow_channel(&node).await;
    let mut member = Member::join(&channel, hasty()).await;
    produce(&channel, "outputs", 0, large()).await;
    produce(&node.channel, TOPIC, 0, numbered(1)).await;
    assert_eq!(values(&member.take(1).await), ["0"]);
}
