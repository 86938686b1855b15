//! Clients whose bytes move slowly.

use std::time::Duration;

use support::{TestNode, secure::SecureNode, wait::soon};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: u8 = 4;
const PING: u8 = 6;
/// HTTP/2 ignores frames of a type that it does not know, so they stand for a request that has no end.
const UNKNOWN: u8 = 200;

fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[..], &[kind, 0, 0, 0, 0, 0], payload].concat()
}

/// Sends 32 KB a second, and returns at the third ping. The node's keepalive pings only a client that is silent.
async fn upload_until_pinged(stream: impl AsyncRead + AsyncWrite) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let upload = async {
        let greeting = [PREFACE, &frame(SETTINGS, &[])].concat();
        writer.write_all(&greeting).await.unwrap();
        for piece in frame(UNKNOWN, &vec![0; 100_000]).chunks(3200).cycle() {
            writer.write_all(piece).await.unwrap();
            writer.flush().await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let pinged = async {
        let mut pings = 0;
        while pings < 3 {
            let mut header = [0; 9];
            reader.read_exact(&mut header).await.unwrap();
            let mut payload = vec![0; u16::from_be_bytes([header[1], header[2]]).into()];
            reader.read_exact(&mut payload).await.unwrap();
            pings += usize::from(header[3..5] == [PING, 0]);
        }
    };
    tokio::select! {
        () = upload => unreachable!("it has no end"),
        () = soon("three pings", pinged) => {}
    }
}

#[tokio::test]
async fn a_client_gets_pings_during_a_slow_upload_with_and_without_tls() {
    let (plain, secure) = tokio::join!(TestNode::ephemeral(), SecureNode::start());
    let plain_stream = TcpStream::connect(plain.node.address()).await.unwrap();
    let caller = secure.secrets.anonymous();
    let tls_stream = caller.connect(secure.address()).await.unwrap();
    tokio::join!(
        upload_until_pinged(plain_stream),
        upload_until_pinged(tls_stream)
    );
}
