//! A bucket behind a proxy.

use std::{future::ready, sync::Arc};

use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use support::{
    cluster::{Cluster, Options, Ports},
    forward_proxy::ForwardProxy,
    wait::eventually,
};

use super::{CREATE, LIST, VERIFY, mock::Mock, operator_of};

#[tokio::test]
async fn a_backup_and_a_tier_take_the_proxy_only_on_request() {
    let (mock, proxy) = (Mock::start(None), ForwardProxy::start());
    let mut operator = operator_of(&mock).await;
    operator.environment.extend(proxy.variables("http_proxy"));
    operator.ok(LIST);
    operator.script(&format!("KELDA_USE_ENV_PROXY=false kelda {LIST}"));
    operator.script(&format!("NO_PROXY= kelda {LIST} --use-env-proxy"));
    assert_eq!(proxy.take(), [""; 0]);

    operator.ok(&format!("{CREATE} --use-env-proxy"));
    let put = format!("PUT {}/backups/prod/segments/", mock.url);
    assert!(proxy.take().iter().any(|it| it.starts_with(&put)));
    operator.script(&format!("KELDA_USE_ENV_PROXY=1 kelda {VERIFY}"));
    assert!(!proxy.take().is_empty());

    let variables = operator.environment.iter();
    let node = Options {
        arguments: vec!["--tier=s3://backups/tier".into(), "--use-env-proxy".into()],
        environment: variables.map(|it| (it.0.into(), it.1.clone())).collect(),
        ..Options::new("node1", &Ports::client())
    };
    let mut cluster = Cluster::empty();
    cluster.found(vec![node]).await;
    let look = || ready(proxy.take().into_iter().find(|it| it.contains("tier")));
    eventually("the node calls its tier through the proxy", look).await;
}

#[tokio::test]
async fn a_store_with_tls_gets_a_tunnel_and_errors_name_the_proxy_without_its_password() {
    let signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(signed.signing_key.serialize_der().into());
    let tls = ServerConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![signed.cert.der().clone()], key);
    let (mock, proxy) = (
        Mock::start(Some(Arc::new(tls.unwrap()))),
        ForwardProxy::start(),
    );
    let mut operator = operator_of(&mock).await;
    std::fs::write(operator.path("own.pem"), signed.cert.pem()).unwrap();
    operator.environment.extend(proxy.variables("HTTPS_PROXY"));
    operator.environment.extend([
        ("AWS_CA_BUNDLE", "own.pem".to_owned()),
        ("KELDA_USE_ENV_PROXY", "true".to_owned()),
    ]);
    operator.ok(CREATE);
    let connect = mock.url.replace("https://", "CONNECT ") + " HTTP/1.1";
    assert_eq!(proxy.take().first(), Some(&connect));

    let closed = Ports::client();
    for (address, timeout, cause) in [
        (
            proxy.address().to_string(),
            "1h",
            "it answers CONNECT with status 407",
        ),
        (
            format!("127.0.0.1:{}", closed.client),
            "1s",
            "Connection refused",
        ),
    ] {
        let wrong = format!("me:wrong-secret@{address}");
        operator.environment.push(("HTTPS_PROXY", wrong));
        let words = format!("the proxy {address} of HTTPS_PROXY: {cause}");
        let ended = operator.says(&format!("{LIST} --store-timeout {timeout}"), 1, &words);
        assert!(!ended.stderr.contains("secret"), "{ended:?}");
    }
    let socks = format!("socks5://{}", proxy.address());
    operator.environment.push(("HTTPS_PROXY", socks));
    operator.says(LIST, 2, "HTTPS_PROXY must be an http or https URL");
}
