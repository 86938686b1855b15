//! The files that a program hands to its node, and the OpenAPI document.

use kelda_server::{node::Node, rpc::ConsoleFiles, telemetry::Heap};
use support::secure::Secrets;

use super::*;

const FILES: ConsoleFiles = &[
    ("index.html", b"page"),
    ("a/b.js", b"code"),
    ("c.css", b"look"),
];

#[tokio::test]
async fn files_need_no_credentials_and_are_revalidated() {
    let secrets = Secrets::generate();
    let node = Node::start_with_console(secrets.config(), Heap::default(), FILES)
        .await
        .unwrap();
    let ask = |method, path| Http::new(node.address(), method, path).caller(&secrets.anonymous());
    let mut tag = String::new();
    for (path, media_type, text) in [
        ("/?a", "text/html", "page"),
        ("/console/a/b.js", "text/javascript", "code"),
        ("/console/c.css", "text/css", "look"),
    ] {
        let page = ask("GET", path).header("if-none-match", &tag).send().await;
        assert_eq!((page.status, &*page.text()), (200, text));
        assert!(page.header("content-type").unwrap().starts_with(media_type));
        assert_eq!(page.header("cache-control"), Some("no-cache"));
        assert_eq!(page.header("x-content-type-options"), Some("nosniff"));
        let policy = page.header("content-security-policy").unwrap();
        for rule in [
            "default-src 'none';",
            "script-src 'self';",
            "frame-ancestors 'none';",
        ] {
            assert!(policy.contains(rule), "{policy}");
        }
        tag = format!("W/{}", page.header("etag").unwrap());
        for changed in [&tag, &format!("{}-gzip\"", &tag[2..tag.len() - 1])] {
            let request = ask("GET", path).header("if-none-match", changed);
            assert_eq!(request.send().await.status, 304, "{changed}");
        }
    }
    let head = ask("HEAD", "/").http2().send().await;
    assert_eq!(
        (head.header("content-length"), head.body.len()),
        (Some("4"), 0)
    );
    assert_eq!(ask("POST", "/").send().await.status, 405);
    for path in ["/console/../metrics", "/console/index.html", "/c.css"] {
        assert_eq!(ask("GET", path).send().await.status, 401, "{path}");
    }

    let page = ask("GET", "/openapi.json").send().await;
    let paths = &json(&page)["paths"];
    assert!(paths["/kelda.v1.ProduceService/Produce"]["post"].is_object());
    assert!(paths["/topics/{topic}"]["post"].is_object());
    assert!(!page.text().contains("kelda.internal"));
}
