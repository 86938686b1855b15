//! The reconciler against a real catalog and storage, with groups that fail to open.

use kelda_consensus::{self as consensus, CatalogGroup, Reply, peers::Peers};
use kelda_machine::{catalog::Catalog, protocol::PROTOCOL};
use kelda_proto::internal::v1::{
    CatalogCommand, MachineKind, ReplicaSet,
    catalog_command::{self as command, Command::*},
};
use kelda_storage::{Config, Hooks};
use kelda_types::NodeId;

use super::*;
use crate::{Error, TopicLookup};

const TIMEOUT: Duration = Duration::from_secs(30);

struct Fixture {
    storage: Storage,
    raft_groups: Groups,
    catalog: CatalogGroup,
}

impl Fixture {
    async fn new() -> Self {
        let storage =
            Storage::open(Config::in_memory(), Hooks::default()).expect("a new store opens");
        let raft_groups = Groups::new(storage.clone(), Peers::alone());
        let catalog = raft_groups
            .open_catalog(false)
            .await
            .expect("a new catalog opens");
        let fixture = Self {
            storage,
            raft_groups,
            catalog,
        };
        fixture
            .apply(RegisterNode(command::RegisterNode {
                name: "node1".to_owned(),
                address: "host:1".to_owned(),
                protocol: PROTOCOL,
                ..Default::default()
            }))
            .await;
        fixture
            .apply(RaiseProtocol(command::RaiseProtocol { protocol: PROTOCOL }))
            .await;
        fixture
    }

    async fn apply(&self, command: command::Command) {
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(command),
        };
        let raft_group = self.catalog.group();
        let proposed = raft_group
            .propose(consensus::Command::catalog(&command))
            .await;
        let reply = proposed.expect("running").wait().await;
        assert!(matches!(reply, Ok(Reply::Catalog(Ok(_)))), "{reply:?}");
    }

    async fn create(&self, name: &str) {
        self.create_with(name, MachineKind::Log.into()).await;
    }

    async fn create_with(&self, name: &str, machine: i32) {
        let create = command::CreateTopic {
            name: name.to_owned(),
            partitions: vec![ReplicaSet { nodes: vec![1] }],
            config: None,
            machine,
            schema: None,
        };
        self.apply(CreateTopic(create)).await;
    }

    fn opener(&self) -> Opener {
        Opener {
            raft_groups: self.raft_groups.clone(),
            runtime: Handle::current(),
            tier: Arc::new(Tier::off(self.catalog.clone(), NodeId(1))),
            stored: Arc::default(),
        }
    }

    async fn build(&self, old: &Directory) -> Directory {
        let view = self.catalog.view();
        let changed = build::changed(&view, old);
        let opener = self.opener();
        opener.build((&view, &changed), old, |_| false).await
    }

    /// A reconciler of the topic "broken", the only one, whose partition failed to open.
    async fn with_broken(&self) -> Reconciler {
        self.create("broken").await;
        let mut reconciler = Reconciler::new(self.opener(), self.catalog.watch());
        let view = self.catalog.view();
        let topic = Arc::clone(view.shared_topic("broken").expect("created"));
        let handle = TopicHandle::new(topic, vec![Err(NotOpen::Failed)], None);
        let directory = Directory {
            version: view.version(),
            topics: [("broken".to_owned(), Arc::new(handle))]
                .into_iter()
                .collect(),
            partition_count: 1,
        };
        reconciler.publish(directory, &["broken".to_owned()].into());
        reconciler
    }
}

/// The directory as soon as it is as wanted.
async fn until(
    directory: &mut watch::Receiver<Arc<Directory>>,
    wanted: impl Fn(&Directory) -> bool,
) -> Arc<Directory> {
    let waiting = directory.wait_for(|directory| wanted(directory));
    let found = tokio::time::timeout(TIMEOUT, waiting).await;
    Arc::clone(&found.expect("in time").expect("it is followed"))
}

fn slot<'a>(directory: &'a Directory, name: &str) -> Option<&'a Slot> {
    directory.topic(name).ok()?.slots().first()
}

#[tokio::test]
async fn a_partition_that_failed_to_open_is_tried_again() {
    let fixture = Fixture::new().await;
    let reconciler = fixture.with_broken().await;
    let mut directory = reconciler.directory.subscribe();
    let reconciler = tokio::spawn(reconciler.run());
    fixture.create("sound").await;
    let all = until(&mut directory, |now| {
        let open = |name| slot(now, name).is_some_and(Result::is_ok);
        open("broken") && open("sound")
    });
    let before = all.await;
    fixture.create("later").await;
    let after = until(&mut directory, |now| slot(now, "later").is_some()).await;
    for name in ["broken", "sound"] {
        let handles = [&before, &after].map(|now| now.topic(name).expect("there"));
        assert!(Arc::ptr_eq(handles[0], handles[1]), "{name} is unchanged");
    }
    reconciler.abort();
}

#[tokio::test]
async fn a_node_that_is_behind_the_catalog_denies_no_topic_that_exists() {
    let fixture = Fixture::new().await;
    let (publisher, directory) = watch::channel(Arc::new(Directory::default()));
    let (catalog, raft_groups) = (fixture.catalog.clone(), fixture.raft_groups.clone());
    let lookup = TopicLookup::new(
        directory,
        catalog,
        raft_groups,
        true,
        &crate::Budgets::default(),
    );
    fixture.create("new").await;
    let open = command::OpenTopic {
        name: "new".to_owned(),
        topic_id: 1,
    };
    fixture.apply(OpenTopic(open)).await;
    let next = Arc::new(fixture.build(&Directory::default()).await);

    // Both lookups begin before the directory has the topic.
    let (new, missing, _) = futures::join!(
        lookup.find("new", None),
        lookup.find("missing", None),
        async { publisher.send_replace(next) },
    );
    assert_eq!(new.expect("it exists").topic.name, "new");
    assert!(matches!(missing, Err(Error::UnknownTopic { .. })));
}

#[tokio::test]
async fn a_partition_whose_machine_only_a_later_version_has_is_not_opened() {
    let fixture = Fixture::new().await;
    fixture.create_with("later", i32::MAX).await;
    let directory = fixture.build(&Directory::default()).await;
    let slot = slot(&directory, "later").expect("there");
    assert!(matches!(slot, Err(NotOpen::Failed)));
    let stored = fixture.storage.groups().expect("listed");
    assert!(!stored.contains(&RaftGroupId(1)), "nothing was founded");
}

#[tokio::test]
async fn a_topic_from_before_there_were_machines_is_a_log() {
    let fixture = Fixture::new().await;
    fixture.create_with("old", 0).await;
    let directory = fixture.build(&Directory::default()).await;
    assert!(slot(&directory, "old").is_some_and(Result::is_ok));
}

#[tokio::test]
async fn what_a_topic_has_stored_that_is_deleted_while_it_is_being_opened_goes_too() {
    let fixture = Fixture::new().await;
    let mut reconciler = fixture.with_broken().await;
    let opened = fixture
        .raft_groups
        .open_partition(RaftGroupId(1), &[NodeId(1)])
        .await;
    opened.expect("opened").group().stop().await;
    let is_stored = || {
        let raft_groups = fixture.storage.groups().expect("listed");
        raft_groups.contains(&RaftGroupId(1))
    };
    assert!(is_stored());
    sleep_until(reconciler.retries.next().expect("it failed")).await;
    reconciler.reopen();
    fixture
        .apply(DeleteTopic(command::DeleteTopic {
            name: "broken".to_owned(),
            topic_id: 1,
            only_unopened: false,
            deleter: 0,
        }))
        .await;
    reconciler.catch_up().await;
    assert!(reconciler.directory.borrow().topic("broken").is_err());
    assert!(reconciler.chores.is_empty(), "it is being opened");
    let reopened = reconciler.reopened.join_next().await;
    reconciler.take(reopened.expect("one task").expect("no panic"));
    let deleted = reconciler.chores.join_next().await;
    deleted.expect("one task").expect("no panic");
    assert!(!is_stored());
}

#[tokio::test]
async fn only_changed_topics_are_looked_at_unless_the_catalog_came_as_a_snapshot() {
    let fixture = Fixture::new().await;
    fixture.create("kept").await;
    fixture.create("deleted").await;
    let old = fixture.build(&Directory::default()).await;
    fixture.create("new").await;
    fixture
        .apply(DeleteTopic(command::DeleteTopic {
            name: "deleted".to_owned(),
            topic_id: 2,
            only_unopened: false,
            deleter: 0,
        }))
        .await;
    let view = fixture.catalog.view();
    let installed = Catalog::restore(view.state()).expect("it is whole");
    let changed = |catalog| Vec::from_iter(build::changed(catalog, &old));
    assert_eq!(changed(&view), ["deleted", "new"]);
    assert_eq!(changed(&installed), ["deleted", "kept", "new"]);
    let new = fixture.build(&old).await;
    let names: Names = new.topics.keys().cloned().collect();
    assert_eq!(Vec::from_iter(names), ["kept", "new"]);
}

/// Opens the partition of [`Fixture::with_broken`], without telling the reconciler.
async fn reopened(reconciler: &mut Reconciler) -> (Closed, Arc<Partition>) {
    sleep_until(reconciler.retries.next().expect("it failed")).await;
    reconciler.reopen();
    let reopened = reconciler.reopened.join_next().await.expect("one task");
    let (closed, slot) = reopened.expect("no panic").remove(0);
    (closed, slot.expect("it opens"))
}

#[tokio::test]
async fn a_group_that_ends_while_it_is_being_opened_again_is_closed() {
    let fixture = Fixture::new().await;
    let mut reconciler = fixture.with_broken().await;
    let (closed, partition) = reopened(&mut reconciler).await;
    let raft_group = partition.raft_group.clone();
    fixture.storage.close().await.expect("it closes");
    let ending = async {
        while !raft_group.has_ended() {
            let command = consensus::Command::catalog(&CatalogCommand::default());
            // Its write fails, which ends the group.
            let _ = raft_group.propose(command).await;
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, ending).await.expect("ended");
    reconciler.take(vec![(closed, Ok(partition))]);
    assert_eq!(reconciler.leaving_raft_groups, [RaftGroupId(1)].into());
}

#[tokio::test]
async fn a_damaged_leader_hands_over_also_while_it_waits_for_its_turn_to_heal() {
    let fixture = Fixture::new().await;
    let mut reconciler = fixture.with_broken().await;
    let (closed, partition) = reopened(&mut reconciler).await;
    assert!(partition.raft_group.may_lead());
    for other in (100..).map(RaftGroupId).take(unhealthy::HEALING_MAX) {
        reconciler.leaving_raft_groups.insert(other);
        reconciler.healing.insert(other, closed.clone());
    }
    reconciler.damaged.push((closed, Ok(partition)));
    reconciler.heal();
    assert!(reconciler.leaving.is_empty(), "it has to wait");
    assert_eq!(reconciler.chores.len(), 1);
}
