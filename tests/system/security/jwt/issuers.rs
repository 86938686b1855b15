//! How the keys of issuers are fetched, kept and withdrawn.

use std::{fs, sync::Arc, time::Instant};

use futures::future::join_all;
use kelda_jwt::{Config, Kubernetes, Refusal, Verified, Verifier};
use kelda_outbound::Proxies;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use support::{
    forward_proxy::ForwardProxy,
    issuer::{AUDIENCE, Issuer, now_s},
    wait::{eventually, soon},
};

fn config(issuers: &[&Issuer]) -> Config {
    Config {
        oidc_issuers: issuers.iter().map(|it| it.url()).collect(),
        oidc_audience: AUDIENCE.to_owned(),
        ..Config::default()
    }
}

fn start(config: &Config) -> Verifier {
    let verifier = Verifier::new(config).expect("valid settings");
    tokio::spawn(verifier.run());
    verifier
}

fn now_ms() -> i64 {
    now_s() * 1_000
}

async fn refusal(verifier: &Verifier, token: &str) -> Option<Refusal> {
    verifier.verify(token, now_ms()).await.err()
}

async fn accepted(verifier: &Verifier, token: &str) -> Verified {
    let look = || async { verifier.verify(token, now_ms()).await.ok() };
    eventually("the token passes", look).await
}

async fn invalid(verifier: &Verifier, token: &str) {
    let look = || async {
        let refusal = refusal(verifier, token).await.expect("it is refused");
        matches!(refusal, Refusal::Invalid(_)).then_some(())
    };
    eventually("the refusal is final", look).await;
}

fn of_unknown_key(issuer: &Issuer, id: usize) -> String {
    let header = json!({"alg": "ES256", "kid": id.to_string()});
    let mut claims = issuer.claims("eve");
    claims["iat"] = json!(now_s() - 600);
    issuer.sign_with_header(&header, &claims)
}

/// An issuer with HTTPS, and its certificate, which calls itself a CA like those of `openssl req -x509`.
async fn secure_issuer() -> (Issuer, String) {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut fields = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name");
    fields.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = fields.self_signed(&key).expect("it is signed");
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let tls = rustls::ServerConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .expect("a pair");
    let issuer = Issuer::start_with(Some(Arc::new(tls).into())).await;
    (issuer, certificate.pem())
}

#[tokio::test]
async fn a_token_is_remembered_until_it_expires_or_its_key_is_withdrawn() {
    let issuer = Issuer::start().await;
    let verifier = start(&config(&[&issuer]));
    let mut withdrawals = verifier.withdrawals();
    let token = issuer.token("ada");
    let first = accepted(&verifier, &token).await;
    assert!(verifier.cached(&token, first.expire_time_ms - 1).is_some());
    assert!(verifier.cached(&token, first.expire_time_ms).is_none());
    assert!(verifier.cached(&format!("{token}A"), now_ms()).is_none());

    issuer.rotate_keeping(&[issuer.jwk()]);
    let second = accepted(&verifier, &issuer.token("ada")).await;
    assert!(first.trust.holds());

    issuer.rotate_keeping(&[issuer.jwk()]);
    accepted(&verifier, &issuer.token("ada")).await;
    soon("the withdrawal", withdrawals.changed()).await.unwrap();
    assert!(!first.trust.holds() && second.trust.holds());
    assert!(verifier.cached(&token, now_ms()).is_none());
    invalid(&verifier, &token).await;
}

#[tokio::test]
async fn the_first_token_of_a_new_key_waits_for_that_key() {
    let issuer = Issuer::start().await;
    let verifier = start(&config(&[&issuer]));
    accepted(&verifier, &issuer.token("ada")).await;
    issuer.rotate();
    // Without a key id, only the signature shows that the key is new.
    let token = issuer.sign_with_header(&json!({"alg": "ES256"}), &issuer.claims("ada"));
    let refusal = refusal(&verifier, &token).await;
    assert!(refusal.is_none(), "{refusal:?}");
}

#[tokio::test]
async fn unknown_key_ids_cause_few_downloads_and_do_not_hold_a_new_key_back() {
    let (issuer, started) = (Issuer::start().await, Instant::now());
    let verifier = start(&config(&[&issuer]));
    for round in 0..30 {
        let tokens = [0, 100, 200].map(|id| of_unknown_key(&issuer, id + round));
        join_all(tokens.iter().map(|it| invalid(&verifier, it))).await;
    }
    assert!(issuer.fetches() as u64 <= 4 + started.elapsed().as_secs() / 2);
    issuer.rotate();
    let first = refusal(&verifier, &issuer.token("ada")).await;
    assert!(!matches!(first, Some(Refusal::Invalid(_))), "{first:?}");
    accepted(&verifier, &issuer.token("ada")).await;
}

#[tokio::test]
async fn keys_outlast_errors_nonsense_and_oversized_answers() {
    let faults: [fn(&Issuer); 4] = [
        |issuer| issuer.set_down(true),
        |issuer| issuer.publish("<html>".to_owned()),
        |issuer| issuer.publish("{}".to_owned()),
        |issuer| issuer.publish(json!({"keys": ["x".repeat(1 << 20)]}).to_string()),
    ];
    for fault in faults {
        let issuer = Issuer::start().await;
        let verifier = start(&config(&[&issuer]));
        accepted(&verifier, &issuer.token("ada")).await;
        fault(&issuer);
        let unknown = refusal(&verifier, &of_unknown_key(&issuer, 0)).await;
        assert_eq!(unknown, Some(Refusal::Unavailable));
        assert_eq!(refusal(&verifier, &issuer.token("bob")).await, None);
    }
}

#[tokio::test]
async fn the_withdrawal_of_the_last_key_is_noticed_without_a_call() {
    let issuer = Issuer::start().await;
    let verifier = start(&config(&[&issuer]));
    let caller = accepted(&verifier, &issuer.token("ada")).await;
    // After a failure, the next download comes in seconds instead of a minute.
    issuer.set_down(true);
    refusal(&verifier, &of_unknown_key(&issuer, 0)).await;
    issuer.publish(json!({"keys": []}).to_string());
    issuer.set_down(false);
    let mut withdrawals = verifier.withdrawals();
    soon("the withdrawal", withdrawals.changed()).await.unwrap();
    assert!(!caller.trust.holds());
}

#[tokio::test]
async fn an_issuer_speaks_only_for_itself_and_a_silent_one_holds_no_other_up() {
    let (one, other) = (Issuer::start().await, Issuer::start().await);
    let stranger = Issuer::start().await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_url = format!("http://{}", silent.local_addr().unwrap());
    let mut config = config(&[&one, &other]);
    config.oidc_issuers.push(silent_url.clone());
    let verifier = start(&config);

    let first = accepted(&verifier, &one.token("ada")).await;
    let second = accepted(&verifier, &other.token("ada")).await;
    assert_ne!(first.identity.principal, second.identity.principal);
    invalid(&verifier, &one.sign(&other.claims("ada"))).await;
    invalid(&verifier, &stranger.token("ada")).await;
    assert!(stranger.requests().is_empty());
    let token = one.sign(&json!({"iss": silent_url}));
    let refusal = soon("an answer", refusal(&verifier, &token)).await;
    assert_eq!(refusal, Some(Refusal::Unavailable));
}

#[tokio::test]
async fn an_issuer_needs_a_trusted_certificate_and_the_ca_file_is_read_again() {
    let (issuer, certificate) = secure_issuer().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut config = config(&[&issuer]);
    config.oidc_ca_file = Some(file.path().to_owned());
    let error = Verifier::new(&config).unwrap_err().to_string();
    assert!(error.contains("holds no certificate"), "{error}");

    fs::write(&file, secure_issuer().await.1).unwrap();
    let (verifier, token) = (start(&config), issuer.token("ada"));
    assert_eq!(refusal(&verifier, &token).await, Some(Refusal::Unavailable));
    let from_windows = format!("\u{feff}{}", certificate.replace('\n', "\r\n"));
    let utf16 = from_windows.encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&file, Vec::from_iter(utf16)).unwrap();
    accepted(&verifier, &token).await;
}

#[tokio::test]
async fn only_an_issuer_with_tls_is_reached_through_a_proxy() {
    let ((secure, certificate), plain) = (secure_issuer().await, Issuer::start().await);
    let (proxy, file) = (
        ForwardProxy::start(),
        tempfile::NamedTempFile::new().unwrap(),
    );
    fs::write(&file, certificate).unwrap();
    let variables = [
        proxy.variables("HTTPS_PROXY"),
        proxy.variables("HTTP_PROXY"),
    ]
    .concat();
    let look_up = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.clone());
    let verifier = start(&Config {
        oidc_ca_file: Some(file.path().to_owned()),
        proxies: Proxies::read(look_up).unwrap(),
        ..config(&[&secure, &plain])
    });
    accepted(&verifier, &secure.token("ada")).await;
    accepted(&verifier, &plain.token("ada")).await;
    let mut requests = proxy.take();
    requests.dedup();
    let connect = secure.url().replace("https://", "CONNECT ") + " HTTP/1.1";
    assert_eq!(requests, [connect]);
    assert!(!secure.requests().concat().contains("Basic"));
}

#[tokio::test]
async fn the_token_of_the_pod_names_the_issuer_and_goes_to_the_api_server_alone() {
    let (api, certificate) = secure_issuer().await;
    let (named, oidc) = (Issuer::start().await, Issuer::start().await);
    let dir = tempfile::tempdir().unwrap();
    let mut config = config(&[&oidc]);
    config.kubernetes = Some(Kubernetes {
        audience: AUDIENCE.to_owned(),
        account_dir: dir.path().to_owned(),
        api_server: api.url(),
    });
    let error = Verifier::new(&config).unwrap_err().to_string();
    assert!(error.contains("automountServiceAccountToken"), "{error}");
    fs::write(dir.path().join("ca.crt"), certificate).unwrap();
    fs::write(dir.path().join("token"), named.token("first")).unwrap();
    let verifier = start(&config);
    let claims = named.claims("system:serviceaccount:shop:cart");
    let caller = accepted(&verifier, &api.sign(&claims)).await;
    assert_eq!(caller.identity.principal.to_string(), "k8s:shop/cart");

    let renewed = named.token("renewed");
    fs::write(dir.path().join("token"), format!("{renewed}\n")).unwrap();
    let look = || async {
        invalid(&verifier, &oidc.sign(&claims)).await;
        api.requests().concat().find(&format!("Bearer {renewed}"))
    };
    eventually("the renewed token is sent", look).await;
    accepted(&verifier, &oidc.token("ada")).await;

    config.oidc_issuers.push(named.url() + "/");
    let caller = accepted(&start(&config), &named.sign(&claims)).await;
    assert_eq!(caller.identity.principal.to_string(), "k8s:shop/cart");
    for request in [oidc.requests(), named.requests()].concat() {
        assert!(!request.contains("Bearer"));
        assert!(request.contains("accept-encoding: identity"));
    }
}

#[tokio::test]
async fn the_keys_at_the_url_of_a_cluster_s_issuer_count_only_while_it_is_named() {
    let ((api, certificate), named) = (secure_issuer().await, Issuer::start().await);
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("ca.crt"), certificate).unwrap();
    fs::write(dir.path().join("token"), named.token("pod")).unwrap();
    let unnamed = Config {
        kubernetes: Some(Kubernetes {
            audience: AUDIENCE.to_owned(),
            account_dir: dir.path().to_owned(),
            api_server: api.url(),
        }),
        cache_dir: Some(dir.path().to_owned()),
        ..Config::default()
    };
    let claims = named.claims("system:serviceaccount:shop:cart");
    let tokens = [api.sign(&claims), named.sign(&claims)];
    let verifier = start(&unnamed);
    accepted(&verifier, &tokens[0]).await;
    let unknown = named.sign_with_header(&json!({"alg": "ES256", "kid": "other"}), &claims);
    invalid(&verifier, &tokens[1]).await;
    let look = || async {
        let refusal = refusal(&verifier, &unknown).await?.to_string();
        refusal.find("add that URL to --oidc-issuer")
    };
    eventually("the refusal names the cure", look).await;
    assert!(named.requests().is_empty());

    // Only the issuer of the cluster needs no --oidc-audience.
    let naming = |issuer: &Issuer| Config {
        oidc_issuers: vec![issuer.url()],
        ..unnamed.clone()
    };
    let error = Verifier::new(&naming(&api)).unwrap_err().to_string();
    assert!(error.contains("--oidc-audience"), "{error}");
    let config = naming(&named);
    let verifier = start(&config);
    for token in &tokens {
        accepted(&verifier, token).await;
    }
    named.set_down(true);
    let restarted = Verifier::new(&config).unwrap();
    for token in &tokens {
        assert_eq!(refusal(&restarted, token).await, None);
    }

    // The saved keys of that URL lose their trust with its name.
    let verifier = start(&unnamed);
    invalid(&verifier, &tokens[1]).await;
    api.rotate();
    accepted(&verifier, &api.sign(&claims)).await;
}

#[tokio::test]
async fn the_settings_may_spell_an_issuer_otherwise_and_list_audiences() {
    let (issuer, dir) = (Issuer::start().await, tempfile::tempdir().unwrap());
    let spelled = issuer.url().to_uppercase() + "/";
    let config = Config {
        oidc_issuers: vec![spelled.clone()],
        oidc_audience: format!("other, {AUDIENCE},"),
        cache_dir: Some(dir.path().to_owned()),
        ..Config::default()
    };
    let (verifier, token) = (start(&config), issuer.token("ada"));
    let caller = accepted(&verifier, &token).await;
    assert_eq!(
        caller.identity.principal.to_string(),
        format!("oidc:{spelled}#ada")
    );
    assert_eq!(
        refusal(&Verifier::new(&config).unwrap(), &token).await,
        None
    );
    for (claim, value) in [("iss", spelled.as_str()), ("aud", "")] {
        let mut claims = issuer.claims("ada");
        claims[claim] = json!(value);
        invalid(&verifier, &issuer.sign(&claims)).await;
    }
}
