//! Makes instruments. Each has one name, such as `kelda.storage.used_bytes`. OTLP gets an end of `_bytes` or `_seconds` as the
//! unit: `kelda.storage.used` in `By`. Prometheus gets `kelda_storage_used_bytes`, and `_total` after a counter.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use opentelemetry::{
    KeyValue,
    metrics::{AsyncInstrument, Counter, Histogram, Meter, UpDownCounter},
};

/// Bounds of duration histograms in seconds: from a cached read to a hopeless wait.
pub(super) const DURATION_BOUNDS: [f64; 16] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];
/// Bounds of size histograms in bytes: from one small record to the largest commit.
const SIZE_BOUNDS: [f64; 7] = [1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8];

/// See the module.
pub struct Instruments(pub(super) Meter);

/// The series of one instrument, while it is read.
pub struct Series<'a>(&'a dyn AsyncInstrument<f64>);

impl Series<'_> {
    /// Shows the value of the series with these labels.
    pub fn show(&self, value: f64, labels: &[(&'static str, &str)]) {
        let label = |(key, value): &(&'static str, &str)| KeyValue::new(*key, (*value).to_owned());
        let labels: Vec<KeyValue> = labels.iter().map(label).collect();
        self.0.observe(value, &labels);
    }
}

impl Instruments {
    /// Gauges that `read` shows at each scrape. It must be quick and not block, and must not keep a reference to whatever
    /// owns these metrics: give it a `Weak`.
    pub fn observe_gauges(
        &self,
        name: &'static str,
        help: &'static str,
        read: impl Fn(&Series<'_>) + Send + Sync + 'static,
    ) {
        let (name, unit) = split(name);
        let gauge = self.0.f64_observable_gauge(name).with_unit(unit);
        let gauge = gauge.with_description(help);
        gauge.with_callback(move |it| read(&Series(it))).build();
    }

    /// As [`Instruments::observe_gauges`], for values that never fall.
    pub fn observe_counters(
        &self,
        name: &'static str,
        help: &'static str,
        read: impl Fn(&Series<'_>) + Send + Sync + 'static,
    ) {
        let (name, unit) = split(name);
        let counter = self.0.f64_observable_counter(name).with_unit(unit);
        let counter = counter.with_description(help);
        counter.with_callback(move |it| read(&Series(it))).build();
    }

    /// As [`Instruments::observe_gauges`], for one series without labels. It is left out where `read` says nothing.
    pub fn observe_gauge(
        &self,
        name: &'static str,
        help: &'static str,
        read: impl Fn() -> Option<i64> + Send + Sync + 'static,
    ) {
        self.observe_gauges(name, help, move |series| {
            if let Some(value) = read() {
                series.show(value as f64, &[]);
            }
        });
    }

    /// A counter without labels, which is a plain atomic.
    pub fn tally(&self, name: &'static str, help: &'static str) -> Arc<AtomicU64> {
        let tally = Arc::<AtomicU64>::default();
        let read = Arc::clone(&tally);
        self.observe_counters(name, help, move |series| {
            series.show(read.load(Relaxed) as f64, &[]);
        });
        tally
    }

    pub(super) fn counter(&self, name: &'static str, help: &'static str) -> Counter<f64> {
        let (name, unit) = split(name);
        let counter = self.0.f64_counter(name).with_unit(unit);
        counter.with_description(help).build()
    }

    pub(super) fn up_down_counter(
        &self,
        name: &'static str,
        help: &'static str,
    ) -> UpDownCounter<i64> {
        let counter = self.0.i64_up_down_counter(name);
        counter.with_description(help).build()
    }

    /// A histogram of durations, or of sizes if its name says so.
    pub(super) fn histogram(&self, name: &'static str, help: &'static str) -> Histogram<f64> {
        let (name, unit) = split(name);
        let bounds = match unit {
            "By" => SIZE_BOUNDS.to_vec(),
            _ => DURATION_BOUNDS.to_vec(),
        };
        let histogram = self.0.f64_histogram(name).with_unit(unit);
        let histogram = histogram.with_description(help);
        histogram.with_boundaries(bounds).build()
    }
}

/// A name without its unit, and the unit in UCUM.
fn split(name: &'static str) -> (&'static str, &'static str) {
    let mut units = [("_bytes", "By"), ("_seconds", "s")].into_iter();
    let found = units.find_map(|(end, unit)| Some((name.strip_suffix(end)?, unit)));
    found.unwrap_or((name, ""))
}
