//! The verdict on one token, with given keys at a given time.

use base64::{Engine as _, engine::general_purpose::URL_SAFE};
use kelda_jwt::{KeySet, Refusal, Rules, Subjects, claimed_issuer};
use serde_json::{Value, json};
use support::issuer::{AUDIENCE, Issuer};

const ISSUER: &str = "https://id.example";
const NOW_S: i64 = 1_500;

fn oidc(groups_claim: &str) -> Subjects {
    let groups_claim = groups_claim.to_owned();
    Subjects::Oidc { groups_claim }
}

/// The principal and the groups, as text.
fn judge_as(subjects: Subjects, token: &str, keys: &Value) -> Result<String, Refusal> {
    let rules = Rules {
        issuer: ISSUER.to_owned(),
        audience: AUDIENCE.to_owned(),
        subjects,
    };
    let keys = KeySet::parse(json!({"keys": keys}).to_string().as_bytes()).expect("a key set");
    claimed_issuer(token)?;
    let identity = rules.check(token, &keys, NOW_S * 1_000)?.identity;
    let names = std::iter::once(&identity.principal).chain(identity.groups.iter());
    let names: Vec<_> = names.map(ToString::to_string).collect();
    Ok(names.join(" ").replace(ISSUER, ""))
}

fn judge(token: &str, keys: &Value) -> String {
    judge_as(oidc("groups"), token, keys).unwrap_or_else(|refusal| refusal.to_string())
}

/// Null removes a field.
fn changed(mut object: Value, changes: &Value) -> Value {
    let fields = object.as_object_mut().expect("an object");
    fields.extend(changes.as_object().expect("an object").clone());
    fields.retain(|_, value| !value.is_null());
    object
}

fn claims(changes: &Value) -> Value {
    let valid = json!({"iss": ISSUER, "aud": AUDIENCE, "sub": "ada", "nbf": 1000, "exp": 2000});
    changed(valid, changes)
}

#[tokio::test]
async fn every_claim_is_required_and_checked() {
    let issuer = Issuer::start().await;
    for (changes, expected) in [
        (json!({}), "oidc:#ada"),
        (json!({"iss": null}), "no issuer"),
        (json!({"iss": format!("{ISSUER}/")}), "issuer (iss) is not"),
        (json!({"iss": [ISSUER]}), "malformed"),
        (json!({"aud": null}), "no audience"),
        (json!({"aud": 7}), "no audience"),
        (json!({"aud": []}), "another audience"),
        (json!({"aud": "kelda2"}), "another audience"),
        (json!({"aud": "other", "exp": 1}), "another audience"),
        (json!({"aud": ["other", AUDIENCE]}), "oidc:#ada"),
        (json!({"sub": null}), "no subject"),
        (json!({"sub": ""}), "no subject"),
        (json!({"sub": "a\nb"}), "control characters"),
        (json!({"sub": "a".repeat(600)}), "too long"),
        (json!({"sub": "auth0|a:b@c"}), "oidc:#auth0|a:b@c"),
        (json!({"exp": null}), "no expiry"),
        (json!({"exp": "2000"}), "no expiry"),
        (json!({"exp": NOW_S}), "expired"),
        (json!({"exp": -1}), "expired"),
        (json!({"exp": 1500.5}), "oidc:#ada"),
        (json!({"exp": u64::MAX}), "oidc:#ada"),
        (json!({"nbf": null}), "no not-before"),
        (json!({"nbf": "soon", "iat": NOW_S}), "no not-before"),
        (json!({"nbf": NOW_S + 10}), "oidc:#ada"),
        (json!({"nbf": NOW_S + 11, "iat": NOW_S}), "not valid yet"),
        (json!({"nbf": u64::MAX}), "not valid yet"),
        (json!({"nbf": null, "iat": NOW_S}), "oidc:#ada"),
        (json!({"nbf": null, "iat": NOW_S + 11}), "not valid yet"),
        (json!({"groups": vec!["g"; 513]}), "512 groups"),
        (json!({"photo": "x".repeat(24 << 10)}), "too large"),
    ] {
        let verdict = judge(&issuer.sign(&claims(&changes)), &json!([issuer.jwk()]));
        assert!(verdict.contains(expected), "{changes}: {verdict}");
    }
}

#[tokio::test]
async fn a_token_chooses_neither_its_algorithm_nor_its_key() {
    let issuer = Issuer::start().await;
    let (valid, expired) = (claims(&json!({})), claims(&json!({"exp": 1})));
    let with = |header| issuer.sign_with_header(&header, &valid);
    let keys = json!([Issuer::start().await.jwk(), issuer.jwk()]);
    for (token, expected) in [
        (issuer.sign_as("none", &valid), "no supported algorithm"),
        (issuer.sign_as("HS256", &valid), "no supported algorithm"),
        (issuer.sign_as("RS256", &valid), "no key"),
        (issuer.sign_as("ES384", &valid), "no key"),
        (issuer.sign_with_other_key(&valid), "signature"),
        (issuer.sign_with_other_key(&expired), "signature"),
        (with(json!({"alg": "ES256", "kid": "other"})), "no key"),
        (with(json!({"alg": "ES256", "crit": ["x"]})), "malformed"),
        (with(json!({"alg": "ES256"})), "oidc:#ada"),
        ("a.b.c".to_owned(), "malformed"),
    ] {
        let verdict = judge(&token, &keys);
        assert!(verdict.contains(expected), "{token}: {verdict}");
    }
}

/// Public keys and tokens that the crypto module of Node.js has made.
fn signatures() -> Value {
    serde_json::from_str(include_str!("signatures.json")).expect("JSON")
}

#[test]
fn signatures_of_another_library_pass_with_each_algorithm_until_the_claims_change() {
    let signatures = signatures();
    let keys = &signatures["keys"];
    let forged = URL_SAFE.encode(claims(&json!({"sub": "eve"})).to_string());
    for (algorithm, token) in signatures["valid"].as_object().unwrap() {
        let token = token.as_str().unwrap();
        assert_eq!(judge(token, keys), "oidc:#ada", "{algorithm}");
        let token = token.replace(token.split('.').nth(1).unwrap(), forged.trim_matches('='));
        assert!(judge(&token, keys).contains("signature"), "{algorithm}");
    }
    assert!(judge(signatures["weak"].as_str().unwrap(), keys).contains("signature"));
}

#[test]
fn a_key_serves_only_its_stated_purpose_and_strange_keys_do_no_harm() {
    let signatures = signatures();
    let (key, token) = (&signatures["keys"][0], &signatures["valid"]["RS256"]);
    let padded = format!("AAAA{}==", key["n"].as_str().unwrap());
    for (changes, is_used) in [
        (json!({"alg": "RS256", "use": "sig"}), true),
        (json!({"key_ops": ["verify"]}), true),
        (json!({"n": padded}), true),
        (json!({"kid": null}), true),
        (json!({"alg": "PS256"}), false),
        (json!({"alg": "RSA-OAEP"}), false),
        (json!({"use": "enc"}), false),
        (json!({"key_ops": ["encrypt"]}), false),
    ] {
        let keys = json!([
            7,
            {"kty": "AKP", "kid": "rsa", "alg": "ML-DSA-44"},
            {"kty": "oct", "kid": "rsa", "k": "AQAB"},
            {"kty": "RSA", "kid": "rsa", "n": "!"},
            changed(key.clone(), &changes),
        ]);
        let verdict = judge(token.as_str().unwrap(), &keys);
        assert_eq!(verdict == "oidc:#ada", is_used, "{changes}: {verdict}");
    }
}

#[tokio::test]
async fn groups_come_from_the_named_claim_or_from_the_namespace() {
    let issuer = Issuer::start().await;
    let keys = json!([issuer.jwk()]);
    let mut claims = claims(&json!({
        "groups": ["a", 7, "", "b c"],
        "realm": {"roles": ["/d"]},
        "https://app.example/role": "e",
    }));
    let token = issuer.sign(&claims);
    for (claim, expected) in [
        ("groups", "oidc:#ada oidc-group:#a oidc-group:#b c"),
        ("realm.roles", "oidc:#ada oidc-group:#/d"),
        ("https://app.example/role", "oidc:#ada oidc-group:#e"),
        ("absent", "oidc:#ada"),
    ] {
        assert_eq!(judge_as(oidc(claim), &token, &keys).unwrap(), expected);
    }
    assert!(judge_as(Subjects::ServiceAccounts, &token, &keys).is_err());
    claims["sub"] = json!("system:serviceaccount:shop:cart");
    let token = issuer.sign(&claims);
    let account = judge_as(Subjects::ServiceAccounts, &token, &keys);
    assert_eq!(account.unwrap(), "k8s:shop/cart k8s-group:shop");
    assert!(judge(&token, &keys).starts_with("oidc:#system:"));
}

#[tokio::test]
async fn only_an_access_token_of_cognito_passes_by_its_client_id() {
    let issuer = Issuer::start().await;
    let keys = json!([issuer.jwk()]);
    let access = claims(&json!({"aud": null, "client_id": AUDIENCE, "token_use": "access"}));
    for (changes, expected) in [
        (json!({}), "oidc:#ada"),
        (json!({"cognito:groups": ["a"]}), "oidc:#ada oidc-group:#a"),
        (json!({"aud": AUDIENCE, "token_use": "id"}), "oidc:#ada"),
        (json!({"client_id": "other"}), "another client"),
        (json!({"client_id": null}), "another client"),
        (json!({"aud": "other"}), "another audience"),
        (json!({"aud": []}), "another audience"),
        (json!({"token_use": null}), "no audience"),
        (json!({"token_use": "id"}), "no audience"),
    ] {
        let verdict = judge(&issuer.sign(&changed(access.clone(), &changes)), &keys);
        assert!(verdict.contains(expected), "{changes}: {verdict}");
    }
    let account = changed(access, &json!({"sub": "system:serviceaccount:shop:cart"}));
    assert!(judge_as(Subjects::ServiceAccounts, &issuer.sign(&account), &keys).is_err());
}

#[tokio::test]
async fn only_plain_names_form_a_list_of_audiences() {
    let issuer = Issuer::start().await;
    let keys = json!({"keys": [issuer.jwk()]}).to_string();
    let keys = KeySet::parse(keys.as_bytes()).unwrap();
    for (audience, part, is_list) in [
        ("web-1, app_2.x", "app_2.x", true),
        ("CN=kelda,O=corp", "O=corp", false),
        ("urn:kelda:eu,us", "us", false),
        ("corp/kelda,prod", "prod", false),
        ("Example Shop, Inc.", "Inc.", false),
    ] {
        let rules = Rules {
            issuer: ISSUER.to_owned(),
            audience: audience.to_owned(),
            subjects: oidc("groups"),
        };
        let passes = |aud: &str| {
            let token = issuer.sign(&claims(&json!({"aud": aud})));
            rules.check(&token, &keys, NOW_S * 1_000).is_ok()
        };
        assert!(passes(audience), "{audience}");
        assert_eq!(passes(part), is_list, "{audience}");
    }
}
