//! A node warns of each certificate that it refuses.

use std::{fs, net::SocketAddr, sync::Arc};

use kelda_server::{
    config::secrets::{CLIENT_CA, CLIENT_CRL, KEY},
    telemetry::clock::now_ms,
};
use kelda_tls::{Issued, pem};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use support::{
    cluster::{Cluster, Options, Ports},
    secure::{Secrets, shake_hands},
    wait::{eventually, soon},
};
use tokio::io::AsyncReadExt as _;

use super::{
    days,
    files::{has_openssl_3, openssl},
};

const AS_CA: &str = "-addext basicConstraints=CA:TRUE";
const BY_ROOT: &str = "-CA ca.crt -CAkey operator/ca.key";

/// Shows a certificate, even one that rustls would not load, and waits for the refusal.
async fn show(secrets: &Secrets, issued: &Issued, address: SocketAddr) {
    let keys = kelda_tls::provider().key_provider;
    let key = keys.load_private_key(pem::private_key(&issued.key).unwrap());
    let own = CertifiedKey::new(
        pem::certificates(&issued.certificate).unwrap(),
        key.unwrap(),
    );
    let mut config = secrets.anonymous().tls_config();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own));
    if let Ok(mut stream) = shake_hands(config, address).await {
        assert!(soon("the refusal", stream.read_u8()).await.is_err());
    }
}

/// Adds CAs to the trusted ones. Returns certificates, each with its common name and a part of its cause.
fn of_openssl(secrets: &Secrets) -> Vec<(Issued, &'static str, &'static str)> {
    let mut trusted = secrets.ca();
    for (name, how) in [
        ("p521", "ec -pkeyopt ec_paramgen_curve:P-521"),
        ("small", "rsa:1024"),
        (
            "uri",
            "ed25519 -addext nameConstraints=permitted;URI:a.example",
        ),
        (
            "dns",
            "ed25519 -addext nameConstraints=permitted;DNS:b.example",
        ),
        ("middle", &format!("ed25519 {BY_ROOT}")),
    ] {
        let make = format!("req -x509 -nodes -keyout {name}.key -subj /CN={name}-ca {AS_CA}");
        let certificate = openssl(secrets, &format!("{make} -newkey {how}"));
        secrets.write(&format!("{name}.crt"), &certificate);
        if name != "middle" {
            trusted += &certificate;
        }
    }
    secrets.write(CLIENT_CA, trusted);
    let key = fs::read_to_string(secrets.file(KEY)).unwrap();
    let names = "-addext subjectAltName=DNS:a.example,URI:spiffe://a.example/app";
    let by = |ca: &str| format!("-CA {ca}.crt -CAkey {ca}.key {names}");
    let mut cases = vec![
        ("p521", by("p521"), "P-521 key"),
        ("small", by("small"), "RSA key that is too small"),
        ("uri", by("uri"), "name constraints on URIs"),
        ("dns", by("dns"), "name constraints of a CA do not allow"),
        ("alone", by("middle"), "intermediate certificate is missing"),
        ("stranger", names.to_owned(), "self-signed"),
        (
            "long-hash",
            format!("{BY_ROOT} {names} -sha512"),
            "ECDSA with SHA-512",
        ),
        ("old-hash", format!("{BY_ROOT} {names} -sha1"), "SHA-1"),
        ("authority", format!("{BY_ROOT} {AS_CA}"), "CA:TRUE"),
        (
            "server",
            format!("{BY_ROOT} -addext extendedKeyUsage=serverAuth"),
            "clientAuth",
        ),
        (
            "critical",
            format!("{BY_ROOT} -addext 1.2.3=critical,ASN1:NULL"),
            "critical extension",
        ),
    ];
    // Later releases write version 3 unless they are asked not to.
    let knows_flag = !openssl(secrets, "version").starts_with("OpenSSL 3.0.")
        && !openssl(secrets, "version").starts_with("OpenSSL 3.1.");
    let flag = if knows_flag { "-x509v1" } else { "" };
    cases.push(("first", format!("{BY_ROOT} {flag}"), "version 1"));
    let issued = cases.into_iter().map(|(name, how, cause)| {
        let sign = format!("req -x509 -key tls.key -subj /CN={name} {how}");
        let (certificate, key) = (openssl(secrets, &sign), key.clone());
        (Issued { certificate, key }, name, cause)
    });
    issued.collect()
}

#[tokio::test]
async fn each_refused_certificate_is_named_once_with_its_cause() {
    if !has_openssl_3() {
        return;
    }
    let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
    let client = |name, from, until| {
        secrets
            .authority
            .client(name, &[], days(from, until))
            .unwrap()
    };
    let lost = client("lost", 0, 1);
    let chain = pem::certificates(&lost.certificate).unwrap();
    secrets.write(
        CLIENT_CRL,
        secrets.authority.revoke(None, &chain, now_ms()).unwrap(),
    );
    let mut cases = of_openssl(&secrets);
    cases.extend([
        (lost, "lost", "was revoked"),
        (client("late", -2, -1), "late", "has expired"),
        (client("early\nforged line", 1, 2), "early", "not valid yet"),
    ]);
    cluster.add(Options {
        arguments: secrets.arguments(),
        ..Options::new("node1", &Ports::cluster())
    });
    cluster[0].start();
    let (node, caller) = (&cluster[0], secrets.anonymous());
    eventually("it listens", async || {
        caller.connect(node.address()).await.ok()
    })
    .await;
    let warnings = |parts: &[&str]| {
        let is_meant =
            |line: &&str| line.contains("WARN") && parts.iter().all(|it| line.contains(it));
        node.log().lines().filter(is_meant).count()
    };
    for (issued, name, cause) in &cases {
        for _ in 0..2 {
            show(&secrets, issued, node.address()).await;
        }
        let parts = [
            "refused a client",
            &format!("CN={name}"),
            cause,
            "issuer",
            "127.0.0.1",
        ];
        eventually(cause, async || (warnings(&parts) > 0).then_some(())).await;
    }
    assert_eq!(warnings(&["refused a client"]), cases.len());
    assert!(node.log().lines().all(|it| !it.starts_with("forged")));
    assert_eq!(warnings(&["no client of a CA can connect"]), 2);

    eventually("the warning of the other port", async || {
        // It may not listen yet.
        let _ = caller.connect(node.peer_address().unwrap()).await;
        (warnings(&["cluster keys", "127.0.0.1"]) == 1).then_some(())
    })
    .await;
}
