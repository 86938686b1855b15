//! The headers that browsers send for pages. `tests/outside/browser.sh` shows that they do.

use super::*;

const STATS: &str = "/kelda.v1.StatsService/GetClusterStats?encoding=json";

fn with(request: &Http, headers: &[(&str, &str)]) -> Http {
    headers
        .iter()
        .fold(request.clone(), |request, (name, value)| {
            request.header(name, value)
        })
}

#[tokio::test]
async fn a_page_of_another_origin_neither_writes_nor_reads() {
    let (node, at) = start(config(None)).await;
    let form = Http::post(at, "/topics/t", "a=b")
        .header("content-type", "application/x-www-form-urlencoded");
    let posts = [
        form,
        Http::rpc(at, PRODUCE, &record("a")),
        follow(at),
        Http::post(at, "/groups/g/receive?topic=t", ""),
    ];
    let gets = [STATS, "/topics/t", "/metrics", "/openapi.json"].map(|path| Http::get(at, path));
    let other_scheme = format!("https://{at}");
    for headers in [
        &[("origin", "https://evil.example")][..],
        &[("origin", "null")],
        &[("origin", &other_scheme), ("sec-fetch-site", "cross-site")],
        &[
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-dest", "script"),
        ],
        &[
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-dest", "iframe"),
        ],
        // DNS rebinding.
        &[("host", "evil.example")],
        &[
            ("host", "evil.example"),
            ("origin", "http://evil.example"),
            ("sec-fetch-site", "same-origin"),
        ],
    ] {
        for request in posts.iter().chain(&gets) {
            let page = with(request, headers).send().await;
            assert_error(&page, 403, "ORIGIN_NOT_ALLOWED");
            assert!(json(&page)["error"].is_string());
            assert_eq!(page.header("access-control-allow-origin"), None);
        }
    }
    // A form, and a link.
    let navigation = [
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-dest", "document"),
    ];
    for (requests, status) in [(posts, 403), (gets, 200)] {
        for request in requests {
            assert_eq!(with(&request, &navigation).open().await.page.status, status);
        }
    }
    assert!(node.values("t", 0, 0).await.is_empty());
}

#[tokio::test]
async fn own_and_allowed_pages_call_also_through_a_proxy() {
    let (allowed, proxy) = ("https://app.example", "https://proxy.example:8443");
    let (_node, at) = start(Config {
        allowed_origins: vec![allowed.to_owned()],
        allowed_hosts: vec!["proxy.example".to_owned()],
        ..config(None)
    })
    .await;
    let produce = Http::rpc(at, PRODUCE, &record("a"));
    for headers in [
        &[("origin", &*format!("http://{at}"))][..],
        &[("origin", proxy), ("host", "proxy.example:8443")],
        // By default nginx replaces `Host`.
        &[("origin", proxy), ("sec-fetch-site", "same-origin")],
        &[("sec-fetch-site", "none")],
    ] {
        assert_eq!(
            with(&produce, headers).send().await.status,
            200,
            "{headers:?}"
        );
    }
    let grpc_web = Http::post(at, "/kelda.v1.TopicService/ListTopics", vec![0_u8; 5])
        .header("content-type", "application/grpc-web+proto")
        .header("sec-fetch-site", "cross-site");
    assert_eq!(grpc_web.open().await.page.status, 200);
    let of_program = produce.clone().body("{").send().await;
    let exposed = of_program.header("access-control-expose-headers");
    assert_eq!((of_program.status, exposed), (400, None));
    let foreign = [("origin", allowed), ("sec-fetch-site", "cross-site")];
    for (request, status) in [(produce.clone(), 200), (produce.body("{"), 400)] {
        let page = with(&request, &foreign).send().await;
        assert_eq!(
            (page.status, page.header("access-control-allow-origin")),
            (status, Some(allowed))
        );
        assert!(
            page.header("access-control-expose-headers")
                .unwrap()
                .contains("retry-after")
        );
    }
    let preflight = Http::new(at, "OPTIONS", "/topics/t")
        .header("access-control-request-method", "POST")
        .header("access-control-request-headers", "idempotency-key");
    let page = with(&preflight, &foreign).send().await;
    assert_eq!(
        page.header("access-control-allow-headers"),
        Some("idempotency-key")
    );
}
