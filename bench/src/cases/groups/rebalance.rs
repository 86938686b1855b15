//! Fifty LOG members on three nodes share 100 partitions that all get records, while ten of them leave and join.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use anyhow::Result;
use kelda_proto::v1::{self, subscribe_request::Message, subscribe_response::Event};
use tokio::{
    sync::{oneshot, watch},
    task::JoinSet,
    time::{sleep, sleep_until},
};

use super::{
    Figures,
    member::Member,
    milliseconds,
    rig::{Rig, produce, record},
};
use crate::{Plan, cases::key_for_each, cluster::NODES, grpc::Connection, report::Goal};

const TOPIC: &str = "live";
const PARTITIONS: u32 = 100;
const MEMBERS: usize = 50;
/// Each partition gets a record this often, so no gap is shorter.
const INTERVAL: Duration = Duration::from_millis(50);
/// Gaps are watched for so long after a rebalance.
const AFTERMATH: Duration = Duration::from_secs(1);

/// What the members have seen.
#[derive(Default)]
struct Seen {
    /// Partitions with their epochs, by member.
    owned: BTreeMap<usize, Vec<(i32, u64)>>,
    /// Last delivery and longest gap, by partition.
    flows: BTreeMap<i32, (Instant, Duration)>,
}

struct Group {
    rig: Rig,
    seen: watch::Sender<Seen>,
    /// A member leaves when its sender is dropped.
    members: Vec<oneshot::Sender<()>>,
    tasks: JoinSet<Result<()>>,
}

/// A rebalance is complete when the members know of an even assignment of all partitions.
pub(super) async fn measure(plan: &Plan, figures: &mut Figures) -> Result<()> {
    let rig = Rig::start(plan, NODES).await?;
    // With three replicas, the records would take the CPU of a small machine.
    rig.create(TOPIC, PARTITIONS, 1).await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(feed(rig.connect(0).await?));
    let mut group = Group {
        rig,
        seen: watch::Sender::default(),
        members: Vec::new(),
        tasks,
    };
    let name = format!("{MEMBERS} members, {PARTITIONS} partitions");
    let (seconds, _) = group.resize(MEMBERS).await?;
    figures.judge(
        &format!("{name}, all join"),
        "s",
        seconds,
        Goal::AtMost(3.0),
    );
    for _ in 0..plan.repeat {
        let (_, gap_ms) = group.resize(MEMBERS).await?;
        figures.note(&format!("{name}, undisturbed, longest gap"), "ms", gap_ms);
        for (change, size) in [("10 leave", MEMBERS - 10), ("10 join", MEMBERS)] {
            let (seconds, gap_ms) = group.resize(size).await?;
            figures.judge(
                &format!("{name}, {change}"),
                "s",
                seconds,
                Goal::AtMost(3.0),
            );
            let name = format!("{name}, {change}, longest gap of a partition that stays");
            figures.judge(&name, "ms", gap_ms, Goal::AtMost(200.0));
        }
    }
    Ok(())
}

impl Seen {
    fn assignment(&self) -> BTreeSet<(i32, u64)> {
        self.owned.values().flatten().copied().collect()
    }

    fn is_even(&self, members: usize) -> bool {
        let least = PARTITIONS as usize / members;
        let partitions = self
            .assignment()
            .into_iter()
            .map(|(partition, _)| partition);
        self.owned.len() == members
            && self
                .owned
                .values()
                .all(|it| (least..=least + 1).contains(&it.len()))
            && partitions.eq(0..PARTITIONS.cast_signed())
    }

    fn delivered(&mut self, partition: i32) {
        if let Some((last, longest)) = self.flows.get_mut(&partition) {
            (*last, *longest) = (Instant::now(), last.elapsed().max(*longest));
        }
    }
}

impl Group {
    /// Seconds until the assignment is even, and the longest gap in milliseconds of the partitions that did not move.
    async fn resize(&mut self, size: usize) -> Result<(f64, f64)> {
        let (before, started) = (self.seen.borrow().assignment(), Instant::now());
        let flows = before
            .iter()
            .map(|(partition, _)| (*partition, (started, Duration::ZERO)));
        self.seen.send_modify(|seen| seen.flows = flows.collect());
        self.members.truncate(size);
        for number in self.members.len()..size {
            let (stay, leave) = oneshot::channel();
            self.members.push(stay);
            let connection = self.rig.connect(number).await?;
            self.tasks
                .spawn(take_part(connection, number, self.seen.clone(), leave));
        }
        let mut changes = self.seen.subscribe();
        while !changes.borrow_and_update().is_even(size) {
            // Both only watch.
            tokio::select! {
                changed = changes.changed() => changed?,
                Some(ended) = self.tasks.join_next() => ended??,
            }
        }
        let seconds = started.elapsed().as_secs_f64();
        sleep(AFTERMATH).await;
        while let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        let seen = self.seen.borrow();
        let stayed = &before & &seen.assignment();
        let flows = stayed.iter().map(|(partition, _)| seen.flows[partition]);
        let gap = flows
            .map(|(last, longest)| longest.max(last.elapsed()))
            .max();
        Ok((seconds, milliseconds(gap.unwrap_or_default())))
    }
}

async fn feed(connection: Connection) -> Result<()> {
    let keys = key_for_each(PARTITIONS).into_iter();
    let records: Vec<_> = keys.map(|key| record(Some(key.to_string()), 100)).collect();
    loop {
        let next = Instant::now() + INTERVAL;
        produce(&connection, TOPIC, records.clone()).await?;
        sleep_until(next.into()).await;
    }
}

/// A member that commits a partition when it gives it up.
async fn take_part(
    connection: Connection,
    number: usize,
    seen: watch::Sender<Seen>,
    mut leave: oneshot::Receiver<()>,
) -> Result<()> {
    let mut member = Member::join(&connection, "shared", TOPIC, v1::GroupMode::Log).await?;
    member.credit(1000);
    let mut newest = BTreeMap::new();
    loop {
        // Both are safe to cancel, and lose nothing.
        let event = tokio::select! {
            event = member.next() => event?,
            _ = &mut leave => break,
        };
        match event {
            Event::Records(records) => {
                // Nobody waits for a delivery.
                seen.send_if_modified(|seen| {
                    seen.delivered(records.partition);
                    false
                });
                newest.insert(records.partition, records);
            }
            Event::Assign(assign) => {
                let owned = assign.partitions.iter().map(|it| (it.partition, it.epoch));
                seen.send_modify(|seen| drop(seen.owned.insert(number, owned.collect())));
            }
            Event::Revoke(v1::SubscribeRevoke { partitions, .. }) => {
                for records in partitions
                    .iter()
                    .filter_map(|it| newest.remove(&it.partition))
                {
                    member.commit(&records);
                }
                member.send(Message::RevokeDone(v1::SubscribeRevokeDone { partitions }));
            }
            _ => {}
        }
    }
    newest.values().for_each(|records| member.commit(records));
    seen.send_modify(|seen| drop(seen.owned.remove(&number)));
    member.leave().await
}
