//! Producers, and a consumer group of each mode on one topic.
//!
//! *Residents* are the members that are always there. A *guest* joins for one fault, and is its victim.

use std::{
    collections::{BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use super::{
    QUEUES, TOPIC,
    checker::{Answer, Event, Log, Mode, Ticket},
    described,
    journal::{Journal, now_ms},
    judge,
    member::{Order, Process, Profile},
    position,
};
use crate::{
    checker::Kind as Operation,
    cluster::Cluster,
    faults::{Outcome, Plan},
    wait::eventually,
    workloads::log::{Settings, Workload},
};

const RESIDENTS: usize = 3;
const PARTITIONS: i32 = 6;

pub(crate) struct Stage {
    /// The oldest first.
    pub(super) residents: VecDeque<Process>,
    /// The guest of a fault of the nodes.
    pub(super) victim: Option<(Process, Held)>,
    pub(super) fault: Onset,
    pub(super) pace: Duration,
    pub(super) recoveries_ms: Vec<u64>,
    pub(super) journal: Journal,
    workload: Workload,
    last_id: u32,
    nodes: Vec<SocketAddr>,
}

/// Records whose acks or commits a member keeps back.
pub(super) type Held = Vec<(Mode, Ticket)>;

/// When a fault began.
#[derive(Clone, Copy, Default)]
pub(super) struct Onset {
    mark: usize,
    time_ms: u64,
}

impl Stage {
    pub(crate) async fn start(cluster: &Cluster, plan: &Plan) -> Self {
        cluster.create_topic(TOPIC, PARTITIONS, 3).await;
        let settings = Settings {
            producers: 2,
            consumers: 0,
            // Fewer than a batch may have records, so that some wait for their key.
            keys: 4,
            padding_bytes: 0,
            // The clusters of the long run share the machine.
            pause: Duration::from_millis(if plan.is_long { 300 } else { 150 }),
            ..Settings::new(TOPIC, PARTITIONS)
        };
        let mut stage = Self {
            residents: VecDeque::new(),
            workload: Workload::start(settings, cluster.addresses()),
            nodes: cluster.addresses(),
            journal: Journal::new(),
            last_id: 0,
            victim: None,
            fault: Onset::default(),
            pace: plan.pace,
            recoveries_ms: Vec::new(),
        };
        for node in 0..RESIDENTS {
            stage.add_resident(node, &[]).await;
        }
        stage
    }

    /// The profile of a new member that first calls a node.
    pub(super) fn profile(&mut self, node: usize, brief: &[Mode]) -> Profile {
        self.last_id += 1;
        let profile = Profile::new(self.last_id, self.journal.path(), self.nodes.clone(), node);
        Profile {
            brief: brief.to_vec(),
            ..profile
        }
    }

    pub(super) async fn add_resident(&mut self, node: usize, brief: &[Mode]) {
        let profile = self.profile(node, brief);
        self.residents
            .push_back(Process::start(profile, &mut self.journal).await);
    }

    /// Starts a member with little credit: its records may become suspects, of which each resident can hold one.
    pub(super) async fn guest(&mut self, profile: Profile) -> Process {
        Process::start(
            Profile {
                window: RESIDENTS as i64,
                ..profile
            },
            &mut self.journal,
        )
        .await
    }

    /// Lets a guest hold or stall, and waits until it has used its credit or holds a retry.
    pub(super) async fn fill(&mut self, guest: &Process, order: Order) -> Held {
        let mark = self.journal.mark();
        guest.order(order, &mut self.journal).await;
        let full = guest.does("uses its credit", &mut self.journal, mark, |it| {
            matches!(it, Event::Full(_))
        });
        let mut held = Held::new();
        for (mode, event) in full.await {
            if let Event::Full(tickets) = event {
                held.extend(tickets.into_iter().map(|ticket| (mode, ticket)));
            }
        }
        held
    }

    pub(super) async fn order_residents(&mut self, order: Order) {
        for resident in &self.residents {
            resident.order(order, &mut self.journal).await;
        }
    }

    pub(super) fn onset(&mut self) -> Onset {
        Onset {
            mark: self.journal.mark(),
            time_ms: now_ms(),
        }
    }

    /// Waits until a record is delivered and settled in each consumer group, by this member or any. Returns the milliseconds.
    pub(super) async fn flows(&mut self, onset: Onset, by: Option<&Process>) -> u64 {
        let by = by.map(|it| it.profile.id);
        let mut last_ms = onset.time_ms;
        for mode in Mode::ALL {
            let what = format!("records flow in {mode:?} to member {by:?}");
            let mut delivered = BTreeSet::new();
            let settled = self
                .journal
                .find(&what, onset.mark, |entry| match entry.event {
                    _ if entry.mode != mode || by.is_some_and(|id| id != entry.member) => false,
                    Event::Delivered { ticket, .. } => {
                        delivered.insert(ticket);
                        false
                    }
                    Event::Answered(ticket, Answer::Taken) => delivered.contains(&ticket),
                    _ => false,
                });
            last_ms = last_ms.max(settled.await.time_ms);
        }
        last_ms - onset.time_ms
    }

    /// Waits until records are delivered under later grants, and notes how long that took.
    pub(super) async fn taken_over(&mut self, onset: Onset, held: &Held) {
        let mut last_ms = onset.time_ms;
        for (mode, old) in held {
            let what = format!("{old:?} is delivered again in {mode:?}");
            let is_next = |new: Ticket| new.record() == old.record() && new.grant > old.grant;
            let again = self.journal.find(&what, onset.mark, |it| {
                it.mode == *mode
                    && matches!(it.event, Event::Delivered { ticket, .. } if is_next(ticket))
            });
            last_ms = last_ms.max(again.await.time_ms);
        }
        self.recoveries_ms.push(last_ms - onset.time_ms);
    }

    /// Lets a struck guest settle records that residents hold by now, and asserts that this has no effect. Then all work again.
    pub(super) async fn fenced(&mut self, guest: &Process, held: &Held) {
        self.assert_isolated(held);
        let mark = self.journal.mark();
        guest.order(Order::Work, &mut self.journal).await;
        for (mode, old) in held {
            let answer = self
                .journal
                .find("a stale ack or commit is answered", mark, |it| {
                    it.mode == *mode
                        && matches!(it.event, Event::Answered(ticket, _) if ticket == *old)
                });
            assert_eq!(
                answer.await.event,
                Event::Answered(*old, Answer::Refused),
                "{mode:?}"
            );
            let partitions = described(&self.nodes, *mode, "it is described", |_| true).await;
            assert!(
                position(&partitions, old.partition) <= old.offset,
                "{old:?} is settled in {mode:?}"
            );
        }
        guest.note(&Mode::ALL, &Event::Recovered);
        self.order_residents(Order::Work).await;
    }

    /// Records of a queue that have failed together are delivered alone, so each is now at another member.
    fn assert_isolated(&mut self, held: &Held) {
        let mut holders = BTreeSet::new();
        for (mode, old) in held.iter().filter(|it| QUEUES.contains(&it.0)) {
            let last = self.journal.entries().iter().rfind(|it| {
                it.mode == *mode
                    && matches!(it.event, Event::Delivered { ticket, .. } if ticket.record() == old.record())
            });
            let member = last.expect("it was delivered").member;
            assert!(
                holders.insert((mode, member)),
                "member {member} has {old:?} beside another suspect in {mode:?}"
            );
        }
    }

    /// Waits until a guest works, lets it leave, and waits until nothing is left over from the fault.
    pub(super) async fn dismiss(&mut self, guest: Process) {
        let onset = self.onset();
        guest.order(Order::Work, &mut self.journal).await;
        self.flows(onset, Some(&guest)).await;
        guest.leave(&mut self.journal).await;
        self.caught_up(&Mode::ALL).await;
    }

    /// Waits until each partition has got further records.
    pub(super) async fn grown(&self) {
        let before = self.workload.ends();
        eventually("each partition grows", async || {
            self.workload
                .ends()
                .iter()
                .zip(&before)
                .all(|(now, before)| now > before)
                .then_some(())
        })
        .await;
    }

    /// Waits until consumer groups are done with all that is acknowledged by now.
    pub(super) async fn caught_up(&self, modes: &[Mode]) {
        reach(&self.nodes, modes, &self.workload.ends()).await;
    }

    /// Stops the load, lets the members finish, and judges.
    pub(super) async fn finish(mut self, outcome: &mut Outcome) {
        // After a failure, a guest may still hold records.
        if let Some((guest, _)) = self.victim.take() {
            guest.leave(&mut self.journal).await;
        }
        let verdict = self.workload.finish().await;
        verdict.assert_valid();
        let mut log = Log::new();
        for operation in verdict.report.history.operations() {
            if let Operation::Poll { partition, records } = &operation.kind {
                log.extend(
                    records
                        .iter()
                        .map(|(offset, value)| ((*partition, *offset), value.to_string())),
                );
            }
        }
        let end = |partition| log.range((partition, 0)..(partition + 1, 0)).count() as i64;
        let ends: Vec<i64> = (0..PARTITIONS).map(end).collect();
        reach(&self.nodes, &Mode::ALL, &ends).await;
        for resident in self.residents {
            resident.leave(&mut self.journal).await;
        }
        outcome.sample("recoveries_ms", &self.recoveries_ms);
        judge(&mut self.journal, &Mode::ALL, &log, outcome);
    }
}

async fn reach(nodes: &[SocketAddr], modes: &[Mode], ends: &[i64]) {
    for mode in modes {
        described(
            nodes,
            *mode,
            &format!("it reaches {ends:?}"),
            |partitions| {
                (0..)
                    .zip(ends)
                    .all(|(partition, end)| position(partitions, partition) >= *end)
            },
        )
        .await;
    }
}
