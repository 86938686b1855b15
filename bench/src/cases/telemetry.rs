//! What quotas, traces and metrics cost, beside the same binary without them.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::{KIB, UNARY_OPTIONS, batch_options, cluster_idle::PARTITIONS};
use crate::{
    Plan,
    broker::Broker,
    collector::Collector,
    page,
    report::{Goal, Measure},
};

const TOPIC: &str = "telemetry";
/// Longer than spans wait for their export, and than a node keeps its metrics page.
const SETTLE: Duration = Duration::from_millis(1200);
/// Scrapes for each run.
const SCRAPES: u32 = 3;
/// Each has a quota of each kind.
const SUBJECTS: [&str; 3] = ["node", "address", "topic"];
const KINDS: [&str; 3] = ["requests", "records-in", "bytes-in"];
/// A rate that no load reaches.
const UNREACHED: u64 = 100_000_000_000;

/// The setups that are compared with the plain one, and the least ratio of their rates.
const SETUPS: [(&str, Setup, f64); 3] = [
    ("quotas not reached", Setup::Quotas(UNREACHED), 0.97),
    ("1 % traced", Setup::Traced(0.01), 0.95),
    ("100 % traced", Setup::Traced(1.0), 0.7),
];

#[derive(Clone, Copy)]
enum Setup {
    Plain,
    /// With this rate.
    Quotas(u64),
    /// With this ratio.
    Traced(f64),
}

struct Bench<'a> {
    plan: &'a Plan,
    collector: Collector,
}

/// One load on a new broker.
struct Turn {
    rate: f64,
    exported: f64,
    dropped: f64,
}

/// Throughput, idling, and a scrape.
pub(super) fn measure(plan: &Plan) -> Result<Vec<Measure>> {
    let bench = Bench {
        plan,
        collector: Collector::start()?,
    };
    bench.check_quotas()?;
    let batches = batch_options(64 * KIB);
    let batches: Vec<&str> = batches.iter().map(String::as_str).collect();
    let mut measures = bench.throughput("200 unary producers", &UNARY_OPTIONS)?;
    measures.extend(bench.throughput("batches of 64 KiB", &batches)?);
    measures.extend(bench.idle()?);
    measures.extend(bench.scrape()?);
    Ok(measures)
}

impl Bench<'_> {
    /// A broker with [`TOPIC`], and its directory.
    fn start(&self, setup: Setup) -> Result<(TempDir, Broker)> {
        let environment = match setup {
            Setup::Plain => Vec::new(),
            Setup::Quotas(rate) => {
                let quotas = SUBJECTS.map(|it| KINDS.map(|kind| format!("{it}:{kind}={rate}")));
                vec![("KELDA_QUOTAS", quotas.concat().join(","))]
            }
            Setup::Traced(ratio) => vec![
                ("OTEL_EXPORTER_OTLP_ENDPOINT", self.collector.url()),
                ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio".to_owned()),
                ("OTEL_TRACES_SAMPLER_ARG", ratio.to_string()),
            ],
        };
        let workspace = &self.plan.workspace;
        let directory = workspace.directory()?;
        let broker = Broker::start_with(workspace, directory.path(), &environment)?;
        broker.client(workspace).create_topic(TOPIC)?;
        Ok((directory, broker))
    }

    /// Quotas that do nothing cost nothing: so the same ones must throttle at a low rate.
    fn check_quotas(&self) -> Result<()> {
        let (_directory, broker) = self.start(Setup::Quotas(200))?;
        // Its calls are meant to fail.
        let _ = broker.client(&self.plan.workspace).honest(TOPIC, SETTLE);
        ensure!(
            has_throttled(&page::metrics(broker.address())?),
            "quotas are not in force"
        );
        Ok(())
    }

    fn turn(&self, setup: Setup, options: &[&str]) -> Result<Turn> {
        let (_directory, broker) = self.start(setup)?;
        let client = broker.client(&self.plan.workspace);
        let load = client.load(TOPIC, self.plan.run, options)?;
        // After every setup, or only some turns would begin on a machine that has rested.
        thread::sleep(SETTLE);
        let page = page::metrics(broker.address())?;
        ensure!(!has_throttled(&page), "a quota was reached");
        let spans = |outcome| {
            let series = format!("kelda_otlp_{outcome}_total{{signal=\"traces\"}}");
            page::sum(&page, &series).context("the broker does not count its spans")
        };
        Ok(Turn {
            rate: load.records_per_second,
            exported: spans("exported")?,
            dropped: spans("dropped")?,
        })
    }

    /// Every other turn is plain, and a ratio is to the mean of the turns before and after. The setups rotate, so that none
    /// always follows the same one.
    fn throughput(&self, load: &str, options: &[&str]) -> Result<Vec<Measure>> {
        let mut before = self.turn(Setup::Plain, options)?.rate;
        let mut plain = vec![before];
        let mut runs = SETUPS.map(|_| (Vec::new(), Vec::new(), Vec::new()));
        for round in 0..self.plan.repeat as usize {
            for at in (0..SETUPS.len()).map(|step| (round + step) % SETUPS.len()) {
                let ((_, setup, _), (ratios, exported, dropped)) = (SETUPS[at], &mut runs[at]);
                let turn = self.turn(setup, options)?;
                let after = self.turn(Setup::Plain, options)?.rate;
                ratios.push(turn.rate / before.midpoint(after));
                exported.push(turn.exported);
                dropped.push(turn.dropped);
                plain.push(after);
                before = after;
            }
        }
        let mut measures = vec![Measure::new(
            format!("{load}, baseline"),
            "records/s",
            plain,
        )];
        for ((name, setup, goal), (ratios, exported, dropped)) in SETUPS.into_iter().zip(runs) {
            let name = format!("{load}, {name}");
            measures.push(Measure::new(&name, "x baseline", ratios).goal(Goal::AtLeast(goal)));
            if matches!(setup, Setup::Traced(_)) {
                measures.extend([
                    Measure::new(format!("{name}, exported"), "spans", exported)
                        .goal(Goal::AtLeast(1.0)),
                    Measure::new(format!("{name}, dropped"), "spans", dropped),
                ]);
            }
        }
        Ok(measures)
    }

    /// Both nodes are watched at the same time.
    fn idle(&self) -> Result<Vec<Measure>> {
        let (_directory, off) = self.start(Setup::Plain)?;
        let (_directory, on) = self.start(Setup::Traced(1.0))?;
        for broker in [&off, &on] {
            broker.client(&self.plan.workspace).produce_one(TOPIC)?;
        }
        thread::sleep(2 * SETTLE);
        let before = (off.cpu()?, on.cpu()?);
        thread::sleep(self.plan.idle);
        let percent = |used: Duration| used.div_duration_f64(self.plan.idle) * 100.0;
        let (off, on) = (
            percent(off.cpu()? - before.0),
            percent(on.cpu()? - before.1),
        );
        let measure = |what, value| {
            let name = format!("idle node over {} s, {what}", self.plan.idle.as_secs());
            Measure::new(name, "% of a core", vec![value])
        };
        Ok(vec![
            measure("CPU without tracing", off),
            measure("more with tracing", on - off).goal(Goal::AtMost(0.1)),
        ])
    }

    fn scrape(&self) -> Result<Vec<Measure>> {
        let (_directory, broker) = self.start(Setup::Plain)?;
        let client = broker.client(&self.plan.workspace);
        client.create_placed("wide", PARTITIONS, 1)?;
        let lines: Vec<_> = (0..5 * PARTITIONS)
            .map(|key| format!("{key} x\n"))
            .collect();
        client.produce_keyed("wide", &lines.concat())?;
        let (mut times, mut sizes) = (Vec::new(), Vec::new());
        for _ in 0..SCRAPES * self.plan.repeat {
            thread::sleep(SETTLE);
            let began = Instant::now();
            let page = page::metrics(broker.address())?;
            times.push(began.elapsed().as_secs_f64() * 1e3);
            sizes.push(page.len() as f64 / 1e6);
        }
        let name = format!("scrape of a node with {PARTITIONS} partitions");
        Ok(vec![
            Measure::new(format!("{name}, time"), "ms", times).goal(Goal::AtMost(20.0)),
            Measure::new(format!("{name}, size"), "MB", sizes).goal(Goal::AtMost(1.0)),
        ])
    }
}

fn has_throttled(page: &str) -> bool {
    let names = [
        "kelda_throttled_calls_total",
        "kelda_throttled_seconds_total",
    ];
    names.iter().any(|name| page::sum(page, name) > Some(0.0))
}
