//! The `OTEL_…` variables of OpenTelemetry's specification. The SDK ignores a value that it cannot read, and a misspelt
//! sampler would then trace everything; so those that it reads itself are checked here too.

use std::time::Duration;

use http::{HeaderName, HeaderValue, Uri};
use opentelemetry_sdk::trace::Sampler;

/// Largest count, and longest time in milliseconds: an hour.
const NUMBER_MAX: u32 = 3_600_000;
const SAMPLERS: [&str; 6] = [
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
    "always_on",
    "always_off",
    "traceidratio",
];

/// What is exported, where to, and how.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Collectors of the signals that are exported.
    pub(super) traces: Option<Collector>,
    pub(super) metrics: Option<Collector>,
    pub(super) logs: Option<Collector>,
    pub(super) service_name: Option<String>,
    pub(super) sampler: Sampler,
    pub(super) span_batches: Batches,
    pub(super) log_batches: Batches,
    pub(super) metric_times: Times,
}

#[derive(Clone, Debug)]
pub(super) struct Collector {
    pub(super) url: Uri,
    /// How long one call may take.
    pub(super) timeout: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Batches {
    pub(super) queue_max: usize,
    pub(super) size_max: usize,
    pub(super) times: Times,
}

/// How long an item waits for its export at most, and how long that may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

struct Variables<'a> {
    look_up: &'a dyn Fn(&str) -> Option<String>,
    mistakes: Vec<String>,
}

impl Settings {
    /// Reads the environment of the process; `flag` is `--otlp-endpoint`. `None` if nothing is to be exported.
    ///
    /// # Errors
    /// All mistakes, each with its variable. Without an endpoint no variable is looked at.
    pub fn of_process(flag: Option<&str>) -> Result<Option<Self>, Vec<String>> {
        let look_up = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        Self::read(flag, &look_up)
    }

    pub(super) fn read(
        flag: Option<&str>,
        look_up: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, Vec<String>> {
        let mut variables = Variables {
            look_up,
            mistakes: Vec::new(),
        };
        let signals = [
            ("TRACES", ["otlp", "none"]),
            ("METRICS", ["otlp", "none"]),
            ("LOGS", ["none", "otlp"]),
        ];
        let endpoints =
            signals.map(|(signal, exporters)| variables.endpoint(flag, signal, &exporters));
        let is_on = endpoints.iter().any(Option::is_some);
        let settings = is_on.then(|| variables.settings(endpoints));
        let mut mistakes = variables.mistakes;
        mistakes.sort_unstable();
        mistakes.dedup();
        if mistakes.is_empty() {
            Ok(settings)
        } else {
            Err(mistakes)
        }
    }
}

impl Variables<'_> {
    fn settings(&mut self, [traces, metrics, logs]: [Option<Collector>; 3]) -> Settings {
        self.check_pairs("OTEL_RESOURCE_ATTRIBUTES", |key, _| !key.is_empty());
        self.choice(
            "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE",
            &["cumulative", "delta", "lowmemory"],
        );
        Settings {
            traces,
            metrics,
            logs,
            service_name: self.text("OTEL_SERVICE_NAME"),
            sampler: self.sampler(),
            span_batches: self.batches("OTEL_BSP"),
            log_batches: self.batches("OTEL_BLRP"),
            metric_times: Times {
                interval: self.time("OTEL_METRIC_EXPORT_INTERVAL", 60_000),
                timeout: self.time("OTEL_METRIC_EXPORT_TIMEOUT", 30_000),
            },
        }
    }

    /// Where a signal goes, if it is exported.
    fn endpoint(
        &mut self,
        flag: Option<&str>,
        signal: &str,
        exporters: &[&'static str],
    ) -> Option<Collector> {
        let (source, endpoint) = match flag.filter(|flag| !flag.is_empty()) {
            Some(flag) => ("--otlp-endpoint".to_owned(), flag.to_owned()),
            None => {
                let name = self.name(signal, "ENDPOINT");
                let endpoint = self.text(&name)?;
                (name, endpoint)
            }
        };
        if self.choice("OTEL_SDK_DISABLED", &["false", "true"]) == "true"
            || self.choice(&format!("OTEL_{signal}_EXPORTER"), exporters) == "none"
        {
            return None;
        }
        let url = endpoint.parse::<Uri>().ok().filter(is_endpoint);
        if url.is_none() {
            // Without a password.
            let hidden = endpoint
                .rsplit_once('@')
                .map(|(_, rest)| format!("…@{rest}"));
            self.refuse(
                &source,
                &hidden.unwrap_or(endpoint),
                "a URL such as http://collector:4317; there is no TLS yet",
            );
        }
        self.choice(&self.name(signal, "PROTOCOL"), &["grpc"]);
        self.choice(&self.name(signal, "COMPRESSION"), &["none"]);
        let timeout = self.time(&self.name(signal, "TIMEOUT"), 10_000);
        self.check_pairs(&self.name(signal, "HEADERS"), |key, value| {
            key.parse::<HeaderName>().is_ok() && value.parse::<HeaderValue>().is_ok()
        });
        // With a mistake nothing is exported, but the other variables are still checked.
        let url = url.unwrap_or_default();
        Some(Collector { url, timeout })
    }

    /// The variable that counts for a setting of a signal's exporter: its own, or that of all signals.
    fn name(&self, signal: &str, setting: &str) -> String {
        let own = format!("OTEL_EXPORTER_OTLP_{signal}_{setting}");
        match self.text(&own) {
            Some(_) => own,
            None => format!("OTEL_EXPORTER_OTLP_{setting}"),
        }
    }

    fn sampler(&mut self) -> Sampler {
        let name = self.choice("OTEL_TRACES_SAMPLER", &SAMPLERS);
        let of_roots = name.strip_prefix("parentbased_");
        let sampler = match of_roots.unwrap_or(name) {
            "always_on" => Sampler::AlwaysOn,
            "always_off" => Sampler::AlwaysOff,
            _ => {
                let ratio = |text: &str| text.parse().ok().filter(|it| (0.0..=1.0).contains(it));
                let ratio = self.parsed("OTEL_TRACES_SAMPLER_ARG", "a ratio from 0 to 1", ratio);
                Sampler::TraceIdRatioBased(ratio.unwrap_or(1.0))
            }
        };
        match of_roots {
            Some(_) => Sampler::ParentBased(Box::new(sampler)),
            None => sampler,
        }
    }

    /// The specification's queue of 2,048 would hold the spans of a few milliseconds of a busy node.
    fn batches(&mut self, prefix: &str) -> Batches {
        let queue_max = self.number(&format!("{prefix}_MAX_QUEUE_SIZE"), 16_384);
        let size_max = self.number(&format!("{prefix}_MAX_EXPORT_BATCH_SIZE"), 512);
        Batches {
            queue_max: queue_max as usize,
            size_max: size_max.min(queue_max) as usize,
            times: Times {
                interval: self.time(&format!("{prefix}_SCHEDULE_DELAY"), 1000),
                timeout: self.time(&format!("{prefix}_EXPORT_TIMEOUT"), 30_000),
            },
        }
    }

    /// The mistake does not repeat the value: headers hold secrets.
    fn check_pairs(&mut self, name: &str, is_valid: fn(&str, &str) -> bool) {
        let text = self.text(name).unwrap_or_default();
        let is_pair = |pair: &str| {
            pair.split_once('=')
                .is_some_and(|(key, value)| is_valid(key.trim(), value.trim()))
        };
        if !text.split_terminator(',').all(is_pair) {
            self.mistakes.push(format!(
                "{name} is not a list such as key=value,other=value"
            ));
        }
    }

    /// One of `choices`, of which the first is the default.
    fn choice(&mut self, name: &str, choices: &[&'static str]) -> &'static str {
        let find = |text: &str| {
            choices
                .iter()
                .find(|it| it.eq_ignore_ascii_case(text))
                .copied()
        };
        self.parsed(name, &choices.join(" or "), find)
            .unwrap_or(choices[0])
    }

    fn time(&mut self, name: &str, default_ms: u32) -> Duration {
        Duration::from_millis(self.number(name, default_ms).into())
    }

    fn number(&mut self, name: &str, default: u32) -> u32 {
        let number = |text: &str| text.parse().ok().filter(|it| (1..=NUMBER_MAX).contains(it));
        let advice = format!("a number from 1 to {NUMBER_MAX} without a unit");
        self.parsed(name, &advice, number).unwrap_or(default)
    }

    fn parsed<T>(
        &mut self,
        name: &str,
        advice: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text(name)?;
        let parsed = parse(&text);
        if parsed.is_none() {
            self.refuse(name, &text, advice);
        }
        parsed
    }

    fn refuse(&mut self, name: &str, text: &str, advice: &str) {
        self.mistakes
            .push(format!("{name} is {text:?}: use {advice}"));
    }

    /// An empty variable says nothing.
    fn text(&self, name: &str) -> Option<String> {
        // A file of variables may leave spaces or a carriage return around a value.
        let text = (self.look_up)(name)?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    }
}

fn is_endpoint(uri: &Uri) -> bool {
    let Some(authority) = uri.authority() else {
        return false;
    };
    // A port that is no number would count as none.
    let is_port = authority.port().is_some() || authority.as_str() == authority.host();
    uri.scheme_str() == Some("http") && !authority.host().is_empty() && is_port
}
