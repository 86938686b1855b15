use tokio::io::duplex;

use super::*;

const OURS: Key = Key([1; 32]);
const OTHER: Key = Key([2; 32]);

/// Whether the caller and the callee complete their handshakes.
async fn handshake(caller: Tls, callee: Vec<Tls>) -> (bool, bool) {
    let (here, there) = duplex(64 << 10);
    let keys = callee.into_iter().map(Box::new);
    let (connected, accepted) = tokio::join!(caller.connect(here), accept(there, keys));
    (connected.is_ok(), accepted.is_ok())
}

#[test]
fn the_derivation_never_changes() {
    assert_eq!(server_name(&OURS), "3c24d34d99196b62.kelda.invalid");
}

#[tokio::test]
async fn any_key_of_the_callee_connects_and_no_other() {
    for (key, connects) in [(OURS, true), (OTHER, true), (Key([3; 32]), false)] {
        let callee = vec![Tls::new(&OURS), Tls::new(&OTHER)];
        assert_eq!(
            handshake(Tls::new(&key), callee).await,
            (connects, connects)
        );
    }
}

#[tokio::test]
async fn a_callee_that_only_knows_the_fingerprint_is_refused() {
    let callee = Tls::derive(&OTHER, &server_name(&OURS)).expect("derived");
    assert_eq!(
        handshake(Tls::new(&OURS), vec![callee]).await,
        (false, false)
    );
}

/// Otherwise the connection would outlive the key that opened it.
#[tokio::test]
async fn a_caller_cannot_name_one_key_and_prove_another() {
    let (mut caller, other) = (Tls::new(&OURS), Tls::new(&OTHER));
    Arc::make_mut(&mut caller.client).client_auth_cert_resolver =
        Arc::clone(&other.client.client_auth_cert_resolver);
    let (_, accepted) = handshake(caller, vec![Tls::new(&OURS), other]).await;
    assert!(!accepted);
}
