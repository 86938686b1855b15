//! Settings as people type and save them.

use super::*;

#[test]
fn an_ordinary_value_means_the_same_as_a_clean_one() {
    let quotas = "node:requests=1000,address:requests=10";
    for (variable, typed, clean) in [
        ("KELDA_SEEDS", "[a:1,b:2]", "a:1,b:2"),
        ("KELDA_SEEDS", "a:1, b:2,\r", "a:1,b:2"),
        ("KELDA_SEEDS", r#"["a:1", "b:2"]"#, "a:1,b:2"),
        ("KELDA_SEEDS", "[]", ""),
        ("KELDA_QUOTAS", &quotas.replace(',', ", "), quotas),
        ("KELDA_ADDRESS", "LocalHost", "127.0.0.1"),
        ("KELDA_ADDRESS", "[::1]", "::1"),
        ("KELDA_CALLS_MAX", "2,000", "2000"),
        ("KELDA_PROFILING", "Yes\r", "true"),
        ("KELDA_LOG_FORMAT", "JSON", "json"),
        ("KELDA_LOG", "Warn, Storage = DEBUG", "warn,storage=debug"),
        ("KELDA_PEER_BYTES_PER_SECOND", "1.50 GiB/s", "1536MiB"),
        ("KELDA_PEER_MESSAGES_PER_SECOND", "12k/s", "12000"),
        ("KELDA_ALLOWED_ORIGINS", "https://A.b:443/", "https://a.b"),
    ] {
        let config = |value| load("cluster_port = 1", &[(variable, value)], &[]).expect(typed);
        assert_eq!(config(typed), config(clean), "{typed:?}");
    }
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let text = "rack = \"süd\"\ncalls_max = 7\n";
    let expected = load(text, &[], &[]).expect("valid");
    assert_eq!((expected.rack.as_str(), expected.calls_max), ("süd", 7));
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
        [b"# Z\xfcrich\n", text.as_bytes()].concat(),
        format!("[server]\n{text}").into_bytes(),
        text.replace(' ', "\u{a0}").into_bytes(),
        "Rack = “süd”\nCALLS-MAX = 7".into(),
    ] {
        let loaded = load_bytes(&bytes, &[], &[]).expect("valid");
        assert_eq!(loaded.config, expected, "{bytes:?}");
        assert_eq!(loaded.warnings, [""; 0]);
    }
}

#[test]
fn a_refusal_names_its_cause() {
    for (file, cause) in [
        (&b"data_dir = 'Z\xfcrich'"[..], "save the file as UTF-8"),
        (b"[gossip]\nnodes = 3", "remove the line [gossip]"),
        (b"calls_max = 2.000", "not a fraction"),
        (b"calls_max = '2.000'", "calls_max: 2.000 is ambiguous"),
        (b"address = 'localhost:80'", "give the port with --port"),
        (b"address = 'kelda.example'", "not looked up"),
        (b"quotas = 'node:requests=1,000'", "a comma separates"),
        (b"data_dir = '$DATA/a'", "only a shell understands"),
    ] {
        let error = load_bytes(file, &[], &[]).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn the_first_variable_of_an_env_file_with_a_byte_order_mark_is_not_overlooked() {
    let config = load("", &[("\u{feff}KELDA_RACK", "north")], &[]).expect("valid");
    assert_eq!(config.rack, "north");
    let error = load("", &[("\u{feff}KELDA_CONFIG", "a.toml")], &[]).expect_err("a mistake");
    assert!(error.to_string().contains("byte order mark"), "{error}");
}

#[test]
fn a_list_of_commas_and_a_count_with_a_decimal_comma_are_refused() {
    for (variable, cause) in [
        (("KELDA_SEEDS", ","), "only commas"),
        (("KELDA_CALLS_MAX", "2,0"), "thousands"),
    ] {
        let error = load("", &[variable], &[]).expect_err(cause).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn an_empty_flag_or_list_overrides_the_file() {
    let file = "rack = 'north'\nallowed_hosts = ['a']";
    let config = load(file, &[("KELDA_ALLOWED_HOSTS", "[]")], &["--rack="]).expect("valid");
    assert_eq!(config, Config::default());
}
