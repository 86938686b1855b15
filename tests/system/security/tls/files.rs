//! Certificates and keys as people have them, and as Kelda issues them.

use std::{fs, process::Command};

use kelda_server::{
    config::secrets::{ADMIN_HASHES, CERTIFICATE, CLIENT_CA, KEY},
    node::Node,
    telemetry::clock::now_ms,
};
use kelda_tls::{Authority, CertificateInfo, Invalid, IssueError, Issued};
use support::secure::{Caller, Secrets, SecureNode};

use super::{DAY_MS, days, who};

const BY_ROOT: &str = "-CA ca.crt -CAkey operator/ca.key";

/// Skips the test unless `openssl` has the options of OpenSSL 3. That of macOS is LibreSSL.
pub(super) fn has_openssl_3() -> bool {
    let version = Command::new("openssl").arg("version").output();
    let version = version.expect("openssl is installed").stdout;
    let is_older = version.starts_with(b"LibreSSL") || version.starts_with(b"OpenSSL 1.");
    if is_older {
        support::skip("needs OpenSSL 3");
    }
    !is_older
}

/// Runs it in the directory, and returns what it prints.
pub(super) fn openssl(secrets: &Secrets, arguments: &str) -> String {
    let mut command = Command::new("openssl");
    command
        .current_dir(secrets.path())
        .env("OPENSSL_CONF", "/dev/null");
    let output = command
        .args(arguments.split_whitespace())
        .output()
        .expect("openssl is installed");
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

fn info(issued: &Issued) -> CertificateInfo {
    CertificateInfo::of_pem(&issued.certificate)
        .expect("a certificate")
        .remove(0)
}

#[tokio::test]
async fn keys_of_all_common_kinds_and_formats_are_served() {
    if !has_openssl_3() {
        return;
    }
    for generate in [
        "genrsa -traditional 2048",
        "genrsa 2048",
        "ecparam -genkey -name prime256v1",
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384",
        "genpkey -algorithm ed25519",
    ] {
        let secrets = Secrets::generate();
        secrets.write(KEY, openssl(&secrets, generate));
        let sign = format!(
            "req -x509 -key tls.key -subj /CN=n -addext subjectAltName=DNS:localhost {BY_ROOT}"
        );
        secrets.write(CERTIFICATE, openssl(&secrets, &sign));
        let node = SecureNode::start_on(secrets, |_| {}).await;
        who(&node.admin()).await.expect(generate);
        node.node.shutdown().await;
    }
}

#[tokio::test]
async fn chains_work_for_nodes_in_any_order_and_for_clients() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    let ca = "req -x509 -addext basicConstraints=critical,CA:TRUE";
    let root = openssl(
        &secrets,
        &format!("{ca} -key operator/ca.key -subj /CN=root"),
    );
    secrets.write("ca.crt", &root);
    secrets.write(CLIENT_CA, &root);
    let middle = openssl(
        &secrets,
        &format!("{ca} -key tls.key -subj /CN=middle {BY_ROOT}"),
    );
    let authority =
        Authority::load(&middle, &fs::read_to_string(secrets.file(KEY)).unwrap()).unwrap();
    let mut server = authority
        .server(&["localhost".to_owned()], days(0, 9))
        .unwrap();
    let mut client = authority.client("app", &[], days(0, 9)).unwrap();
    server.certificate.insert_str(0, &middle);
    client.certificate.push_str(&middle);
    secrets.install(&server);
    let node = SecureNode::start_on(secrets, |_| {}).await;
    let caller = Caller {
        ca: root,
        authorization: None,
        certificate: Some(client),
    };
    assert_eq!(
        who(&caller.channel(node.address())).await.unwrap(),
        "cert:app"
    );
}

#[test]
fn a_file_is_the_same_however_it_was_saved() {
    let secrets = Secrets::generate();
    let issued = secrets.server(&[], days(0, 90));
    let parts = [issued.key, issued.certificate, secrets.ca()];
    let load = |bytes: &[u8]| {
        secrets.write(CERTIFICATE, bytes);
        secrets.write(KEY, bytes);
        secrets.config().check_certificates().unwrap()
    };
    let expected = load(parts.concat().as_bytes());
    assert_eq!(expected.len(), 3);
    let windows = format!("\u{feff}{}", parts.join("\u{feff}").replace('\n', "\r\n"));
    for saved in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
        parts.concat().replace('\n', " \n    ").into_bytes(),
        parts
            .join("Bag Attributes\n  localKeyID: 01\n\n# next\n")
            .into_bytes(),
        parts.each_ref().map(|it| it.trim()).concat().into_bytes(),
    ] {
        assert_eq!(load(&saved), expected);
    }
}

#[tokio::test]
async fn a_file_that_cannot_be_used_stops_the_start_with_its_name_and_without_its_text() {
    if !has_openssl_3() {
        return;
    }
    let other = Secrets::generate();
    let (ca, key) = (other.ca(), other.authority.pem().key.clone());
    let encrypt = "pkey -in tls.key -aes128 -passout pass:test";
    for (file, text, expected) in [
        (KEY, openssl(&other, encrypt), "passphrase"),
        (
            KEY,
            openssl(&other, &format!("{encrypt} -traditional")),
            "passphrase",
        ),
        (KEY, openssl(&other, "genrsa 1024"), "2048 to 4096 bits"),
        (KEY, key.clone(), "does not belong"),
        (KEY, key[..120].to_owned(), "cut off"),
        (KEY, ca.clone(), "no BEGIN PRIVATE KEY"),
        (CERTIFICATE, key.clone(), "no BEGIN CERTIFICATE"),
        (CERTIFICATE, "\n".repeat(2 << 20), "at most 1 MiB"),
        (CLIENT_CA, String::new(), "no BEGIN CERTIFICATE"),
        (CLIENT_CA, format!("{ca}{}", &ca[1..]), "damaged"),
        (ADMIN_HASHES, other.admin_token.clone(), "line 1"),
    ] {
        let secrets = Secrets::generate();
        secrets.write(file, &text);
        let error = Node::start(secrets.config())
            .await
            .err()
            .expect(expected)
            .to_string();
        assert!(error.contains(file) && error.contains(expected), "{error}");
        assert!(
            text.lines()
                .all(|line| line.len() < 16 || !error.contains(line))
        );
    }
}

#[test]
fn a_client_is_named_by_its_spiffe_id_common_name_uri_or_dns_name() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    for (subject, names, expected) in [
        (
            "/CN=app",
            "DNS:a.example,URI:spiffe://prod/app",
            Some("spiffe://prod/app"),
        ),
        ("/CN=Users/CN=app", "DNS:a.example,URI:urn:a", Some("app")),
        ("", "DNS:a.example,URI:urn:a", Some("urn:a")),
        ("", "IP:127.0.0.1,DNS:A.example", Some("a.example")),
        ("", "IP:127.0.0.1", None),
    ] {
        let sign = format!(
            "req -x509 -key tls.key -subj /O=a/O=b{subject} -addext subjectAltName={names}"
        );
        let info = CertificateInfo::of_pem(&openssl(&secrets, &sign))
            .unwrap()
            .remove(0);
        assert_eq!(info.name.as_deref(), expected);
        assert_eq!(info.organizations, ["a", "b"]);
    }
}

#[test]
fn issued_certificates_pass_the_strict_rules_of_python_and_apple() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    let client = secrets.certified("app", &["a", "b"]).certificate.unwrap();
    assert_eq!(info(&client).organizations, ["a", "b"]);
    secrets.write("app.crt", &client.certificate);
    secrets.write("bundle.crt", Secrets::generate().ca() + &secrets.ca());
    for purpose in [
        "sslclient app.crt",
        "sslserver -verify_hostname localhost -verify_ip ::1 tls.crt",
    ] {
        openssl(
            &secrets,
            &format!("verify -x509_strict -CAfile bundle.crt -purpose {purpose}"),
        );
    }
    for file in ["ca.crt", "tls.crt", "app.crt"] {
        assert!(openssl(&secrets, &format!("x509 -text -in {file}")).contains("P-256"));
    }
    let server = secrets.config().check_certificates().unwrap().remove(0);
    assert!(server.expire_time_ms - server.start_time_ms <= 825 * DAY_MS);
    assert!(
        server.is_valid_at(now_ms() - 600_000),
        "clocks may be behind"
    );
}

#[test]
fn a_ca_signs_nothing_that_would_not_work() {
    let authority = Authority::generate(days(0, 10)).unwrap();
    let client = authority.client("app", &[], days(0, 20)).unwrap();
    assert_eq!(
        info(&client).expire_time_ms,
        info(authority.pem()).expire_time_ms
    );
    assert!(!format!("{client:?}").contains("KEY"));
    assert!(matches!(
        authority.client("app", &[], days(11, 12)),
        Err(IssueError::Expired)
    ));
    assert!(matches!(
        authority.client("", &[], days(0, 1)),
        Err(IssueError::Name(_))
    ));
    for host in ["", "a:8080", "https://a", "a b", "*"] {
        assert!(
            authority.server(&[host.to_owned()], days(0, 1)).is_err(),
            "{host}"
        );
    }
    let load = |certificate| Authority::load(certificate, &client.key).err();
    assert!(matches!(
        load(&client.certificate),
        Some(IssueError::NoAuthority)
    ));
    assert!(matches!(
        load(&authority.pem().certificate),
        Some(IssueError::Invalid(Invalid::Mismatch))
    ));
}

#[test]
fn a_certificate_expires_soon_only_after_its_renewal_was_due() {
    let secrets = Secrets::generate();
    for (from, until, is_soon) in [
        (-700, 31, false),
        (-700, 29, true),
        (-61, 29, false),
        (-70, 20, true),
        (0, 1, false),
        (-2, -1, true),
    ] {
        let info = info(&secrets.server(&[], days(from, until)));
        assert_eq!(info.expires_soon(now_ms()), is_soon, "{from} {until}");
    }
}
