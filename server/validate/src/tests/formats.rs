use super::{delimited, proto3};

/// Values have spaces between them.
#[track_caller]
fn rule(rule: &str, id: &str, valid: &str, invalid: &str) {
    let subject = proto3(&format!("string f = 1 [@.{rule}];"));
    for (values, verdict) in [(valid, "ok"), (invalid, &format!("f {id}"))] {
        for value in values.split(' ') {
            assert_eq!(
                subject.verdict(&delimited(1, value.as_bytes())),
                verdict,
                "{rule}: {value:?}"
            );
        }
    }
}

#[track_caller]
fn format(name: &str, valid: &str, invalid: &str) {
    rule(
        &format!("string.{name} = true"),
        &format!("string.{name}"),
        valid,
        invalid,
    );
}

#[test]
fn hosts_and_addresses() {
    format(
        "email",
        "a@b a.b+c@d-e.fg a@1",
        "a @b a@ a@b. a@b@c é@b a@-b a(@b",
    );
    rule("string.email = true", "string.email_empty", "a@b", "");
    format(
        "hostname",
        "a A-1.b. 1.a a.1b",
        ". a..b a.. -a a-.b a_b a.1 é",
    );
    let label = "a".repeat(63);
    let name = [label.as_str(), &label, &label, &label[2..]].join(".");
    format(
        "hostname",
        &format!("{name} {name}."),
        &format!("{name}a {label}a"),
    );
    format("ip", "1.2.3.4 ::1", "a 1.2.3 1.2.3.4%a");
    format("ipv4", "255.0.0.0", "::1 256.0.0.0 01.2.3.4");
    format(
        "ipv6",
        ":: fe80::1%en0 ::ffff:1.2.3.4",
        "1.2.3.4 ::1% 1::2::3",
    );
    format("address", "a.b 1.2.3.4 ::1", "1.2.3 a:1");
    format(
        "ip_with_prefixlen",
        "1.2.3.4/0 ::1/64",
        "1.2.3.4 ::/ ::/01 ::/+1 ::%a/1",
    );
    format(
        "ipv4_with_prefixlen",
        "1.2.3.4/32 1.2.3.4/8",
        "1.2.3.4/33 ::/8",
    );
    format("ipv6_with_prefixlen", "::1/128 ::1/8", "::1/129 1.0.0.0/8");
    format("ip_prefix", "0.0.0.0/0 ::/0", "1.0.0.0/7 ::1/127");
    format("ipv4_prefix", "1.0.0.0/8", "1.0.0.0/7 ::/0");
    format("ipv6_prefix", "::2/127", "::1/127 0.0.0.0/0");
    format(
        "host_and_port",
        "a:0 1.2.3.4:65535 [::1]:80",
        "a a: :1 a:65536 a:01 ::1:80 [::1] [a]:1",
    );
}

#[test]
fn uris() {
    format(
        "uri",
        "a: a+1://u:p@h:80/p%2f?q?/#f? a:///p a://h: mailto:a@b a://%c3%a9",
        "/p :a 1a:b a_:b a:é a:%2 a:%gg",
    );
    format(
        "uri",
        "a://h1?@ a://h#:x",
        "a:#a#b a:[ a://h:x a://h^ a://^@h a://u@v@h a://%c3 a://%c3a%a9",
    );
    format(
        "uri",
        "a://[::1]:1 a://[::1%25e] a://[::1.2.3.4]",
        "a://[::1 a://[a] a://[::1%25] a://[::1%ee] a://[::1%25!] a://[a%25e]",
    );
    format(
        "uri",
        "a://[vF.a:]",
        "a://[v.a] a://[vg.a] a://[v1.] a://[v1.^]",
    );
    format("uri_ref", " a:b //h/p ./a:b ?a:b #f", "1:b //h:x ^ %");
}

#[test]
fn identifiers() {
    let uuid = "0123abcd-ABCD-4000-8000-00000000000f";
    let invalid = [
        format!("{uuid}-"),
        uuid.replace('f', "g"),
        uuid.replace("8000-", "800-0"),
    ];
    format("uuid", uuid, &invalid.join(" "));
    format(
        "tuuid",
        &uuid.replace('-', ""),
        &format!("{uuid} {}", &uuid[4..]),
    );
    let ulid = "7zZ3456789ABCDEFGHJKMNPQRS";
    let invalid = ["i", "L", "O", "u", "-", ""]
        .map(|it| ulid.replace('S', it))
        .join(" ");
    format("ulid", ulid, &format!("{invalid} 8{}", &ulid[1..]));
    format("protobuf_fqn", "a _a.B1", ".a a. a.1 a-b");
    format("protobuf_dot_fqn", ".a.b", "a . ..a");
}

#[test]
fn http_headers() {
    for (part, strict, valid, invalid) in [
        ("name", "", "Content-Type :path", ": a: a,b é"),
        ("name", "strict: false", "a,é", "a\0 a\r a\n"),
        ("value", "strict: true", " a\té", "\x01 \x7f"),
        ("value", "strict: false", " \x01", "\n"),
    ] {
        let name = part.to_uppercase();
        let rules =
            format!("string = {{well_known_regex: KNOWN_REGEX_HTTP_HEADER_{name} {strict}}}");
        rule(
            &rules,
            &format!("string.well_known_regex.header_{part}"),
            valid,
            invalid,
        );
    }
}

#[test]
fn formats_are_functions_of_cel() {
    for (call, valid, invalid) in [
        ("isEmail()", "a@b", "a"),
        ("isHostname()", "a", "a@b"),
        ("isUri()", "a:b", "a"),
        ("isUriRef()", "a", "%"),
        ("isHostAndPort(false)", "a [::1] a:1", "a:"),
        ("isHostAndPort(true)", "a:1", "a"),
        ("isIp()", ":: 1.2.3.4", "a"),
        ("isIp(4) || this.isIp(5)", "1.2.3.4", "::"),
        ("isIpPrefix()", "::1/1 1.2.3.4/1", "::"),
        ("isIpPrefix(6)", "::1/1", "1.2.3.4/1"),
        ("isIpPrefix(true)", "::/1 0.0.0.0/1", "::1/1"),
        ("isIpPrefix(6, true)", "::/1", "::1/1 0.0.0.0/1"),
    ] {
        rule(
            &format!("cel_expression = 'this.{call}'"),
            &format!("this.{call}"),
            valid,
            invalid,
        );
    }
}
