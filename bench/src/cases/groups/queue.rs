//! Eight members work off a backlog, in turns with and without order by key.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures::future::{select_all, try_join_all};
use kelda_proto::{
    partitioner::partition_for_key,
    v1::{GroupMode, subscribe_response::Event},
};
use tokio::time::timeout;

use super::{
    Figures,
    member::Member,
    rig::{Rig, SIZES, produce, record},
};
use crate::{Plan, report::Goal};

const TOPIC: &str = "jobs";
const PARTITIONS: u32 = 4;
const MEMBERS: usize = 8;
const KEYS: u32 = 10_000;
/// Records that a member may have on their way.
const CREDIT: i64 = 256;
/// Records of 100 bytes in a produce.
const PRODUCE_RECORDS: usize = 1000;
/// The backlog for each second of a run. A faster queue ends its run early.
const RECORDS_PER_SECOND: u64 = 150_000;

/// A record counts when the broker has confirmed its ack.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    for size in SIZES {
        let rig = Rig::start(plan, size).await?;
        rig.create(TOPIC, PARTITIONS, size).await?;
        let connection = rig.connect(0).await?;
        let backlog = RECORDS_PER_SECOND * plan.run.as_secs();
        // Keys in turn would never meet; hashed ones do.
        let key = |number: u64| partition_for_key(&number.to_be_bytes(), KEYS).to_string();
        for first in (0..backlog).step_by(PRODUCE_RECORDS) {
            let records = (first..)
                .take(PRODUCE_RECORDS)
                .map(|it| record(Some(key(it)), 100));
            produce(&connection, TOPIC, records.collect()).await?;
        }
        for turn in 0..plan.repeat {
            let plain = settle(&rig, GroupMode::Queue, turn, backlog, plan.run).await?;
            let name = format!("{}, QUEUE, {MEMBERS} members", rig.name());
            figures.judge(&name, "settled/s", plain, Goal::AtLeast(20_000.0));
            let keyed = settle(&rig, GroupMode::QueueByKey, turn, backlog, plan.run).await?;
            let name = format!("{}, QUEUE_BY_KEY, {KEYS} keys", rig.name());
            figures.note(&name, "settled/s", keyed);
            figures.judge(&name, "x QUEUE", keyed / plain, Goal::AtLeast(0.7));
        }
    }
    Ok(())
}

/// Settled records a second of a new consumer group, whose members are spread over the nodes.
async fn settle(rig: &Rig, mode: GroupMode, turn: u32, backlog: u64, run: Duration) -> Result<f64> {
    let group = format!("{mode:?}-{turn}");
    let join = async |node| Member::join(&rig.connect(node).await?, &group, TOPIC, mode).await;
    let mut members = try_join_all((0..MEMBERS).map(&join)).await?;
    let (started, settled) = (Instant::now(), Cell::new(0));
    let working = members
        .iter_mut()
        .map(|member| Box::pin(work(member, &settled, backlog)));
    if let Ok((first, ..)) = timeout(run, select_all(working)).await {
        first?;
    }
    ensure!(settled.get() > 0, "no record was settled");
    let rate = settled.get() as f64 / started.elapsed().as_secs_f64();
    try_join_all(members.into_iter().map(Member::leave)).await?;
    Ok(rate)
}

async fn work(member: &mut Member, settled: &Cell<u64>, backlog: u64) -> Result<()> {
    member.credit(CREDIT);
    while settled.get() < backlog {
        match member.next().await? {
            Event::Records(records) => member.ack(&records),
            Event::Confirm(confirm) => {
                let accepted = confirm.outcome.unwrap_or_default().accepted_count;
                settled.set(settled.get() + accepted.cast_unsigned());
            }
            _ => {}
        }
    }
    Ok(())
}
