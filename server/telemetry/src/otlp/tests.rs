//! The settings. `tests/system/operate` and `tests/outside/collector` have the export itself.

use opentelemetry_sdk::metrics::Temporality;

use super::*;

const FLAG: Option<&str> = Some("http://flag:4317");
const HTTP: &str = "EXPORTER_OTLP_PROTOCOL=http/protobuf";

/// `variables` are `NAME=value` without `OTEL_`. The first of a name counts.
fn read(flag: Option<&str>, variables: &[&str]) -> Settings {
    let look_up = |name: &str| {
        let name = format!("{}=", name.strip_prefix("OTEL_")?);
        let value = variables.iter().find_map(|it| it.strip_prefix(&name));
        value.map(str::to_owned)
    };
    Settings::read(flag, &look_up).unwrap()
}

/// Where traces, metrics and logs go.
fn hosts(flag: Option<&str>, variables: &[&str]) -> [String; 3] {
    let mut hosts = <[String; 3]>::default();
    for it in read(flag, variables).collectors {
        hosts[it.signal as usize] = it.url.host().unwrap().to_owned();
    }
    hosts
}

#[test]
fn where_nothing_is_exported_no_other_variable_is_read() {
    for (flag, off) in [
        (None, "EXPORTER_OTLP_ENDPOINT="),
        (Some(""), ""),
        (FLAG, "SDK_DISABLED=TRUE"),
    ] {
        let settings = read(flag, &[off, "TRACES_SAMPLER=no"]);
        assert!(settings.collectors.is_empty() && settings.warnings.is_empty());
    }
}

#[test]
fn the_flag_comes_before_the_endpoint_of_a_signal_and_that_before_the_common_one() {
    let both = [
        "EXPORTER_OTLP_ENDPOINT=http://all",
        "EXPORTER_OTLP_TRACES_ENDPOINT=http://[::1]:1",
    ];
    assert_eq!(hosts(None, &both), ["[::1]", "all", ""]);
    assert_eq!(hosts(FLAG, &both), ["flag", "flag", ""]);
    assert_eq!(
        hosts(None, &[both[0], "EXPORTER_OTLP_TRACES_ENDPOINT=no url"]),
        ["", "all", ""]
    );
}

#[test]
fn a_signal_is_exported_unless_another_exporter_is_chosen() {
    for (variables, expected) in [
        (
            ["LOGS_EXPORTER=otlp", "METRICS_EXPORTER=none"],
            ["flag", "", "flag"],
        ),
        (
            ["LOGS_EXPORTER=console", "METRICS_EXPORTER=prometheus"],
            ["flag", "", ""],
        ),
        (
            ["LOGS_EXPORTER=console, OTLP", "TRACES_EXPORTER=zipkin"],
            ["", "flag", "flag"],
        ),
    ] {
        assert_eq!(hosts(FLAG, &variables), expected);
    }
}

#[test]
fn the_url_follows_from_the_endpoint_and_the_protocol() {
    let insecure = "EXPORTER_OTLP_INSECURE=true";
    for (endpoint, other, expected) in [
        ("ENDPOINT=http://a:4318/base", "", "http://a:4318/GRPC"),
        ("ENDPOINT=http://user:secret@a", "", "http://a/GRPC"),
        ("ENDPOINT=a:1", "", "https://a:1/GRPC"),
        ("ENDPOINT=a:1", insecure, "http://a:1/GRPC"),
        ("ENDPOINT=https://a", insecure, "https://a/GRPC"),
        ("ENDPOINT=http://a", HTTP, "http://a/v1/traces"),
        ("ENDPOINT=http://a/b/?c", HTTP, "http://a/b/v1/traces?c"),
        (
            "ENDPOINT=http://a",
            "EXPORTER_OTLP_TRACES_PROTOCOL=http/json",
            "http://a/v1/traces",
        ),
        ("TRACES_ENDPOINT=http://a", HTTP, "http://a/"),
        ("TRACES_ENDPOINT=http://a/b/?c", HTTP, "http://a/b/?c"),
    ] {
        let settings = read(None, &[&format!("EXPORTER_OTLP_{endpoint}"), other]);
        let traces = &settings.collectors[0];
        assert_eq!(
            traces.url.to_string(),
            expected.replace("/GRPC", traces.signal.grpc_path())
        );
    }
}

#[test]
fn the_headers_of_a_signal_replace_the_common_ones() {
    let settings = read(
        FLAG,
        &[
            "EXPORTER_OTLP_HEADERS=all=secret",
            "EXPORTER_OTLP_TRACES_HEADERS= a = b%2Cc== ,wrong,d=50%,",
        ],
    );
    let [traces, metrics] = [0, 1].map(|at| &settings.collectors[at].headers);
    assert_eq!(Vec::from_iter(traces.values()), ["b,c==", "50%"]);
    assert_eq!(metrics["all"], "secret");
    assert!(!format!("{settings:?}").contains("secret"));
}

#[test]
fn each_sampler_of_the_specification_is_known() {
    for (name, expected) in [
        ("", "ParentBased(AlwaysOn)"),
        ("always_on", "AlwaysOn"),
        ("always_off", "AlwaysOff"),
        ("traceidratio", "TraceIdRatioBased(0.25)"),
        ("parentbased_always_off", "ParentBased(AlwaysOff)"),
        (
            "parentbased_traceidratio",
            "ParentBased(TraceIdRatioBased(0.25))",
        ),
    ] {
        let name = format!("TRACES_SAMPLER={name}");
        let settings = read(FLAG, &[&name, "TRACES_SAMPLER_ARG=0.25"]);
        assert_eq!(format!("{:?}", settings.sampler), expected);
    }
}

#[test]
fn each_temporality_is_known() {
    for (name, expected) in [
        ("", Temporality::Cumulative),
        ("Delta", Temporality::Delta),
        ("lowmemory", Temporality::LowMemory),
    ] {
        let variable = format!("EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE={name}");
        assert_eq!(read(FLAG, &[&variable]).temporality, expected);
    }
}

#[test]
fn a_batch_is_no_larger_than_its_queue() {
    let settings = read(FLAG, &["BSP_MAX_QUEUE_SIZE=7"]);
    assert_eq!(settings.span_batches.size_max, 7);
    assert_eq!(settings.log_batches.size_max, 512);
}

#[test]
fn zero_is_no_delay_and_no_timeout() {
    let settings = read(FLAG, &["BSP_SCHEDULE_DELAY=0", "BSP_EXPORT_TIMEOUT=0"]);
    assert_eq!(settings.span_batches.times.interval, Duration::ZERO);
    assert!(settings.span_batches.times.timeout > Duration::from_secs(1_000_000));
    assert_eq!(settings.log_batches.times.timeout, Duration::from_secs(30));
}

#[test]
fn a_wrong_variable_changes_nothing_and_has_one_warning_without_secrets() {
    let common = [
        "EXPORTER_OTLP_ENDPOINT=http://all",
        "EXPORTER_OTLP_COMPRESSION=gzip",
    ];
    for wrong in [
        "EXPORTER_OTLP_ENDPOINT=http://user:secret@all",
        "EXPORTER_OTLP_PROTOCOL=udp",
        "EXPORTER_OTLP_TRACES_COMPRESSION=zstd",
        "EXPORTER_OTLP_INSECURE=yes",
        "EXPORTER_OTLP_TIMEOUT=10s",
        "EXPORTER_OTLP_HEADERS=secret",
        "EXPORTER_OTLP_HEADERS=a b=secret",
        "EXPORTER_OTLP_HEADERS=Content-Length=secret",
        "EXPORTER_OTLP_TRACES_HEADERS=a=secret%0Ab",
        "EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=often",
        "RESOURCE_ATTRIBUTES=a=b,=x",
        "SDK_DISABLED=1",
        "TRACES_EXPORTER=otpl",
        "TRACES_SAMPLER=some\ntimes",
        "BSP_MAX_QUEUE_SIZE=0",
        "BLRP_SCHEDULE_DELAY=-1",
        "METRIC_EXPORT_INTERVAL=0",
        "METRIC_EXPORT_TIMEOUT=2147483648",
        "SPAN_LINK_COUNT_LIMIT=many",
        "PROPAGATORS=tracecontext,b3",
        "CONFIG_FILE=otel.yaml",
    ] {
        let mut settings = read(None, &[wrong, common[0], common[1]]);
        let warning = settings.warnings.pop_first().expect(wrong);
        let (name, _) = wrong.split_once('=').unwrap();
        assert!(warning.starts_with(&format!("OTEL_{name} ")), "{warning}");
        assert!(
            !warning.contains("secret") && !warning.contains('\n'),
            "{warning}"
        );
        assert_eq!(
            format!("{settings:?}"),
            format!("{:?}", read(None, &common))
        );
    }
}

#[test]
fn a_wrong_ratio_is_ignored() {
    for wrong in ["TRACES_SAMPLER_ARG=1.5", "TRACES_SAMPLER_ARG=NaN"] {
        let settings = read(FLAG, &["TRACES_SAMPLER=traceidratio", wrong]);
        assert_eq!(format!("{:?}", settings.sampler), "TraceIdRatioBased(1.0)");
        assert_eq!(settings.warnings.len(), 1);
    }
}

#[test]
fn a_wrong_endpoint_is_a_warning_in_a_variable_and_an_error_in_the_flag() {
    for wrong in [
        "http://a:99999",
        "http://:4317",
        "unix:///run/otel",
        "ftp://user:se@cret@a:1",
    ] {
        let settings = read(None, &[&format!("EXPORTER_OTLP_ENDPOINT={wrong}")]);
        assert_eq!(
            (settings.collectors.len(), settings.warnings.len()),
            (0, 1),
            "{wrong}"
        );
        let error = Settings::read(Some(wrong), &|_| None).unwrap_err();
        assert!(!format!("{error} {settings:?}").contains("cret"), "{wrong}");
    }
}
