//! Each layer of the client stack holds, and its refusal reaches a client of HTTP/1.1.

use kelda_connect::JSON_BYTES_MAX;
use support::{pages::exchange, secure::SecureNode, wait::soon};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::*;

/// The head of a produce with a body of so many bytes.
fn head(bytes: usize, headers: &str) -> Vec<u8> {
    format!("POST /kelda.v1.{PRODUCE} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {bytes}\r\n{headers}\r\n\r\n").into_bytes()
}

#[tokio::test]
async fn tls_credentials_and_grants_are_required() {
    let node = SecureNode::start().await;
    node.create_topic("t", 1).await;
    let (at, secrets) = (node.address(), &node.secrets);
    let produce = || Http::rpc(at, PRODUCE, &record("a"));
    assert_error(&produce().send().await, 403, "TLS_REQUIRED");
    for (caller, status, reason) in [
        (secrets.anonymous(), 401, "CREDENTIALS_MISSING"),
        (secrets.bearer("wrong"), 401, "CREDENTIALS_INVALID"),
        (
            secrets.bearer(&node.token("app", vec![]).await),
            403,
            "PERMISSION_DENIED",
        ),
    ] {
        let page = produce().caller(&caller).send().await;
        assert_error(&page, status, reason);
        assert_eq!(
            page.header("www-authenticate"),
            (status == 401).then_some("Bearer realm=\"kelda\"")
        );
        let end = end(follow(at).caller(&caller).open().await).await;
        assert_eq!(reason_in(&end["error"]), reason);
    }
    let basic = format!(
        "Basic {}",
        STANDARD.encode(format!("any:{}", secrets.admin_token))
    );
    let request = produce()
        .caller(&secrets.anonymous())
        .header("authorization", &basic);
    let page = request
        .header("origin", &format!("https://{at}"))
        .http2()
        .send()
        .await;
    assert_eq!(json(&page)["partitions"][0]["baseOffset"], "0");

    // A node that read the body would first answer with 100.
    let asking = head(
        1000,
        "content-type: application/json\r\nexpect: 100-continue",
    );
    assert_error(
        &secrets.anonymous().exchange(at, &asking).await,
        401,
        "CREDENTIALS_MISSING",
    );
}

#[tokio::test]
async fn a_revoked_token_ends_its_stream() {
    let node = SecureNode::start().await;
    node.create_topic("t", 1).await;
    let permission = v1::Permission {
        operation: v1::Operation::Consume.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: "t".to_owned(),
        prefix: false,
    };
    let caller = node
        .secrets
        .bearer(&node.token("app", vec![permission]).await);
    let mut response = follow(node.address()).caller(&caller).open().await;
    assert_eq!(next(&mut response).await.0, 0);
    let revoke = Http::rpc(
        node.address(),
        "AuthService/RevokeTokens",
        &json!({"principal": "token:app"}),
    );
    let page = revoke.caller(&node.secrets.admin()).send().await;
    assert_eq!(page.status, 200, "{}", page.text());
    assert_eq!(
        reason_in(&end(response).await["error"]),
        "CREDENTIALS_REVOKED"
    );
}

#[tokio::test]
async fn deadlines_permits_and_quotas_hold() {
    let (node, at) = start(Config {
        calls_max: 1,
        streams_max: 1,
        ..config(None)
    })
    .await;
    let until_idle = || until_metric(&node, "kelda_rpc_in_flight", |it| it == 0.0);
    until_idle().await;
    let late = follow(at).header("connect-timeout-ms", "20").open().await;
    assert_eq!(reason_in(&end(late).await["error"]), "DEADLINE_EXCEEDED");
    let produce = || Http::rpc(at, PRODUCE, &record("a"));
    let mut late = TcpStream::connect(at).await.unwrap();
    late.write_all(&head(
        9,
        "content-type: application/json\r\nconnect-timeout-ms: 20",
    ))
    .await
    .unwrap();
    let mut status = [0; 12];
    soon("a refusal", late.read_exact(&mut status))
        .await
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 504");

    until_idle().await;
    let stream = follow(at).open().await;
    let mut call = TcpStream::connect(at).await.unwrap();
    call.write_all(&head(
        9,
        "content-type: application/json\r\nexpect: 100-continue",
    ))
    .await
    .unwrap();
    soon("the call has its permit", call.read_exact(&mut status))
        .await
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 100");
    let page = produce().send().await;
    assert_error(&page, 429, "OVERLOADED");
    assert_eq!(page.header("retry-after"), Some("1"));
    assert_eq!(
        reason_in(&end(follow(at).open().await).await["error"]),
        "OVERLOADED"
    );
    drop((stream, call));

    until_idle().await;
    let key =
        json!({"scope": "QUOTA_SCOPE_ADDRESS", "name": "127.0.0.1", "kind": "QUOTA_KIND_REQUESTS"});
    let set = Http::rpc(
        at,
        "ClusterService/SetQuota",
        &json!({"quota": {"key": key, "perSecond": 1}}),
    );
    assert_eq!(json(&set.send().await), json!({}));
    let refused = || async { Some(produce().send().await).filter(|it| it.status != 200) };
    assert_error(
        &eventually("the quota is used up", refused).await,
        429,
        "QUOTA_EXCEEDED",
    );
}

#[tokio::test]
async fn json_counts_in_the_receive_budget_before_it_is_parsed() {
    const USED: &str = r#"kelda_budget_used_bytes{budget="receive"}"#;
    let (node, at) = start(Config {
        receive_bytes: 34 << 20,
        ..config(None)
    })
    .await;
    let mut unfinished = TcpStream::connect(at).await.unwrap();
    let begun = [
        head(JSON_BYTES_MAX, "content-type: application/json"),
        vec![b' '; 3 << 20],
    ];
    unfinished.write_all(&begun.concat()).await.unwrap();
    until_metric(&node, USED, |it| it > 3e6).await;
    // At both limits, and no JSON at all.
    let mut costly = vec![b','; kelda_connect::JSON_ELEMENTS_MAX];
    costly.resize(JSON_BYTES_MAX, b' ');
    let costly = Http::rpc(at, PRODUCE, &json!({})).body(costly);
    assert_error(&costly.clone().send().await, 429, "OVERLOADED");
    drop(unfinished);
    until_metric(&node, USED, |it| it == 0.0).await;
    assert_error(&costly.send().await, 400, "MALFORMED_REQUEST");
}

#[tokio::test]
async fn unread_json_counts_in_the_answer_budget() {
    const USED: &str = r#"kelda_budget_used_bytes{budget="answer"}"#;
    let (node, at) = start(config(None)).await;
    for _ in 0..3 {
        node.produce_values("t", &[&"a".repeat(1_000_000)]).await;
    }
    let mut all = from_start();
    all["bytesMax"] = (4 << 20).into();
    // The client's window takes only half of it.
    let response = Http::rpc(at, FETCH, &all).http2().open().await;
    until_metric(&node, USED, |it| it > 4e6).await;
    drop(response);
    until_metric(&node, USED, |it| it < 1e6).await;
}

#[tokio::test]
async fn a_client_that_sends_everything_before_it_reads_gets_its_refusal() {
    let (_node, at) = start(config(None)).await;
    // More than the buffers of the sockets hold.
    let body = vec![0; 20 << 20];
    for (headers, status) in [
        ("content-type: application/json", 413),
        ("content-type: text/plain", 415),
        ("content-type: application/json\r\norigin: null", 403),
    ] {
        let head = head(body.len(), &format!("{headers}\r\nconnection: close"));
        assert_eq!(
            exchange(at, &[&*head, &*body].concat()).await.status,
            status
        );
    }
}

/// curl would report a reset instead of the refusal.
#[tokio::test]
async fn a_refused_upload_over_http_2_is_not_reset() {
    let (_node, at) = start(config(None)).await;
    let socket = TcpStream::connect(at).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::post(format!("http://{at}/kelda.v1.{PRODUCE}"));
    let (response, mut upload) = client
        .send_request(request.body(()).unwrap(), false)
        .unwrap();
    assert_eq!(soon("a refusal", response).await.unwrap().status(), 415);
    // More than the window of the stream.
    upload.send_data(vec![0; 5 << 20].into(), false).unwrap();
    upload.reserve_capacity(1);
    while upload.capacity() == 0 {
        let capacity = std::future::poll_fn(|cx| upload.poll_capacity(cx));
        soon("the node reads on", capacity).await.unwrap().unwrap();
    }
}
