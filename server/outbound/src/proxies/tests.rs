use super::*;

fn read(variables: &[(&str, &str)]) -> Result<Proxies, InvalidProxy> {
    Proxies::read(|name| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned()))
}

fn is_proxied(no_proxy: &str, host: &str) -> bool {
    let proxies = read(&[("HTTPS_PROXY", "proxy:3128"), ("no_proxy", no_proxy)]).unwrap();
    let url = format!("https://{host}/").parse().unwrap();
    proxies.of(&url).is_some()
}

#[test]
fn each_scheme_has_its_own_proxy_in_either_case() {
    let proxies = read(&[
        ("HTTPS_PROXY", "HTTP://upper:1/"),
        ("https_proxy", "http://lower:2"),
        ("HTTP_PROXY", " "),
        ("http_proxy", "[2001:db8::1]\n"),
    ]);
    let via = |url: &str| proxies.as_ref().unwrap().via(&url.parse().unwrap());
    assert_eq!(
        via("https://a.example"),
        " through the proxy upper:1 of HTTPS_PROXY"
    );
    assert_eq!(
        via("http://a.example"),
        " through the proxy [2001:db8::1]:80 of http_proxy"
    );
    let only_tls = read(&[("HTTPS_PROXY", "proxy:1")]).unwrap();
    assert_eq!(only_tls.via(&"http://a.example".parse().unwrap()), "");
}

#[test]
fn no_proxy_takes_domains_networks_and_ports() {
    for (entry, direct, proxied) in [
        ("a.example", "A.example.", "ba.example"),
        ("x, a.example", "b.a.example", "a.example.org"),
        ("x .a.example", "b.a.example", "example"),
        ("*.a.example", "c.b.a.example", "b.example"),
        ("a.example:443", "a.example", "a.example:444"),
        ("192.0.2.0/24", "192.0.2.7", "198.51.100.7"),
        ("192.0.2.1,2.2", "192.0.2.1:9000", "192.0.2.2"),
        ("2001:db8::1", "[2001:db8::1]", "[2001:db8::2]"),
        ("[2001:db8::1]:1", "[2001:db8::1]:1", "[2001:db8::1]"),
        ("2001:db8::/64", "[2001:db8::5]", "[2001:db8:1::5]"),
    ] {
        assert!(!is_proxied(entry, direct), "{entry}: {direct}");
        assert!(is_proxied(entry, proxied), "{entry}: {proxied}");
    }
    assert!(!is_proxied("*", "a.example") && !is_proxied("*", "192.0.2.1"));
    assert!(is_proxied(",,.", "a.example"));
}

#[test]
fn loopback_takes_a_proxy_only_on_request_and_a_metadata_service_never() {
    for host in ["localhost", "127.0.0.2:1", "[::1]", "[::ffff:127.0.0.1]"] {
        assert!(!is_proxied("", host), "{host}");
        assert!(is_proxied(PROXY_LOOPBACK, host), "{host}");
    }
    for host in [
        "169.254.169.254",
        "169.254.170.23",
        "[fd00:ec2::254]",
        "metadata.google.internal",
    ] {
        assert!(!is_proxied(PROXY_LOOPBACK, host), "{host}");
    }
}

#[test]
fn the_password_of_a_proxy_is_sent_and_never_shown() {
    for (typed, sent) in [
        ("me:secret", "me:secret"),
        ("a%5Cme:s%40secret", "a\\me:s@secret"),
        ("me:1/x#@secret", "me:1/x#@secret"),
        ("secret", "secret:"),
    ] {
        let proxies = read(&[("HTTP_PROXY", &format!("http://{typed}@proxy:3128"))]).unwrap();
        let proxy = proxies.0.http.as_ref().unwrap();
        let header = format!("Basic {}", STANDARD.encode(sent));
        assert_eq!(proxy.credentials.as_ref().unwrap(), &header);
        assert_eq!(proxy.to_string(), "proxy:3128 of HTTP_PROXY");
        let shown = format!("{proxies:?}");
        assert!(
            !shown.contains("me:") && !shown.contains(&header),
            "{shown}"
        );
    }
}

#[test]
fn a_variable_that_names_no_http_proxy_is_refused_without_its_value() {
    for wrong in [
        "socks5://me:secret@proxy:1080",
        "http://me:secret",
        "http://me:secret@",
        "http://me:secret@proxy:99999",
        "secret proxy",
    ] {
        let error = read(&[("https_proxy", wrong)]).unwrap_err().to_string();
        assert!(error.contains("https_proxy") && !error.contains("secret"));
    }
}
