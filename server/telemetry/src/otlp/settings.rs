//! What `--otlp-endpoint` and the `OTEL_…` variables of OpenTelemetry's specification ask for.

use std::{collections::BTreeSet, time::Duration};

use opentelemetry::KeyValue;
use opentelemetry_sdk::{metrics::Temporality, trace::Sampler};

use super::{
    collector::{Collector, parse_url},
    signal::Signal,
    variables::Variables,
};

/// Largest size of a queue or a batch.
const COUNT_MAX: u32 = 3_600_000;
const SCHEDULE_DELAY: Duration = Duration::from_secs(1);
const METRIC_INTERVAL: Duration = Duration::from_secs(60);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The first is the default.
const SAMPLERS: [&str; 6] = [
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
    "always_on",
    "always_off",
    "traceidratio",
];
/// The SDK reads these itself, and ignores a wrong value in silence.
const SPAN_LIMITS: [&str; 3] = [
    "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_SPAN_EVENT_COUNT_LIMIT",
    "OTEL_SPAN_LINK_COUNT_LIMIT",
];
/// Variables of the specification that have no effect.
const UNSUPPORTED: [&str; 13] = [
    "OTEL_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_CONFIG_FILE",
    "OTEL_ENTITIES",
    "OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_EXPORTER_PROMETHEUS_HOST",
    "OTEL_EXPORTER_PROMETHEUS_PORT",
    "OTEL_LINK_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_LOGRECORD_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_LOGRECORD_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_LOG_LEVEL",
    "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT",
];

/// What is exported, where to, and how.
#[derive(Clone, Debug)]
pub struct Settings {
    /// One for each signal that is exported.
    pub(super) collectors: Vec<Collector>,
    /// Of the resource. Later ones replace earlier ones.
    pub(super) attributes: Vec<KeyValue>,
    pub(super) sampler: Sampler,
    pub(super) span_batches: Batches,
    pub(super) log_batches: Batches,
    pub(super) metric_times: Times,
    pub(super) temporality: Temporality,
    /// One line for each value that is not used.
    pub(super) warnings: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Batches {
    pub(super) queue_max: usize,
    pub(super) size_max: usize,
    pub(super) times: Times,
}

/// How long an item waits for its export at most, and how long that may take with its retries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

/// The value of `--otlp-endpoint`, without a password.
#[derive(Debug, thiserror::Error)]
#[error("--otlp-endpoint is {0:?}: use a URL such as http://collector:4317")]
pub struct InvalidEndpoint(String);

impl Settings {
    /// Reads the environment of the process; `flag` is `--otlp-endpoint`.
    ///
    /// # Errors
    /// If the flag is no URL. A wrong variable is never an error.
    pub fn of_process(flag: Option<&str>) -> Result<Self, InvalidEndpoint> {
        let look_up = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        Self::read(flag, &look_up)
    }

    pub(super) fn read(
        flag: Option<&str>,
        look_up: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, InvalidEndpoint> {
        let flag = flag.filter(|flag| !flag.is_empty());
        let mut variables = Variables {
            look_up,
            warnings: BTreeSet::new(),
        };
        let read = |signal| Collector::read(&mut variables, flag, signal);
        let collectors: Vec<_> = Signal::ALL.into_iter().filter_map(read).collect();
        let is_wrong = |flag: &&str| {
            parse_url(flag).is_none() && variables.boolean("OTEL_SDK_DISABLED") != Some(true)
        };
        if let Some(flag) = flag.filter(is_wrong) {
            let hidden = flag.rsplit_once('@').map(|(_, rest)| format!("…@{rest}"));
            return Err(InvalidEndpoint(hidden.unwrap_or_else(|| flag.to_owned())));
        }
        if collectors.is_empty() {
            // The other variables are meant for other programs, and deserve no warning.
            variables.look_up = &|_| None;
        }
        check_unsupported(&mut variables);
        Ok(Self {
            collectors,
            attributes: attributes(&mut variables),
            sampler: sampler(&mut variables),
            span_batches: batches(&mut variables, "OTEL_BSP"),
            log_batches: batches(&mut variables, "OTEL_BLRP"),
            metric_times: metric_times(&mut variables),
            temporality: temporality(&mut variables),
            warnings: variables.warnings,
        })
    }
}

fn check_unsupported(variables: &mut Variables<'_>) {
    for name in UNSUPPORTED {
        if variables.text(name).is_some() {
            variables.warn(name, "is not supported, and is ignored");
        }
    }
    for name in SPAN_LIMITS {
        variables.number(name, 0..=u32::MAX);
    }
    variables.choice("OTEL_METRICS_EXEMPLAR_FILTER", &["always_off"]);
    variables.choice(
        "OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION",
        &["explicit_bucket_histogram"],
    );
    // Baggage is part of the default, and a node has nobody to pass it on to.
    let is_other = |it: &String| it != "tracecontext" && it != "baggage";
    if variables.names("OTEL_PROPAGATORS").iter().any(is_other) {
        variables.warn(
            "OTEL_PROPAGATORS",
            "is ignored: a node always uses tracecontext, and no other propagator",
        );
    }
}

fn attributes(variables: &mut Variables<'_>) -> Vec<KeyValue> {
    const NAME: &str = "OTEL_RESOURCE_ATTRIBUTES";
    let pairs: Option<Vec<_>> = variables.pairs(NAME).into_iter().collect();
    if pairs.is_none() {
        variables.warn(NAME, "is ignored: use a list such as key=value,other=value");
    }
    let service = variables.text("OTEL_SERVICE_NAME");
    let service = service.map(|name| ("service.name".to_owned(), name));
    let pairs = pairs.into_iter().flatten().chain(service);
    pairs
        .map(|(key, value)| KeyValue::new(key, value))
        .collect()
}

fn sampler(variables: &mut Variables<'_>) -> Sampler {
    let name = variables
        .choice("OTEL_TRACES_SAMPLER", &SAMPLERS)
        .unwrap_or(SAMPLERS[0]);
    let of_roots = name.strip_prefix("parentbased_");
    let sampler = match of_roots.unwrap_or(name) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        _ => {
            let ratio = |text: &str| text.parse().ok().filter(|it| (0.0..=1.0).contains(it));
            let ratio = variables.parsed("OTEL_TRACES_SAMPLER_ARG", "a ratio from 0 to 1", ratio);
            Sampler::TraceIdRatioBased(ratio.unwrap_or(1.0))
        }
    };
    match of_roots {
        Some(_) => Sampler::ParentBased(Box::new(sampler)),
        None => sampler,
    }
}

/// The specification's queue of 2,048 would hold the spans of a few milliseconds of a busy node.
fn batches(variables: &mut Variables<'_>, prefix: &str) -> Batches {
    let mut count = |name: &str| variables.number(&format!("{prefix}_{name}"), 1..=COUNT_MAX);
    let queue_max = count("MAX_QUEUE_SIZE").unwrap_or(16_384);
    let size_max = count("MAX_EXPORT_BATCH_SIZE").unwrap_or(512);
    let interval = variables.time(&format!("{prefix}_SCHEDULE_DELAY"), 0);
    let timeout = variables.timeout(&format!("{prefix}_EXPORT_TIMEOUT"));
    Batches {
        queue_max: queue_max as usize,
        size_max: size_max.min(queue_max) as usize,
        times: Times {
            interval: interval.unwrap_or(SCHEDULE_DELAY),
            timeout: timeout.unwrap_or(EXPORT_TIMEOUT),
        },
    }
}

fn metric_times(variables: &mut Variables<'_>) -> Times {
    // An interval of zero would keep a core busy.
    let interval = variables.time("OTEL_METRIC_EXPORT_INTERVAL", 1);
    let timeout = variables.timeout("OTEL_METRIC_EXPORT_TIMEOUT");
    Times {
        interval: interval.unwrap_or(METRIC_INTERVAL),
        timeout: timeout.unwrap_or(EXPORT_TIMEOUT),
    }
}

fn temporality(variables: &mut Variables<'_>) -> Temporality {
    let name = "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE";
    match variables.choice(name, &["cumulative", "delta", "lowmemory"]) {
        Some("delta") => Temporality::Delta,
        Some("lowmemory") => Temporality::LowMemory,
        _ => Temporality::Cumulative,
    }
}
