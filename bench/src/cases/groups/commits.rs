//! Many LOG members commit record by record, each with one commit in flight.

use std::time::Instant;

use anyhow::Result;
use futures::future::try_join_all;
use kelda_proto::v1::{GroupMode, GroupRecords, subscribe_response::Event};

use super::{
    Figures,
    member::Member,
    rig::{Rig, SIZES, produce, record},
};
use crate::{Plan, report::Goal};

const TOPIC: &str = "read";
/// Each has a consumer group of its own.
const MEMBERS: usize = 200;
/// More than a member can commit in a second.
const RECORDS_PER_SECOND: usize = 2000;

/// Every commit raises an offset, and counts when the broker has confirmed it.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    for size in SIZES {
        let rig = Rig::start(plan, size).await?;
        rig.create(TOPIC, 1, size).await?;
        let connection = rig.connect(0).await?;
        let mut end = 0;
        for _ in 0..(plan.run * plan.repeat).as_secs() {
            produce(
                &connection,
                TOPIC,
                vec![record(None, 1); RECORDS_PER_SECOND],
            )
            .await?;
            end += RECORDS_PER_SECOND as i64;
        }
        let mut members = try_join_all((0..MEMBERS).map(|it| read_all(&rig, it, end))).await?;
        for _ in 0..plan.repeat {
            let before = rig.storage_commits()?;
            let started = Instant::now();
            let runs = members
                .iter_mut()
                .map(|(member, position)| commit(member, position, started + plan.run));
            let commits = f64::from(try_join_all(runs).await?.iter().sum::<u32>());
            let rate = commits / started.elapsed().as_secs_f64();
            let stored = (rig.storage_commits()? - before) / size as f64;
            let name = format!("{}, commits of {MEMBERS} consumer groups", rig.name());
            figures.judge(&name, "1/s", rate, Goal::AtLeast(10_000.0));
            figures.note(&name, "per storage commit", commits / stored);
        }
    }
    Ok(())
}

/// A member that has received all records, and its position before the first.
async fn read_all(rig: &Rig, number: usize, end: i64) -> Result<(Member, GroupRecords)> {
    let (connection, group) = (rig.connect(number).await?, format!("reader-{number}"));
    let mut member = Member::join(&connection, &group, TOPIC, GroupMode::Log).await?;
    member.credit(end);
    loop {
        let records = member.records().await?;
        if records.next_offset == end {
            return Ok((
                member,
                GroupRecords {
                    next_offset: 0,
                    ..records
                },
            ));
        }
    }
}

async fn commit(member: &mut Member, position: &mut GroupRecords, until: Instant) -> Result<u32> {
    let mut commits = 0;
    while Instant::now() < until {
        position.next_offset += 1;
        member.commit(position);
        while !matches!(member.next().await?, Event::Confirm(_)) {}
        commits += 1;
    }
    Ok(commits)
}
