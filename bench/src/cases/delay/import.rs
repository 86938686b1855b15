//! Small writes during an import into their own cluster, beside one into a second cluster on the same disk and cores.

use std::{thread, time::Duration};

use anyhow::{Result, ensure};

use super::{Link, start_cluster};
use crate::{
    Plan,
    client::{Client, Load, Partition},
    report::{Figures, Goal},
};

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// The import lasts this much longer than the measured time of the small writes, since they also connect and warm up.
const OVERLAP: Duration = Duration::from_secs(4);

type Small = fn(&Client<'_>, &str, Duration) -> Result<Load>;

pub(super) fn measure(plan: &Plan, link: &Link, figures: &mut Figures) -> Result<()> {
    let directories = [plan.workspace.directory()?, plan.workspace.directory()?];
    let own = start_cluster(plan, link, directories[0].path())?;
    // A shared link would be a queue that both clusters have in common.
    let second_link = Link::start()?;
    let second = start_cluster(plan, &second_link, directories[1].path())?;
    let (own, second) = (own.client(&plan.workspace), second.client(&plan.workspace));
    let loads: [(&str, Small); 2] = [
        ("a lone record", |to, topic, run| to.honest(topic, run)),
        ("a job", |to, topic, run| to.jobs(topic, run)),
    ];
    link.set_delay(ROUND_TRIP / 2);
    second_link.set_delay(ROUND_TRIP / 2);
    for _ in 0..plan.repeat {
        for (title, small) in loads {
            let name = format!("{title} during an import, round trip of 2 ms, p50");
            let near = p50_during_import(plan, &own, small, &own)?;
            let far = p50_during_import(plan, &own, small, &second)?;
            figures.note(&name, "ms", near);
            figures.judge(&name, "x second cluster", near / far, Goal::AtMost(2.0));
        }
    }
    link.set_delay(Duration::ZERO);
    Ok(())
}

fn p50_during_import(
    plan: &Plan,
    client: &Client<'_>,
    small: Small,
    importer: &Client<'_>,
) -> Result<f64> {
    client.create_placed("small", 1, 3)?;
    importer.create_placed("bulk", 1, 3)?;
    let options = ["--batch-bytes", "256KiB", "--in-flight", "32"];
    let load = thread::scope(|scope| {
        let import = scope.spawn(|| importer.load("bulk", plan.run + OVERLAP, &options));
        // Each look starts a process, so the loop needs no pause.
        let has_records = |it: &Partition| it.end_offset > Some(0);
        while !import.is_finished() && !importer.partitions("bulk")?.iter().any(has_records) {}
        let (load, has_lasted) = (small(client, "small", plan.run), !import.is_finished());
        import.join().expect("it does not panic")?;
        ensure!(has_lasted, "the import ended before the small writes");
        load
    })?;
    ensure!(load.errors == 0, "{} small writes failed", load.errors);
    client.delete_topic("small")?;
    importer.delete_topic("bulk")?;
    Ok(load.latency()?.p50)
}
