//! The settings. `tests/operate` has the export itself, to a real collector.

use super::*;

const FLAG: Option<&str> = Some("http://flag:4317");

/// `variables` are `NAME=value` without `OTEL_`.
fn read(flag: Option<&str>, variables: &[&str]) -> Result<Option<Settings>, Vec<String>> {
    Settings::read(flag, &|name| {
        let name = format!("{}=", name.strip_prefix("OTEL_")?);
        let value = variables.iter().find_map(|it| it.strip_prefix(&name));
        value.map(str::to_owned)
    })
}

/// Where traces, metrics and logs go.
fn hosts(flag: Option<&str>, variables: &[&str]) -> [String; 3] {
    let settings = read(flag, variables).unwrap().unwrap();
    let host = |it: Collector| it.url.host().unwrap().to_owned();
    [settings.traces, settings.metrics, settings.logs].map(|it| it.map(host).unwrap_or_default())
}

#[test]
fn where_nothing_is_exported_no_other_variable_is_read() {
    for (flag, off) in [
        (None, "EXPORTER_OTLP_ENDPOINT="),
        (Some(""), ""),
        (FLAG, "SDK_DISABLED=TRUE"),
    ] {
        assert!(read(flag, &[off, "TRACES_SAMPLER=no"]).unwrap().is_none());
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
    let switched = ["LOGS_EXPORTER=otlp", "METRICS_EXPORTER=none"];
    assert_eq!(hosts(FLAG, &switched), ["flag", "", "flag"]);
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
        assert_eq!(
            format!("{:?}", settings.unwrap().unwrap().sampler),
            expected
        );
    }
}

#[test]
fn a_batch_is_no_larger_than_its_queue() {
    let settings = read(FLAG, &["BSP_MAX_QUEUE_SIZE=7"]).unwrap().unwrap();
    assert_eq!(settings.span_batches.size_max, 7);
    assert_eq!(settings.log_batches.size_max, 512);
}

#[test]
fn a_wrong_variable_is_one_mistake_that_names_it_and_no_secret() {
    for wrong in [
        "EXPORTER_OTLP_ENDPOINT=collector:4317",
        "EXPORTER_OTLP_ENDPOINT=https://collector",
        "EXPORTER_OTLP_ENDPOINT=http://collector:99999",
        "EXPORTER_OTLP_ENDPOINT=http://:4317",
        "EXPORTER_OTLP_PROTOCOL=http/protobuf",
        "EXPORTER_OTLP_COMPRESSION=gzip",
        "EXPORTER_OTLP_TIMEOUT=10s",
        "EXPORTER_OTLP_HEADERS=secret",
        "EXPORTER_OTLP_HEADERS=a b=secret",
        "EXPORTER_OTLP_TRACES_HEADERS=a=secret\nb",
        "EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE=often",
        "RESOURCE_ATTRIBUTES==x",
        "SDK_DISABLED=1",
        "TRACES_EXPORTER=zipkin",
        "TRACES_SAMPLER=some\ntimes",
        "TRACES_SAMPLER_ARG=1.5",
        "TRACES_SAMPLER_ARG=NaN",
        "BSP_MAX_QUEUE_SIZE=0",
        "BLRP_SCHEDULE_DELAY=-1",
        "METRIC_EXPORT_INTERVAL=3600001",
    ] {
        let variables = [
            wrong,
            "EXPORTER_OTLP_ENDPOINT=http://all",
            "TRACES_SAMPLER=traceidratio",
        ];
        let mistakes = read(None, &variables).expect_err(wrong).join("\n");
        let (name, _) = wrong.split_once('=').unwrap();
        assert!(mistakes.starts_with(&format!("OTEL_{name} ")), "{mistakes}");
        assert_eq!(mistakes.lines().count(), 1, "{mistakes}");
        assert!(!mistakes.contains("secret"), "{mistakes}");
    }
}

#[test]
fn all_mistakes_are_told_at_once() {
    let mistakes = read(Some("no url"), &["TRACES_SAMPLER=no"]).unwrap_err();
    assert_eq!(mistakes.len(), 2, "{mistakes:?}");
}

#[test]
fn the_refusal_of_an_endpoint_does_not_show_its_password() {
    let said = read(Some("https://user:se@cret@collector:4317"), &[])
        .err()
        .unwrap()
        .concat();
    assert!(
        said.contains("@collector:4317") && !said.contains("cret"),
        "{said}"
    );
}
