//! A receiver behind a proxy. The proxy responds itself, and the port of the URL is closed.

use super::{
    receiver::{Receiver, status},
    with_jobs,
};

#[test]
fn requests_take_the_proxy_only_on_request_and_its_refusal_costs_no_attempt() {
    let (site, _broker) = with_jobs("a:1\n");
    let proxy = Receiver::start(|it| match it.headers["proxy-authorization"].as_str() {
        // me:right
        "Basic bWU6cmlnaHQ=" => status(200),
        _ => status(407),
    });
    let address = proxy.url.trim_start_matches("http://");
    let line = |password: &str, flag: &str| {
        format!(
            "HTTP_PROXY=http://me:{password}@{address} NO_PROXY=<-loopback> \
             push jobs -g g --until-done --to http://127.0.0.1:1/in?a=1 {flag}"
        )
    };
    site.fails(&line("right", "--request-timeout 1s"), 1, "cannot reach");
    assert!(proxy.requests().is_empty());

    let named =
        format!("407 Proxy Authentication Required through the proxy {address} of HTTP_PROXY");
    let error = site.fails(
        &line("wrong", "--use-env-proxy --request-timeout 2s"),
        1,
        &named,
    );
    assert!(!error.contains("wrong"), "{error}");

    site.ok(&line("right", "--use-env-proxy"));
    let last = proxy.requests().pop().unwrap();
    assert_eq!(last.line, "POST http://127.0.0.1:1/in?a=1 HTTP/1.1");
    assert_eq!(last.headers["host"], "127.0.0.1:1");
    assert_eq!(last.headers["record-attempt"], "1");
}
