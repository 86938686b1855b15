//! Revocation lists: what they refuse, and files that cannot be loaded.

use kelda_server::{config::secrets::CLIENT_CRL, telemetry::clock::now_ms};
use kelda_tls::{Invalid, Revocations, pem};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject as _};
use support::{
    secure::{Caller, Secrets, SecureNode},
    wait::{eventually, soon},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::who;

/// Four certificates and three lists, as `openssl ca` writes them.
const OPENSSL: &str = include_str!("openssl.pem");

fn chain(caller: &Caller) -> Vec<CertificateDer<'static>> {
    pem::certificates(&caller.certificate.as_ref().unwrap().certificate).unwrap()
}

fn list_of(secrets: &Secrets, caller: &Caller) -> String {
    let list = secrets.authority.revoke(None, &chain(caller), now_ms());
    list.unwrap()
}

async fn assert_refused_as_revoked(caller: &Caller, node: &SecureNode) {
    let mut stream = caller.connect(node.address()).await.unwrap();
    let error = soon("the alert", stream.read_u8()).await.unwrap_err();
    assert!(error.to_string().contains("CertificateRevoked"), "{error}");
}

#[test]
fn the_lists_of_openssl_revoke_clients_and_intermediate_cas() {
    let [root, team, kept, lost] = pem::certificates(OPENSSL).unwrap().try_into().unwrap();
    let lists = Vec::from_iter(OPENSSL.split_inclusive("-----END X509 CRL-----\n"));
    let (both, only_root) = ([root.clone(), team.clone()], [root]);
    let revoked = |file: &[u8], trusted: &[_], sent: &[_]| {
        let revocations = Revocations::parse(file, trusted).unwrap();
        [&kept, &lost].map(|it| revocations.covers(it, sent))
    };
    let der = CertificateRevocationListDer::from_pem_slice(lists[1].as_bytes()).unwrap();
    for (trusted, sent) in [(&both[..], &[][..]), (&only_root, &[team])] {
        assert_eq!(revoked(lists[0].as_bytes(), trusted, sent), [false; 2]);
        let joined = lists[..2].concat();
        assert_eq!(revoked(joined.as_bytes(), trusted, sent), [false, true]);
        assert_eq!(revoked(&der, trusted, sent), [false, true]);
        assert_eq!(revoked(lists[2].as_bytes(), trusted, sent), [true; 2]);
    }

    let mistake = |file: &[u8]| Revocations::parse(file, &both).unwrap_err();
    let mut changed = der.to_vec();
    // The serial number 200, as DER.
    let at = der.windows(4).position(|it| it == [2, 2, 0, 200]).unwrap();
    changed[at + 3] = 201;
    assert_eq!(mistake(&changed), Invalid::RevocationListSignature);
    assert_eq!(mistake(&der[..100]), Invalid::RevocationList);
    assert_eq!(mistake(&lists[1].as_bytes()[..200]), Invalid::Pem);
    assert_eq!(mistake(b""), Invalid::NoRevocationList);
}

#[tokio::test]
async fn a_revocation_closes_the_connections_of_its_certificate_and_no_others() {
    let node = SecureNode::start().await;
    let [lost, kept] = [(); 2].map(|()| node.secrets.certified("app", &[]));
    let open = kept.channel(node.address());
    who(&open).await.unwrap();
    let mut idle = lost.connect(node.address()).await.unwrap();
    let request = b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n";
    idle.write_all(request).await.unwrap();
    idle.read_u8().await.unwrap();
    // It needs no credentials, so only the end of its connection ends it.
    let mut health = HealthClient::new(lost.channel(node.address()));
    let watched = health.watch(HealthCheckRequest::default()).await;
    let mut states = watched.unwrap().into_inner();
    states.message().await.unwrap();

    let list = list_of(&node.secrets, &lost);
    node.secrets.write(CLIENT_CRL, &list);
    let _ = soon("the idle one is closed", idle.read_to_end(&mut Vec::new())).await;
    let ended = soon("the busy one is closed", states.message()).await;
    assert!(!matches!(ended, Ok(Some(_))), "{ended:?}");
    assert_refused_as_revoked(&lost, &node).await;
    assert_eq!(who(&open).await.unwrap(), "cert:app");
    who(&kept.channel(node.address())).await.unwrap();

    node.secrets.write(CLIENT_CRL, &list[..100]);
    eventually("the damage is reported", async || {
        let series = r#"kelda_secret_reload_failing{file="client_crl"}"#;
        node.metric(series).await.filter(|it| *it == 1.0)
    })
    .await;
    assert_refused_as_revoked(&lost, &node).await;
    let count = node.metric("kelda_tls_revoked_certificates").await;
    assert_eq!(count, Some(1.0));
    let error = node.secrets.config().check_certificates().unwrap_err();
    assert!(error.to_string().contains(CLIENT_CRL), "{error}");
}

#[tokio::test]
async fn a_node_starts_with_the_list_that_its_flag_names() {
    let secrets = Secrets::generate();
    let lost = secrets.certified("app", &[]);
    secrets.write("own.crl", list_of(&secrets, &lost));
    let file = secrets.file("own.crl");
    let node = SecureNode::start_on(secrets, |it| it.tls_client_crl_file = Some(file)).await;
    assert_refused_as_revoked(&lost, &node).await;
}

#[test]
fn a_ca_adds_to_its_own_list_and_keeps_those_of_others() {
    let (own, other) = (Secrets::generate(), Secrets::generate());
    let callers = [&other, &own, &own, &own].map(|it| it.certified("app", &[]));
    let mut file = list_of(&other, &callers[0]);
    for caller in [&callers[1], &callers[2], &callers[1]] {
        let revoked = own
            .authority
            .revoke(Some(file.as_bytes()), &chain(caller), now_ms());
        file = revoked.unwrap();
    }
    let trusted = pem::certificates(&(own.ca() + &other.ca())).unwrap();
    let revocations = Revocations::parse(file.as_bytes(), &trusted).unwrap();
    let covered = callers.map(|it| revocations.covers(&chain(&it)[0], &[]));
    assert_eq!(covered, [true, true, true, false]);
    assert_eq!(file.matches("BEGIN").count(), 2);
}
