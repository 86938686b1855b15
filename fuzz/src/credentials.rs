//! Credentials, and the files and documents that they are checked against.
//!
//! Random bytes never make a certificate or a signed token, so the input is an edit of a valid sample.

#[path = "../../server/admission/src/auth/parse.rs"]
mod parse;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use kelda_jwt::{KeySet, Rules, Subjects, Verified};
use kelda_proto::v1;
use kelda_tls::{CertificateInfo, Fault, Refused, peer::Key, pem};
use kelda_types::access::{Grant, Principal};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::edit::Edit;

const ISSUER: &str = "https://id";
const HEADER: &str = r#"{"alg":"EdDSA","kid":"a"}"#;
const CLAIMS: &str = r#"{"iss":"https://id","aud":"k","sub":"a","nbf":1,"exp":9,"g":{"h":["b"]}}"#;
const NOW_MS: i64 = 5_000;
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----
MIIBYTCCAROgAwIBAgIUBd/isY6DGxtSXzhqbbXKNLlGEIIwBQYDK2VwMBwxDDAK
BgNVBAoMA29wczEMMAoGA1UEAwwDYXBwMB4XDTI2MTIyNzIxNDgyOFoXDTM2MTIy
NDIxNDgyOFowHDEMMAoGA1UECgwDb3BzMQwwCgYDVQQDDANhcHAwKjAFBgMrZXAD
IQCQaWCs5TnHx73aw8Bm2LQhx55I74t31dwAOZ+IZJdgj6NnMGUwHQYDVR0OBBYE
FKFRXRYvzp1AeIxpbEQGRaBLePa9MB8GA1UdIwQYMBaAFKFRXRYvzp1AeIxpbEQG
RaBLePa9MA8GA1UdEwEB/wQFMAMBAf8wEgYDVR0RBAswCYIBYYcEfwAAATAFBgMr
ZXADQQCaQBmcH9JRW5L5sckFBIo0kjn9XOdUT2x+8yO0/Q+h6qV0Qq+ynLO/7onA
BeiT2RC0HbCa5Ga6NZagkJN2L2wL
-----END CERTIFICATE-----
";

/// An edit of the sample of one parser.
pub fn credentials(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    let checks: [fn(&Edit<'_>); 9] = [
        token,
        claims,
        key_set,
        secrets,
        grants,
        certificate,
        key,
        super::buckets::buckets,
        super::sasl::sasl,
    ];
    checks[kind % checks.len()](&edit);
}

fn token(edit: &Edit<'_>) {
    let valid = sign(HEADER, CLAIMS);
    let edited = edit.text(&valid);
    assert_eq!(verify(&edited, &keys()).is_some(), edited == valid);
    verify(&sign(&edit.text(HEADER), CLAIMS), &keys());
}

fn claims(edit: &Edit<'_>) {
    let claims = edit.text(CLAIMS);
    let Some(verified) = verify(&sign(HEADER, &claims), &keys()) else {
        return assert_ne!(claims, CLAIMS);
    };
    let claims: Value = serde_json::from_str(&claims).expect("valid claims are JSON");
    let audiences = claims["aud"].as_array();
    assert!(claims["aud"] == "k" || audiences.is_some_and(|it| it.contains(&json!("k"))));
    assert!(claims["iss"] == ISSUER && verified.expire_time_ms > NOW_MS);
    let principal = &verified.identity.principal;
    assert_eq!(Principal::parse(principal.as_str()).as_ref(), Ok(principal));
}

fn key_set(edit: &Edit<'_>) {
    let keys = edit.text(&keys());
    for algorithm in ["RS256", "ES256", "HS256", "none"] {
        let header = HEADER.replace("EdDSA", algorithm);
        assert!(verify(&sign(&header, CLAIMS), &keys).is_none());
    }
    verify(&sign(HEADER, CLAIMS), &keys);
}

fn secrets(edit: &Edit<'_>) {
    for header in ["Bearer kelda_00", "Basic YTpi"] {
        let _ = parse::secret(&edit.bytes(header.as_bytes()));
    }
    let line = edit.text(&"a1".repeat(32));
    let _ = parse::hashes(&line);
    if let Some(key) = Key::parse(&line).filter(|_| line.trim().len() == 64) {
        let digits = key.0.map(|byte| format!("{byte:02x}")).concat();
        assert!(digits.eq_ignore_ascii_case(line.trim()));
    }
}

/// Names are stored as text, so each must be read back as itself.
fn grants(edit: &Edit<'_>) {
    for sample in ["app", "cert-group:a", "oidc:https://id#a", "k8s:a/b"] {
        let parsed = Principal::parse_with_issuers(&edit.text(sample), &[ISSUER.to_owned()]);
        if let Ok(principal) = parsed {
            assert_eq!(Principal::parse(principal.as_str()), Ok(principal));
        }
    }
    let encoded = edit.bytes(b"\x0a\x03app\x12\x09\x08\x02\x10\x01\x1a\x01t\x20\x01");
    if let Some(Ok(grant)) = super::decode::<v1::Grant>(&encoded).map(|it| Grant::try_from(&it)) {
        assert_eq!(Grant::try_from(&v1::Grant::from(&grant)), Ok(grant));
    }
}

fn certificate(edit: &Edit<'_>) {
    let text = edit.text(CERTIFICATE);
    let _ = CertificateInfo::of_pem(&text);
    let _ = pem::private_key(&text.replace("CERTIFICATE", "PRIVATE KEY"));
    let valid = pem::certificates(CERTIFICATE).expect("the sample is valid");
    if let Ok(certificate) = CertificateInfo::of_der(&edit.bytes(&valid[0])) {
        let _ = certificate.expires_soon(NOW_MS);
    }
    let chain = [edit.bytes(&valid[0]).into(), valid[0].clone()];
    for fault in [Fault::Expired, Fault::Signature, Fault::Malformed] {
        let refused = Refused::new(fault, &chain, &valid);
        assert!(!(refused.cause() + &refused.subject + &refused.issuer).contains(char::is_control));
    }
    let marked = [
        &valid[0][..],
        b"\x30\x0c\x30\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x01",
    ]
    .concat();
    let _ = pem::certificates(&section("TRUSTED CERTIFICATE", &edit.bytes(&marked)));
}

/// A key as Java writes it, and as much of a certificate as has its public point.
fn key(edit: &Edit<'_>) {
    // The point of the private key 1 is the generator of P-256.
    let point =
        "BGsX0fLhLEJH+Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT+NC4v4af5uO5+tKfA+eFivOM1drMV7Oy7ZAaDe/UfU=";
    let point = STANDARD.decode(point).expect("the sample is valid");
    let curve: &[u8] =
        b"\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let key = [
        b"\x30\x22\x02\x01\x00",
        curve,
        b"\x04\x08\x30\x06\x02\x01\x01\x04\x01\x01",
    ]
    .concat();
    let fields = b"\x30\x69\x30\x67\xa0\0\x02\0\x30\0\x30\0\x30\0\x30\0\x30\x59";
    let certificate = [fields, curve, b"\x03\x42\x00", &point].concat();
    let load = |certificate: &[u8], key: &[u8]| {
        let _ = pem::keystore_advice(key);
        pem::key_of(
            &mut [certificate.to_vec().into()],
            &section("PRIVATE KEY", key),
        )
    };
    assert!(load(&certificate, &key).is_ok());
    let _ = load(&edit.bytes(&certificate), &key);
    let _ = load(&certificate, &edit.bytes(&key));
}

fn section(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        STANDARD.encode(der)
    )
}

fn signer() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("any seed is valid")
}

fn keys() -> String {
    let x = URL_SAFE_NO_PAD.encode(signer().public_key());
    let keys = json!({"keys": [
        {"kty": "OKP", "crv": "Ed25519", "kid": "a", "use": "sig", "x": x},
        {"kty": "EC", "crv": "P-256", "x": x, "y": "AQ"},
        {"kty": "RSA", "key_ops": ["verify"], "n": x, "e": "AQAB"},
    ]});
    keys.to_string()
}

fn sign(header: &str, claims: &str) -> String {
    let parts = [header, claims].map(|it| URL_SAFE_NO_PAD.encode(it));
    let message = parts.join(".");
    let signature = URL_SAFE_NO_PAD.encode(signer().sign(message.as_bytes()));
    format!("{message}.{signature}")
}

fn verify(token: &str, keys: &str) -> Option<Verified> {
    let groups_claim = "g.h".to_owned();
    let rules = Rules {
        issuer: ISSUER.to_owned(),
        audience: "k".to_owned(),
        subjects: Subjects::Oidc { groups_claim },
    };
    kelda_jwt::claimed_issuer(token).ok()?;
    let keys = KeySet::parse(keys.as_bytes())?;
    rules.check(token, &keys, NOW_MS).ok()
}
