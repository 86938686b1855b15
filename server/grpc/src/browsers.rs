//! Keeps web pages out that nobody has let in. A browser on the machine of a node, or in its network, lets every page send
//! requests there, and adds its client certificate or a remembered password by itself.
//!
//! A page of another origin is told by `Origin`, which browsers add to whatever could change something. A page that has
//! made its own name point to the node (DNS rebinding) is of the same origin, and is told by the name in `Host`. Plain
//! gRPC without `Origin` needs neither check: a browser can speak it over TLS, but names the origin of every POST.
//!
//! The GET of an image, a script or a frame has no `Origin`, and is told by `Sec-Fetch-Site`, which no page can set.

use std::net::IpAddr;

use http::{HeaderValue, Method, Request, header};

use super::Protocol;

/// Who may use a node from a browser, beside the node's own pages.
#[derive(Clone, Debug, Default)]
pub struct BrowserConfig {
    /// Origins whose pages may, as browsers write them: `https://console.example:8443`.
    pub allowed_origins: Vec<HeaderValue>,
    /// Names by which clients know the node, in lower case; one that begins with a dot stands for all names that end so.
    /// Addresses and `localhost` need no mention: no stranger can make them point elsewhere.
    pub allowed_hosts: Vec<String>,
    /// The names in its current certificate are allowed too.
    pub tls: Option<kelda_tls::Acceptor>,
}

impl BrowserConfig {
    /// Says what to do if a browser may have sent this request for a page that may not use the node.
    pub fn check<B>(&self, request: &Request<B>) -> Result<(), &'static str> {
        let headers = request.headers();
        let site = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
        let origin = headers.get(header::ORIGIN).filter(|it| !is_of_webhook(it));
        let is_let_in = match (origin, site) {
            (Some(origin), _) if self.allowed_origins.contains(origin) => return Ok(()),
            // The browser knows best: a proxy may have changed `Host`.
            (_, Some(b"same-origin")) => true,
            // A proxy has answered the preflight, and removed `Origin`.
            (None, _) if Protocol::of(headers).is_some() => true,
            // A link may lead here from anywhere: a GET changes nothing, and only the user sees the response.
            (_, Some(b"same-site" | b"cross-site")) => {
                request.method() == Method::GET
                    && headers
                        .get("sec-fetch-dest")
                        .is_some_and(|it| it == "document")
            }
            (None, _) => true,
            (Some(origin), _) => {
                // Behind a proxy with TLS its scheme is another.
                let from = origin.as_bytes();
                let from = from
                    .strip_prefix(b"http://")
                    .or_else(|| from.strip_prefix(b"https://"));
                from.is_some() && from == host(request)
            }
        };
        if !is_let_in {
            return Err(
                "web pages of this origin may not use the node: add the origin to --allowed-origins",
            );
        }
        // Browsers always say it; some load balancers do not.
        if host(request).is_none_or(|host| self.is_known(host)) {
            return Ok(());
        }
        Err(
            "the node does not accept the name in the Host header: use its IP address, or add the name to --allowed-hosts",
        )
    }

    /// Whether one of the allowed origins has this DNS name.
    pub(crate) fn allows_host_of_origin(&self, name: &[u8]) -> bool {
        let origins = self.allowed_origins.iter();
        let mut origins = origins.filter_map(|it| http::Uri::try_from(it.as_bytes()).ok());
        origins.any(|it| {
            it.host()
                .is_some_and(|it| name.eq_ignore_ascii_case(it.as_bytes()))
        })
    }

    fn is_known(&self, host: &[u8]) -> bool {
        let Ok(host) = http::uri::Authority::try_from(host) else {
            return false;
        };
        // A final dot only keeps the resolver from trying its search domains.
        let name = host.host().trim_end_matches('.').to_ascii_lowercase();
        let address = name.trim_start_matches('[').trim_end_matches(']');
        let allows = |allowed: &String| {
            let allowed = allowed.trim_end_matches('.');
            allowed == name || allowed.starts_with('.') && name.ends_with(allowed)
        };
        name == "localhost"
            || address.parse::<IpAddr>().is_ok()
            || self.allowed_hosts.iter().any(allows)
            || self
                .tls
                .as_ref()
                .is_some_and(|it| it.certificate().leaf().covers(&name))
    }
}

/// Senders of CloudEvents 1.0 write their DNS name into `Origin`. A browser writes a scheme too, or `null`.
fn is_of_webhook(origin: &HeaderValue) -> bool {
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"-.".contains(byte);
    origin.as_bytes().contains(&b'.') && origin.as_bytes().iter().all(is_of_name)
}

fn host<B>(request: &Request<B>) -> Option<&[u8]> {
    let authority = request.uri().authority().map(|it| it.as_str().as_bytes());
    authority.or_else(|| {
        request
            .headers()
            .get(header::HOST)
            .map(HeaderValue::as_bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_that_were_let_in_may_use_a_node_and_only_by_its_names() {
        let config = BrowserConfig {
            tls: None,
            allowed_origins: vec![HeaderValue::from_static("https://console.example")],
            allowed_hosts: vec!["node1".to_owned(), ".kelda.svc".to_owned()],
        };
        let (ours, strange) = ("127.0.0.1:8080", "evil.example:8080");
        for (origin, host, is_let_in) in [
            (None, None, true),
            (None, Some(ours), true),
            (None, Some("[::1]:8080"), true),
            (None, Some("LOCALHOST"), true),
            (None, Some("Node1:8080"), true),
            (None, Some("a.kelda.svc"), true),
            (None, Some("Queue.Kelda.svc.:8080"), true),
            (None, Some("kelda.svc"), false),
            (None, Some("evilkelda.svc"), false),
            (None, Some(strange), false),
            (None, Some("127.0.0.1.evil.example"), false),
            (None, Some("user@127.0.0.1:1:2"), false),
            (None, Some(""), false),
            (Some("http://127.0.0.1:8080"), Some(ours), true),
            (Some("https://node1"), Some("node1"), true),
            (Some("http://127.0.0.1:8081"), Some(ours), false),
            (Some("http://localhost:8080"), Some(ours), false),
            (Some("http://evil.example:8080"), Some(strange), false),
            (Some("null"), Some(ours), false),
            (Some("null"), None, false),
            (Some("events.example"), Some(ours), true),
            (Some("events.example"), Some(strange), false),
            (Some("https://console.example"), Some(ours), true),
            (Some("http://console.example"), Some(ours), false),
            (Some("https://console.example.evil"), Some(ours), false),
        ] {
            let mut request = Request::new(());
            for (name, value) in [(header::ORIGIN, origin), (header::HOST, host)] {
                if let Some(value) = value {
                    let value = HeaderValue::from_static(value);
                    request.headers_mut().insert(name, value);
                }
            }
            let checked = config.check(&request);
            assert_eq!(
                checked.is_ok(),
                is_let_in,
                "{origin:?} to {host:?}: {checked:?}"
            );
        }
    }
}
