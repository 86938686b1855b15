//! What HTTP itself asks of the routes: content codings, `OPTIONS`, and errors that an `EventSource` survives.

use std::{io::Write as _, net::SocketAddr};

use flate2::{
    Compression,
    write::{DeflateEncoder, GzEncoder, ZlibEncoder},
};
use kelda_server::config::Config;
use serde_json::json;
use support::{TestNode, cluster::Cluster, wait::eventually};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{node, parse, refused, text};
use crate::web::client::{Http, json};

fn compressed(format: &str, bytes: &[u8]) -> Vec<u8> {
    let (mut out, level) = (Vec::new(), Compression::fast());
    match format {
        "gzip" => GzEncoder::new(&mut out, level).write_all(bytes),
        "zlib" => ZlibEncoder::new(&mut out, level).write_all(bytes),
        _ => DeflateEncoder::new(&mut out, level).write_all(bytes),
    }
    .expect("a Vec takes all bytes");
    out
}

#[tokio::test]
async fn a_body_is_decoded_within_the_limit_or_refused_for_good() {
    let (node, at) = node(1).await;
    let post = |codings: &[&str], body: Vec<u8>| {
        Http::post(at, "/topics/t", body).headers("content-encoding", codings)
    };
    let twice = |bytes: &[u8]| compressed("gzip", &compressed("raw", bytes));
    let zlib = compressed("zlib", b"a");
    for (codings, body, status) in [
        (&["X-Gzip"][..], compressed("gzip", b"a"), 200),
        (&["Deflate"], zlib.clone(), 200),
        (&["deflate"], compressed("raw", b"a"), 200),
        (&["deflate, identity,gzip"], twice(b"a"), 200),
        (&["deflate", "gzip"], twice(b"a"), 200),
        (&["deflate", "gzip"], twice(&vec![0; (1 << 20) + 1]), 413),
        (&["deflate"], zlib[..zlib.len() - 1].to_vec(), 400),
        (&["deflate"], [&zlib[..], b"x"].concat(), 400),
        (&["gzip", "zstd"], Vec::new(), 415),
        (&["gzip,gzip,gzip,gzip"], Vec::new(), 415),
    ] {
        let page = post(codings, body).send().await;
        assert_eq!(page.status, status, "{codings:?}: {}", page.text());
        let accepted = (status == 415).then_some("gzip, deflate, identity");
        assert_eq!(page.header("accept-encoding"), accepted);
    }
    assert_eq!(node.values("t", 0, 0).await, ["a"; 5]);
    let connect = Http::rpc(at, "TopicService/ListTopics", &json!({}));
    refused(
        connect.header("content-encoding", "zstd"),
        501,
        "UNIMPLEMENTED",
    )
    .await;
}

#[tokio::test]
async fn options_lists_the_methods_and_head_is_not_cached() {
    let (_node, at) = node(1).await;
    for (path, allowed) in [
        ("/topics/t", "GET, HEAD, POST, OPTIONS"),
        ("/topics/t/0/0", "GET, HEAD, OPTIONS"),
        ("/groups/g/ack", "POST, OPTIONS"),
    ] {
        let page = Http::new(at, "OPTIONS", path).send().await;
        assert_eq!((page.status, page.header("allow")), (200, Some(allowed)));
        assert_eq!(page.header("webhook-allowed-origin"), None);
    }
    let page = Http::new(at, "HEAD", "/topics/t").send().await;
    assert_eq!(page.header("cache-control"), Some("no-store"));
}

#[tokio::test]
async fn a_full_node_is_an_event_for_an_event_source_and_429_for_others() {
    let node = TestNode::start(Config {
        streams_max: 1,
        ..support::config(None)
    })
    .await;
    node.create_topic("t", 1).await;
    let at = node.node.address();
    let events = |path| Http::get(at, path).header("accept", "text/event-stream");
    refused(events("/topics/none"), 404, "UNKNOWN_TOPIC").await;
    let _only = eventually("the one stream is taken", || async {
        let stream = Http::get(at, "/topics/t?follow").open().await;
        (stream.page.status == 200).then_some(stream)
    })
    .await;
    let page = events("/topics/t").send().await;
    assert_eq!(page.status, 200);
    assert!(page.text().starts_with("retry: 1000\nevent: error\n"));
    let page = refused(Http::get(at, "/topics/t?format=sse"), 429, "OVERLOADED").await;
    assert_eq!(page.header("retry-after"), Some("1"));
    assert_eq!(json(&page)["details"][0]["debug"]["reason"], "OVERLOADED");
}

/// What an `EventSource` gets at one attempt, unless its connection fails.
async fn reconnect(at: SocketAddr, id: &str) -> Option<String> {
    let mut stream = TcpStream::connect(at).await.ok()?;
    let request = format!(
        "GET /topics/t HTTP/1.0\r\naccept: text/event-stream\r\nlast-event-id: {id}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    assert_eq!(head.split(' ').nth(1), Some("200"), "{response}");
    Some(body.to_owned())
}

#[tokio::test]
async fn an_event_source_resumes_after_a_restart_of_the_cluster() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("t", 1, 3).await;
    let at = cluster.addresses()[0];
    for value in ["a", "b"] {
        eventually("it is stored", || async {
            let request = Http::post(at, "/topics/t", value).header("idempotency-key", value);
            (request.send().await.status == 200).then_some(())
        })
        .await;
    }
    let first = eventually("the first record", || async {
        let page = Http::get(at, "/topics/t?max=1").send().await;
        (page.status == 200).then(|| json(&page))
    })
    .await;
    let id = text(&first["position"]);
    for node in cluster.nodes() {
        node.kill();
    }
    cluster.nodes()[0].start();
    let alone = eventually("a response", || reconnect(at, id)).await;
    let expected = format!("retry: 1000\nevent: error\nid: {id}\ndata: ");
    assert!(alone.starts_with(&expected), "{alone}");
    cluster.nodes()[1].start();
    let resumed = eventually("the rest", || async {
        reconnect(at, id)
            .await
            .filter(|it| it.contains("event: end"))
    })
    .await;
    let events = resumed.lines().filter_map(|it| it.strip_prefix("data: "));
    let values = events.filter_map(|it| parse(it).get("value").cloned());
    assert_eq!(Vec::from_iter(values), ["b"]);
}
