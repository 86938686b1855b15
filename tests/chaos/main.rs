//! The long run of faults, `make chaos`: each fault of the list many times on clusters under load, with a report.
//!
//! `make chaos CHAOS="[--scale FACTOR] [--results DIRECTORY] [KIND]..."`. Without kinds all are injected, as often as
//! they say, times the factor. Exit code 1 means that something was lost, or that a fault was never really there.
//! The word `groups` stands for all faults of consumer groups, which have a report of their own.
//! So has `kafka`, which adds Kafka's clients to the load and needs Go; `kafka-KIND` is one of its faults.
//! `transactions` and `transactions-KIND` do the same for the faults of transactions, and `tiering` and `tiering-KIND`
//! for a tiered topic, which needs SeaweedFS.

/// As the benchmarks describe it.
#[path = "../../bench/src/machine.rs"]
mod machine;

mod arguments;
mod groups;
mod report;
mod tally;
mod transactions;

use std::{panic::AssertUnwindSafe, process::ExitCode, time::Instant};

use futures::FutureExt as _;

use arguments::{Arguments, Clients};
use report::Report;
use support::{
    faults::{Kind, Outcome, Stage},
    group_faults,
};
use tally::Tally;

/// Kafka's clients must go on within this time after a fault.
const KAFKA_GAP_SECONDS_MAX: f64 = 10.0;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> anyhow::Result<ExitCode> {
    group_faults::serve_as_member().await;
    let arguments = Arguments::parse(std::env::args().skip(1))?;
    let machine = machine::describe(&std::env::temp_dir())?;
    let groups_hold = arguments.group_kinds.is_empty() || groups::run(&machine, &arguments)?;
    let transactions_hold =
        arguments.transaction_kinds.is_empty() || transactions::run(&machine, &arguments).await?;
    let mut logs_hold = true;
    for (clients, kinds) in [
        (Clients::Grpc, &arguments.kinds),
        (Clients::GrpcAndKafka, &arguments.kafka_kinds),
        (Clients::OfTieredTopic, &arguments.tier_kinds),
    ] {
        let mut report = Report::new(&machine, &arguments, clients);
        for kind in kinds {
            report.add(run(*kind, clients, arguments.count(*kind, clients)).await);
            // After each kind, so that a run that is stopped has told what it has found.
            report.write(&arguments.results)?;
        }
        if !kinds.is_empty() {
            print!("{}", report.markdown());
        }
        logs_hold &= report.faults().is_empty();
    }
    Ok(if groups_hold && transactions_hold && logs_hold {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Injects a fault many times, on several clusters one after the other.
async fn run(kind: Kind, clients: Clients, count: u32) -> Tally {
    let mut tally = Tally::new(kind, count);
    let started = Instant::now();
    while tally.injected < count {
        let left = (count - tally.injected).min(kind.count_per_cluster());
        let ended = AssertUnwindSafe(stage(kind, clients, left, tally.injected, count));
        // What never recovers panics, and says why on standard error. The other kinds are still worth a try.
        match ended.catch_unwind().await {
            Ok(Some(outcome)) => tally.add(outcome),
            Ok(None) => tally.fail(report::UNFIT),
            Err(_) => tally.fail("a cluster did not recover: standard error says how"),
        }
        if tally.has_failed() {
            break;
        }
    }
    if clients == Clients::GrpcAndKafka
        && !tally.has_failed()
        && tally.gap(1.0) > Some(KAFKA_GAP_SECONDS_MAX)
    {
        tally.fail("Kafka's clients took too long to go on");
    }
    tally.seconds = started.elapsed().as_secs();
    tally
}

async fn stage(
    kind: Kind,
    clients: Clients,
    count: u32,
    done: u32,
    planned: u32,
) -> Option<Outcome> {
    let mut stage = match clients {
        Clients::Grpc => Stage::start(kind, kind.lasts()).await?,
        Clients::GrpcAndKafka => Stage::start_with_kafka(kind, kind.lasts()).await?,
        Clients::OfTieredTopic => Box::pin(Stage::start_with_tier(kind.lasts())).await,
    };
    for number in 1..=count {
        let seen = stage.gaps().len();
        stage.inject(kind).await;
        let gaps = stage.gaps()[seen..].iter();
        let gaps: Vec<_> = gaps
            .map(|gap| format!("{:.3} s", gap.as_secs_f64()))
            .collect();
        println!(
            "{} {}/{planned}: gap {}, {} records acknowledged",
            kind.name(),
            done + number,
            gaps.join(", "),
            stage.acknowledged()
        );
    }
    Some(stage.finish().await)
}
