//! One run: a cluster forms, clients work, things go wrong; then everything heals, and all is checked.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kelda_consensus::{Group, PartitionView, seeded};
use kelda_machine::protocol::PROTOCOL;
use kelda_proto::internal::v1::{
    CatalogCommand, ReplicaSet,
    catalog_command::{Command, CreateTopic, RaiseProtocol, RegisterNode},
};
use kelda_storage::Error;
use kelda_types::{NodeId, Offset};
use tokio::{
    runtime::{Builder, RngSeed},
    time::{sleep, timeout},
};

use crate::{
    checker::{
        check,
        dump::{Dump, divergences},
    },
    client::{self, Reader},
    disk::Random,
    keeper, large,
    network::Weather,
    node::{Life, TOPIC},
    panics,
    schedule::{Faults, Schedule},
    steps::{Crash, STEPS_MAX},
    transactions,
    watchdog::Watchdog,
    world::{Counts, Plan, World},
};

/// How long a healthy cluster may take to form, to lead again, or to bring all replicas to one state.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// How long a run may take by the clock of the machine: some hundred times as long as most do.
const LIMIT: Duration = Duration::from_secs(600);
/// Between two looks at a condition.
const LOOK: Duration = Duration::from_millis(50);

/// What came of a run.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) seed: u64,
    /// Stands for everything that happened, in order.
    pub(crate) trace: u64,
    /// Events of the trace.
    pub(crate) steps: u64,
    /// Length of the run by its own clock.
    pub(crate) simulated_ms: u64,
    pub(crate) counts: Counts,
    pub(crate) messages: u64,
    /// Installs of a snapshot during which a node ended.
    pub(crate) installs_cut: u64,
    /// Entries that were committed, of all groups.
    pub(crate) committed: u64,
    /// Values that were acknowledged.
    pub(crate) acknowledged: u64,
    pub(crate) violations: Vec<String>,
}

/// Runs a seed. With `echo` its trace is printed.
pub(crate) fn run(seed: u64, plan: impl Into<Plan>, echo: bool) -> Outcome {
    let mut plan = plan.into();
    let mut outcome = Outcome {
        seed,
        trace: 0,
        steps: 0,
        simulated_ms: 0,
        counts: Counts::default(),
        messages: 0,
        installs_cut: 0,
        committed: 0,
        acknowledged: 0,
        violations: Vec::new(),
    };
    let seed = match plan.faults {
        Faults::Steps => {
            plan.step = seed % STEPS_MAX;
            seed / STEPS_MAX
        }
        _ => seed,
    };
    panics::take();
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .rng_seed(RngSeed::from_bytes(&seed.to_be_bytes()))
            .build()
            .expect("a runtime without threads and sockets can be made");
        runtime.block_on(seeded(seed, async {
            let world = World::new(seed, plan, echo);
            let trace = world.trace.clone();
            let _watchdog = Watchdog::watch(LIMIT, move || {
                format!("Seed {seed} with {plan:?}, at last:\n{}", trace.last())
            });
            Box::pin(life_of_a_cluster(&world)).await;
            let (trace, steps) = world.trace.digest();
            outcome.trace = trace;
            outcome.steps = steps;
            outcome.simulated_ms = world.trace.elapsed_ms();
            outcome.counts = world.counts();
            outcome.messages = world.network.messages();
            outcome.installs_cut = world.network.installs_cut();
            outcome.committed = world.invariants().committed();
            outcome.acknowledged = world.recorder.acknowledged();
            outcome.violations.append(&mut world.invariants().found);
            world.network.close();
        }));
    }));
    // Whatever caught it: nothing panics, not even on a disk that fails.
    outcome.violations.extend(panics::take());
    debug_assert!(ran.is_ok() || !outcome.violations.is_empty());
    outcome
}

async fn life_of_a_cluster(world: &Arc<World>) {
    let mut random = Random::new(world.seed ^ (1 << 52));
    let (nodes, replicas) = match world.plan.faults {
        Faults::Power
        | Faults::Sync
        | Faults::Busy
        | Faults::Far
        | Faults::Rows
        | Faults::Storm => (3, 3),
        Faults::Large => (large::NODES, 3),
        Faults::Steps => Crash::of(world).size(),
        Faults::Mixed | Faults::Compaction | Faults::Transactions | Faults::Tiering => [
            (1, 1),
            (3, 3),
            (3, 3),
            (3, 3),
            (3, 3),
            (4, 3),
            (4, 3),
            (5, 5),
        ][random.below(8) as usize],
    };
    if !form(world, nodes, replicas).await {
        return world.violation("no cluster was formed".to_owned());
    }
    let mut clients = Vec::new();
    // Without plain producers, a stage can be open in a partition that has no records.
    let has_producers = !world.transacts() || random.chance(60);
    for salt in (0..4).filter(|salt| has_producers || salt % 2 == 1) {
        let own = Random::new(world.seed.wrapping_mul(31) ^ (salt << 53));
        let pause_ms = 100 + random.below(500);
        // A producer and a consumer each.
        let partition = (salt / 2) as i32 % world.written().end;
        let world = Arc::clone(world);
        clients.push(match salt % 2 {
            0 => tokio::spawn(client::produce(world, partition, own, pause_ms)),
            _ => tokio::spawn(client::consume(world, partition, own, pause_ms)),
        });
    }
    if world.transacts() {
        for open_ms in [300, 3000, 8000] {
            let own = Random::new(world.seed.wrapping_mul(37) ^ (open_ms << 40));
            clients.push(tokio::spawn(transactions::transact(
                Arc::clone(world),
                own,
                open_ms,
            )));
        }
    }
    Schedule::new(world, Random::new(world.seed ^ (1 << 54)))
        .run(world.plan.faults)
        .await;
    heal(world).await;
    world.is_over.store(true, Ordering::Relaxed);
    for client in clients {
        if timeout(PATIENCE, client).await.is_err() {
            world.violation("a client does not end".to_owned());
        }
    }
    settle(world).await;
    judge(world).await;
}

/// Waits until something holds. Returns whether it did in time.
pub(crate) async fn eventually<F: Future<Output = bool>>(condition: impl Fn() -> F) -> bool {
    let wait = async {
        while !condition().await {
            sleep(LOOK).await;
        }
    };
    timeout(PATIENCE, wait).await.is_ok()
}

/// Founds a cluster with one topic.
async fn form(world: &Arc<World>, nodes: u64, replicas: u64) -> bool {
    let first = NodeId(1);
    world.start(first, None);
    let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
    let wanted: BTreeSet<NodeId> = all.iter().copied().take(replicas as usize).collect();
    world.set_replicas(wanted);
    let leads = |life: &Life| life.catalog().is_some_and(|it| it.group().may_lead());
    if !eventually(async || world.life(first).is_some_and(|life| leads(&life))).await {
        return false;
    }
    // Other runs stay at the first version, with which their named seeds were found.
    let protocol = if world.has_indirect_records() {
        PROTOCOL
    } else {
        0
    };
    for node in &all {
        let register = RegisterNode {
            name: format!("node{node}"),
            address: format!("node{node}:1"),
            protocol,
            ..RegisterNode::default()
        };
        change(world, Command::RegisterNode(register)).await;
    }
    if world.has_indirect_records() {
        change(world, Command::RaiseProtocol(RaiseProtocol { protocol })).await;
    }
    for node in &all[1..] {
        world.start(*node, None);
    }
    let knows_all = async || {
        let lives = world.lives();
        let voters = keeper::catalog_voters(all.len());
        lives.len() == all.len()
            && lives.iter().all(|life| {
                life.catalog()
                    .is_some_and(|it| it.group().members().voters.len() == voters)
            })
    };
    if !eventually(knows_all).await {
        return false;
    }
    let founders = |partition| {
        let nodes = match world.plan.faults {
            Faults::Large => Vec::from_iter(world.replicas(partition)),
            // All found the group, and those who are too many leave it again: a node that has missed how the members changed
            // believes the catalog, which nothing here changes.
            _ => all.clone(),
        };
        ReplicaSet {
            nodes: nodes.iter().map(|node| node.0).collect(),
        }
    };
    let create = CreateTopic {
        name: TOPIC.to_owned(),
        partitions: world.partitions().map(founders).collect(),
        ..CreateTopic::default()
    };
    if !change(world, Command::CreateTopic(create)).await {
        return false;
    }
    if world.plan.faults == Faults::Steps && Crash::of(world).is_founding() {
        Crash::of(world).strike(world).await;
    }
    eventually(async || world.are_led()).await
}

/// Changes the catalog on whichever node leads it.
async fn change(world: &World, command: Command) -> bool {
    let command = CatalogCommand {
        time_ms: 0,
        command: Some(command),
    };
    for life in world.lives() {
        if let Some(catalog) = life.catalog()
            && catalog.change_here(&command).await.is_ok()
        {
            return true;
        }
    }
    false
}

/// Ends all faults, and waits until clients are served.
async fn heal(world: &Arc<World>) {
    world.trace.note("all heals");
    world.network.cut(BTreeSet::new());
    world.network.set_weather(Weather::FINE);
    for node in world.nodes() {
        world.start(node, None);
    }
    let before = world.recorder.acknowledged();
    if !eventually(async || world.recorder.acknowledged() > before).await {
        world.violation("nothing is acknowledged after all has healed".to_owned());
    }
}

/// Waits until all replicas have everything.
async fn settle(world: &Arc<World>) {
    let settled = async || {
        world.lives().iter().all(|life| {
            let has_all = |group: &Group| {
                let said = group.observations().now();
                world.invariants().has_all(group.id(), &said)
            };
            let catalog = life.catalog().is_some_and(|it| has_all(it.group()));
            let mut partitions = world
                .partitions()
                .filter(|partition| world.replicas(*partition).contains(&life.node))
                .map(|partition| life.partition(partition));
            catalog && partitions.all(|it| it.is_some_and(|it| has_all(it.group())))
        })
    };
    if !eventually(settled).await {
        world.violation("the replicas do not become equal".to_owned());
    }
}

/// Reads everything, and judges what clients saw and what the replicas hold.
async fn judge(world: &Arc<World>) {
    for partition in world.partitions() {
        if !drain(world, partition).await {
            let violation = format!("partition {partition} cannot be read to its end");
            return world.violation(violation);
        }
    }
    let mut report = check(world.recorder.history());
    if world.retains {
        use crate::checker::Rule::{LostWrite, OffsetGap, PollSkip, Unseen, Vanished};
        // Deleted records are missing. All others must still be there once, at one offset and in order.
        let missing = [LostWrite, Unseen, Vanished, OffsetGap, PollSkip];
        report.violations.retain(|it| !missing.contains(&it.rule));
    }
    if !report.violations.is_empty() {
        world.violation(report.to_string());
    }
    for partition in world.partitions() {
        compare(world, partition).await;
    }
}

/// Reads a partition from its start to its end. Returns whether it came there.
async fn drain(world: &Arc<World>, partition: i32) -> bool {
    let mut reader = Reader::new(world, partition);
    for _ in 0..10_000 {
        if let Some(life) = world.leader(partition).and_then(|node| world.life(node))
            && reader.poll(world, &life).await
        {
            reader.drained();
            return true;
        }
        sleep(Duration::from_millis(5)).await;
    }
    false
}

/// All replicas of a partition have the same.
async fn compare(world: &Arc<World>, partition: i32) {
    let replicas = world.replicas(partition);
    let mut dumps = Vec::new();
    for life in world.lives() {
        if replicas.contains(&life.node) {
            match dump(world, &life, partition).await {
                Ok(dump) => dumps.push(dump),
                Err(error) => world.violation(format!("{} cannot be read: {error}", life.node)),
            }
        }
    }
    for divergence in divergences(&dumps) {
        world.violation(divergence.to_string());
    }
    let ends: BTreeSet<i64> = dumps.iter().map(|dump| dump.commit).collect();
    if !world.retains && dumps.iter().any(|dump| dump.start > 0) {
        world.violation(format!("a replica of partition {partition} hides records"));
    }
    if ends.len() != 1 {
        world.violation(format!("replicas of partition {partition} end at {ends:?}"));
    }
}

async fn dump(world: &World, life: &Life, partition: i32) -> Result<Dump, Error> {
    let number = |offset: Offset| i64::try_from(offset.0).unwrap_or(i64::MAX);
    let mut dump = Dump {
        replica: life.node.to_string(),
        partition,
        start: 0,
        commit: 0,
        entries: BTreeMap::new(),
    };
    if let Some(partition) = life.partition(partition) {
        let PartitionView { log_start, end, .. } = partition.view();
        if partition.view().stages.open > 0 {
            world.violation(format!("{} has a stage that is left over", life.node));
        }
        dump.start = number(log_start);
        let from = if world.has_indirect_records() {
            log_start
        } else {
            Offset(0)
        };
        let batches = client::read(world, &partition, from..end, usize::MAX).await?;
        let entries = batches.iter();
        dump.commit = number(end);
        dump.entries = entries
            .map(|batch| (number(batch.offsets.start), batch.text.to_vec()))
            .collect();
    }
    Ok(dump)
}
