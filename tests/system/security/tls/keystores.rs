//! Keys, certificates and names as Java, Windows and OpenSSL write them.

use std::fs;

use kelda_client::Client;
use kelda_server::config::secrets::{CERTIFICATE, CLIENT_CA, KEY};
use kelda_tls::{
    Authority, CertificateInfo, ClientAuthorities, Invalid, Issued, ServerCertificate, pem,
};
use rcgen::{CertificateParams, DnType, DnValue, KeyPair};
use support::secure::{Caller, Secrets, SecureNode};

use super::{
    days,
    files::{has_openssl_3, openssl},
    who,
};

const BAG: &str = "Bag Attributes\n    friendlyName: app\n    localKeyID: 54 69\nKey Attributes: <No Attributes>\n";

/// A key without its public point, as SEC1 and as PKCS #8. The file `key` has it whole.
fn keys_of_java(secrets: &Secrets, curve: &str) -> [String; 2] {
    openssl(
        secrets,
        &format!("ecparam -genkey -noout -name {curve} -out key"),
    );
    let sec1 = openssl(secrets, "ec -in key -no_public");
    secrets.write("sec1", &sec1);
    let pkcs8 = openssl(secrets, "pkcs8 -topk8 -nocrypt -in sec1");
    [sec1, pkcs8].map(|it| format!("{BAG}{it}"))
}

#[tokio::test]
async fn a_key_without_its_public_point_works_for_nodes_cas_and_the_library() {
    if !has_openssl_3() {
        return;
    }
    for (curve, format) in [("prime256v1", 1), ("secp384r1", 0)] {
        let secrets = Secrets::generate();
        let keys = keys_of_java(&secrets, curve);
        let sign = "req -x509 -key key -subj /CN=java -addext subjectAltName=DNS:localhost";
        let leaf = openssl(
            &secrets,
            &format!("{sign} -CA ca.crt -CAkey operator/ca.key"),
        );
        let ca = openssl(
            &secrets,
            &format!("{sign} -addext basicConstraints=CA:TRUE"),
        );
        for key in &keys {
            let authority = Authority::load(&ca, key).expect(curve);
            authority.client("app", &[], days(0, 1)).expect(curve);
            let other = ServerCertificate::from_pem(&secrets.ca(), key);
            assert_eq!(other.err(), Some(Invalid::Mismatch));
        }
        let issued = Issued {
            certificate: format!("{BAG}{}{BAG}{leaf}", secrets.ca()),
            key: keys[format].clone(),
        };
        secrets.install(&issued);
        let node = SecureNode::start_on(secrets, |_| {}).await;
        let caller = Caller {
            certificate: Some(issued),
            ..node.secrets.anonymous()
        };
        let client = caller.client(node.address()).await;
        assert_eq!(
            client.auth().who_am_i().await.unwrap().principal,
            "cert:java"
        );
        node.node.shutdown().await;
    }
}

#[tokio::test]
async fn a_keystore_gets_the_command_that_converts_it() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    openssl(
        &secrets,
        "pkcs12 -export -in tls.crt -inkey tls.key -passout pass:test -out p12",
    );
    let (p12, jks) = (
        fs::read(secrets.file("p12")).unwrap(),
        b"\xfe\xed\xfe\xed\0\0\0\x02".to_vec(),
    );
    for (file, content, command) in [
        (KEY, p12, "openssl pkcs12 -in"),
        (CERTIFICATE, jks, "keytool"),
    ] {
        secrets.write(file, content);
        let error = secrets
            .config()
            .check_certificates()
            .unwrap_err()
            .to_string();
        assert!(error.contains(file) && error.contains(command), "{error}");
        let mut options = secrets.anonymous().options(&[([127, 0, 0, 1], 1).into()]);
        options.tls.as_mut().unwrap().ca_file = Some(secrets.file(file));
        let error = Box::pin(Client::try_connect(options)).await.err().unwrap();
        assert!(error.to_string().contains(command), "{error}");
    }
}

#[tokio::test]
async fn a_trusted_certificate_serves_the_purposes_that_it_is_marked_for() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    let marked = |marks: &str| openssl(&secrets, &format!("x509 -in ca.crt -trustout {marks}"));
    for (marks, for_servers, for_clients) in [
        ("", true, true),
        ("-setalias ours", true, true),
        ("-addtrust clientAuth", false, true),
        (
            "-addtrust anyExtendedKeyUsage -addreject clientAuth",
            true,
            false,
        ),
        ("-addtrust emailProtection", false, false),
    ] {
        let text = marked(marks);
        assert_eq!(pem::certificates(&text).is_ok(), for_servers, "{marks}");
        assert_eq!(
            ClientAuthorities::from_pem(&text).is_ok(),
            for_clients,
            "{marks}"
        );
    }
    secrets.write(CLIENT_CA, marked("-addtrust clientAuth"));
    let caller = Caller {
        ca: marked("-addtrust serverAuth"),
        ..secrets.certified("app", &[])
    };
    let node = SecureNode::start_on(secrets, |_| {}).await;
    let client = caller.client(node.address()).await;
    assert_eq!(
        client.auth().who_am_i().await.unwrap().principal,
        "cert:app"
    );
}

#[test]
fn a_name_is_the_same_in_each_string_type() {
    let key = KeyPair::generate().unwrap();
    for (value, expected) in [
        (DnValue::BmpString("Zoë".try_into().unwrap()), "Zoë"),
        (DnValue::UniversalString("Zoë".try_into().unwrap()), "Zoë"),
        (DnValue::TeletexString("a_b".try_into().unwrap()), "a_b"),
    ] {
        let mut params = CertificateParams::new(["host".to_owned()]).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, value.clone());
        params
            .distinguished_name
            .push(DnType::OrganizationName, value);
        let info = CertificateInfo::of_der(params.self_signed(&key).unwrap().der()).unwrap();
        assert_eq!(info.name.as_deref(), Some(expected));
        assert_eq!(info.organizations, [expected]);
        assert_eq!(info.subject, format!("CN={expected}, O={expected}"));
    }
}

#[tokio::test]
async fn a_self_signed_client_certificate_passes_if_it_is_among_the_cas() {
    if !has_openssl_3() {
        return;
    }
    let secrets = Secrets::generate();
    let key = fs::read_to_string(secrets.file(KEY)).unwrap();
    let sign = "req -x509 -key tls.key -subj /CN=own -addext basicConstraints=CA:TRUE";
    let cases = [
        ("", true),
        ("-addext keyUsage=keyCertSign", false),
        ("-addext extendedKeyUsage=serverAuth", false),
    ];
    let cases = cases.map(|(more, passes)| (openssl(&secrets, &format!("{sign} {more}")), passes));
    secrets.write(
        CLIENT_CA,
        String::from_iter(cases.iter().map(|it| it.0.as_str())),
    );
    let unlisted = (openssl(&secrets, sign), false);
    let node = SecureNode::start_on(secrets, |_| {}).await;
    for (certificate, passes) in cases.into_iter().chain([unlisted]) {
        let key = key.clone();
        let caller = Caller {
            certificate: Some(Issued { certificate, key }),
            ..node.secrets.anonymous()
        };
        let name = who(&caller.channel(node.address())).await.ok();
        assert_eq!(name.as_deref(), passes.then_some("cert:own"));
    }
}
