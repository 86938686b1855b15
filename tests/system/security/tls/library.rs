//! The Rust library at a node whose certificate it cannot verify.

use std::net::SocketAddr;

use kelda_client::{Client, Code};
use support::{
    secure::{Secrets, SecureNode},
    wait::soon,
};

#[tokio::test]
async fn a_wrong_ca_fails_at_once_unless_another_address_may_still_answer() {
    let node = SecureNode::start().await;
    let stranger = Secrets::generate().anonymous();
    for addresses in [&[node.address()][..], &[node.address(); 2]] {
        let connecting = Box::pin(Client::connect(stranger.options(addresses)));
        let error = soon("a refusal", connecting).await.err().expect("refused");
        assert_eq!(
            (error.code(), error.retryable()),
            (Code::Unavailable, false)
        );
        assert!(error.to_string().contains("check the CA file"), "{error}");
    }

    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    socket.bind(any).expect("a port on which nobody listens");
    let addresses = [socket.local_addr().expect("bound"), node.address()];
    let connecting = Box::pin(Client::try_connect(stranger.options(&addresses)));
    let error = soon("a failure", connecting).await.err().expect("refused");
    assert!(error.retryable(), "{error}");
}
