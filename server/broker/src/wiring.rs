//! Builds the parts of the broker, and starts their background tasks.
//!
//! A part is given only parts that were built before it, so no two parts depend on each other. At run time there is one
//! cycle of references all the same: see `Running::context` in `consumer_groups/coordinator/running.rs`.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_consensus::Groups;
use tokio::{
    runtime::Handle,
    sync::{Mutex, Notify, watch},
    task::JoinSet,
};

use super::{
    AccessAdmin, Broker, Config, ConsumerGroups, NodeStatus, Placement, Producer, Quotas, Reader,
    Registrar, Resources, Restorer, SchemaAdmin, Stats, Tables, Threads, TopicAdmin,
    access::follow::follow,
    audit::AuditWriter,
    blocking::Decompression,
    cluster::{gauges, kafka_address, liveness::NodeHealth, placement},
    compaction::Compactor,
    directory::{Directory, lookup::TopicLookup},
    jobs::{Jobs, Scheduler},
    log::holds::Holds,
    maintenance::{
        self,
        reconcile::{self, Opener},
    },
    produce::{capacity::Capacity, forward::Forwarder},
    readiness::Readiness,
    retention::{self, deleting::Deleter},
    route::{Leaders, Router},
    tier::{self, Tier},
    to_the_end::ChangeRunner,
    topics,
    transactions::{
        Cuts, Homes, Resident, Transactions,
        home::Host,
        participant::Participants,
        writers::{WriterKeeper, Writers},
    },
};

impl Broker {
    /// Starts a broker on the current runtime, which from then on carries its coordinators, and waits until every partition
    /// of the catalog is open or known to be broken. Its background tasks come with it.
    pub async fn start(resources: Resources) -> (Self, JoinSet<()>) {
        let Resources {
            storage,
            raft_groups,
            catalog,
            threads,
            config,
            ..
        } = &resources;
        raft_groups.count_absences();
        let tier = Arc::new(Tier::new(&resources));
        let opener = Opener::new(raft_groups.clone(), Arc::clone(&tier));
        let mut tasks = JoinSet::new();
        let reconciler = (&mut tasks, &threads.metadata);
        let directory = reconcile::follow(opener, catalog.watch(), storage, reconciler).await;
        maintenance::members::spawn_tasks(&mut tasks, &resources, &directory);
        let leaders = Arc::new(Leaders::default());
        let broker = Self::build(&resources, directory.clone(), Arc::clone(&leaders), &tier);
        tier::spawn_tasks(&mut tasks, &resources, &tier, &directory);
        gauges::register(&broker.status, &resources.metrics);
        let scrubber = maintenance::scrub::Scrubber::new(&resources, directory.clone());
        tasks.spawn_on(scrubber.run().boxed(), &threads.background);
        let deleter = Deleter {
            lookup: Arc::clone(&broker.lookup),
            consumer_groups: Arc::clone(&broker.consumer_groups),
            storage: storage.clone(),
            holds_changed: Arc::clone(&broker.placement.holds_changed),
        };
        let gate = Arc::clone(&broker.producer.backlog);
        retention::spawn_tasks(&mut tasks, &resources, deleter, gate, leaders);
        let disk = maintenance::disk::watch(storage.clone(), raft_groups.clone(), directory);
        tasks.spawn_on(disk.boxed(), &threads.background);
        let address = config.kafka_address.clone().unwrap_or_default();
        let publishing = kafka_address::publish(catalog.clone(), raft_groups.node(), address);
        tasks.spawn_on(publishing.boxed(), &threads.metadata);
        let homes = Arc::clone(&broker.transactions.homes);
        let asking = Arc::clone(&broker.participants).keep_asking(homes, raft_groups.clone());
        tasks.spawn_on(asking.boxed(), &threads.metadata);
        broker.spawn_tasks(&mut tasks, raft_groups, threads, config);
        (broker, tasks)
    }

    // One argument a line would spread the graph over three screens.
    #[rustfmt::skip]
    #[allow(clippy::too_many_lines, reason = "the graph is best read in one place")]
    fn build(
        resources: &Resources,
        directory: watch::Receiver<Arc<Directory>>,
        leaders: Arc<Leaders>,
        tier: &Arc<Tier>,
    ) -> Self {
        let Resources { storage, config, .. } = resources;
        let budgets = &config.budgets;
        let catalog = || resources.catalog.clone();
        let raft_groups = || resources.raft_groups.clone();
        let metrics = || Arc::clone(&resources.metrics);
        let tier = || Arc::clone(tier);
        // A leader of the catalog has the current one, and is ready at once.
        let leads = resources.catalog.group().leads();

        let readiness = shared(Readiness::new(leads));
        let lookup = shared(TopicLookup::new(directory, catalog(), raft_groups(), leads, budgets));
        let router = shared(Router::new(lookup(), raft_groups(), readiness(), leaders));
        let health = NodeHealth::new(resources.liveness.clone(), raft_groups(), readiness());
        let changes = ChangeRunner::new(Handle::current());
        let decompression = Decompression::new(budgets);
        let auth = resources.authenticator.as_ref().map_or(Mode::Off, |it| it.mode());

        let (defaults, issuers) = (config.quotas.clone(), || config.oidc_issuers.clone());
        let quotas = shared(Quotas::new(defaults, issuers(), catalog(), readiness(), metrics()));
        let access = AccessAdmin::new(catalog(), raft_groups(), readiness(), issuers());
        let reader = Reader::new(
            lookup(), router(), raft_groups(), readiness(), metrics(), decompression.clone(),
            budgets,
        );
        let forwarder =
            Forwarder::new(lookup(), router(), raft_groups(), metrics(), Handle::current());
        let capacity =
            Capacity::new(config.in_flight_bytes_max, storage.clone(), raft_groups(), metrics());
        let producer = shared(Producer::new(
            lookup(), Arc::new(forwarder), capacity, reader.clone(), raft_groups(), readiness(),
            metrics(), decompression,
        ));
        let participants = shared(Participants::new(lookup(), router(), producer()));
        let placement = shared(Placement::new(
            catalog(), raft_groups(), lookup(), router(), health, readiness(), changes.clone(),
            tier(), retention::hold_of,
        ));
        let topics = shared(TopicAdmin::new(
            catalog(), raft_groups(), lookup(), router(), placement(), reader.clone(), readiness(),
            changes.clone(), tier(),
        ));
        let homes = shared(Homes::new(lookup(), router(), topics()));
        let consumer_groups = Arc::new(ConsumerGroups::new(
            catalog(), raft_groups(), lookup(), router(), reader.clone(), producer(), topics(),
            homes(), readiness(), metrics(), quotas(), changes, auth,
        ));
        let status = shared(NodeStatus::new(
            catalog(), raft_groups(), lookup(), placement(), readiness(), storage.clone(), tier(),
            resources.start_time_ms, config.tells_cluster_id,
        ));
        let stats = shared(Stats::new(resources, lookup(), status(), Arc::clone(&consumer_groups)));
        let groups = || Arc::clone(&consumer_groups);
        let schemas = SchemaAdmin::new(lookup(), topics(), groups(), stats(), readiness());
        let compactor = Compactor::new(resources, lookup(), reader.clone(), groups());
        let tables =
            Tables::new(resources, lookup(), router(), &reader, producer(), compactor, readiness());
        let transactions = shared(Transactions {
            lookup: lookup(), producer: producer(), consumer_groups: groups(), homes: homes(),
            readiness: readiness(),
        });
        let scheduler = Scheduler {
            lookup: lookup(), transactions: transactions(), quotas: quotas(), metrics: metrics(),
            authenticator: resources.authenticator.clone(),
        };
        let writer_keeper = WriterKeeper { lookup: lookup(), auth };
        let residents: Vec<Arc<dyn Resident>> = vec![Arc::new(writer_keeper), Arc::new(scheduler)];
        let host = Host::new(resources, lookup(), participants(), groups(), reader.clone(), residents);
        let host = shared(host);
        let cuts = Cuts {
            lookup: lookup(), raft_groups: raft_groups(), readiness: readiness(), homes: homes(),
            host: host(), consumer_groups: groups(), turn: Mutex::new(()), kept: Notify::new(),
            unconfirmed: Holds::default(),
        };
        Self {
            catalog: catalog(),
            authenticator: resources.authenticator.clone(),
            audit: AuditWriter::new(resources, lookup(), topics(), producer(), reader.clone()),
            lookup: lookup(),
            readiness: readiness(),
            access: Arc::new(access),
            quotas: quotas(),
            reader,
            producer: producer(),
            restorer: Arc::new(Restorer::new(producer(), router())),
            placement: placement(),
            topics: topics(),
            consumer_groups,
            registrar: Arc::new(Registrar::new(catalog(), raft_groups())),
            status: status(),
            stats: stats(),
            schemas: Arc::new(schemas),
            tables: Arc::new(tables),
            writers: Arc::new(Writers::new(lookup(), raft_groups(), homes())),
            transactions: transactions(),
            participants: participants(),
            jobs: Arc::new(Jobs::new(lookup(), homes(), transactions())),
            host: host(),
            cuts: Arc::new(cuts),
        }
    }

    fn spawn_tasks(
        &self,
        tasks: &mut JoinSet<()>,
        raft_groups: &Groups,
        threads: &Threads,
        config: &Config,
    ) {
        let Threads {
            metadata,
            background,
        } = threads;
        let readiness = maintenance::readiness::keep(
            Arc::clone(&self.readiness),
            Arc::clone(&self.lookup),
            self.catalog.clone(),
            raft_groups.clone(),
        );
        tasks.spawn_on(readiness.boxed(), metadata);
        let absence = maintenance::absence::catch_up(
            Arc::clone(&self.lookup),
            self.catalog.clone(),
            raft_groups.clone(),
        );
        tasks.spawn_on(absence.boxed(), metadata);
        if let Some(authenticator) = self.authenticator.clone() {
            let following = follow(authenticator, self.catalog.clone(), raft_groups.clone());
            tasks.spawn_on(following.boxed(), metadata);
        }
        let catch_up = maintenance::catch_up::CatchUp {
            readiness: Arc::clone(&self.readiness),
            lookup: Arc::clone(&self.lookup),
            raft_groups: raft_groups.clone(),
            ready_after_replacement: config.ready_after_replacement,
        };
        tasks.spawn_on(catch_up.run().boxed(), metadata);
        tasks.spawn_on(Arc::clone(&self.quotas).follow_catalog().boxed(), metadata);
        let report = placement::report(Arc::clone(&self.placement), config.load_report_interval);
        tasks.spawn_on(report.boxed(), metadata);
        let balance = placement::balance(Arc::clone(&self.placement), config.rebalance_interval);
        tasks.spawn_on(balance.boxed(), background);
        tasks.spawn_on(
            topics::creating::finish(Arc::clone(&self.topics)).boxed(),
            background,
        );
        if let Some(audit) = self.audit.clone() {
            tasks.spawn_on(audit.run().boxed(), background);
        }
        let (chores, topics) = (&self.producer.key_chores, Arc::clone(&self.topics));
        let keeping = maintenance::keys::run(Arc::clone(chores), Arc::clone(&self.lookup), topics);
        tasks.spawn_on(keeping.boxed(), background);
        tasks.spawn_on(Arc::clone(&self.tables).keep_indexes().boxed(), metadata);
        tasks.spawn_on(Arc::clone(&self.tables.compactor).run().boxed(), background);
        tasks.spawn_on(Arc::clone(&self.host).run().boxed(), metadata);
        tasks.spawn_on(Arc::clone(&self.cuts).sweep().boxed(), background);
        self.consumer_groups.spawn_tasks(tasks, background);
        tasks.spawn_on(Arc::clone(&self.stats).take_snapshots().boxed(), background);
        tasks.spawn_on(
            Arc::clone(&self.stats).expire_histories().boxed(),
            background,
        );
        #[cfg(feature = "tomorrow")]
        tasks.spawn(super::tomorrow::leave_notes(
            self.catalog.clone(),
            Arc::clone(&self.lookup),
        ));
    }
}

/// Returns a function that makes a new reference to `part`.
fn shared<T>(part: T) -> impl Fn() -> Arc<T> {
    let part = Arc::new(part);
    move || Arc::clone(&part)
}
