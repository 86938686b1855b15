//! The catalog's group: the log of the cluster's topics and nodes, and the catalog that it makes.

use std::io;

use kelda_proto::internal::v1::{AppliedState, CatalogState};
use kelda_storage::{RaftGroupStore, Storage};
use kelda_types::{CATALOG_GROUP, NodeId};
use openraft::async_runtime::WatchReceiver;
use prost::Message as _;
use tokio::sync::watch;

use super::{CatalogView, Group, LogId, OpenError, home::Home, machines::CatalogMachine};
use crate::peers::Peers;

/// Entries of the catalog's log that are worth a purge. A snapshot holds the whole catalog, so a large one waits for
/// as many entries as it has topics.
const PURGE_ENTRIES: u64 = 1024;

/// The catalog's group.
#[derive(Clone)]
pub struct CatalogGroup {
    pub(super) group: Group,
    pub(super) peers: Peers,
    view: watch::Receiver<CatalogView>,
}

impl CatalogGroup {
    pub(super) async fn open(
        home: &Home,
        store: RaftGroupStore,
        founders: &[NodeId],
    ) -> Result<Self, OpenError> {
        let (group, view) = Group::open(home, store, founders, CatalogMachine::watch).await?;
        let peers = home.peers.clone();
        Ok(Self { group, peers, view })
    }

    /// The stored catalog without its rows, read without starting its group. `None` if there is none, or if it is damaged:
    /// opening the group reports that.
    pub async fn stored(storage: &Storage) -> Option<CatalogState> {
        let state = storage.group(CATALOG_GROUP).load().await.ok()?;
        let applied = AppliedState::decode(state.applied?).ok()?;
        CatalogState::decode(applied.machine).ok()
    }

    /// Deletes the log behind a snapshot of the catalog once it has grown. Returns whether it had.
    ///
    /// # Errors
    /// Says why the log is still there; the next call tries again.
    pub async fn purge(&self) -> Result<bool, io::Error> {
        let Some(applied) = self.purge_target() else {
            return Ok(false);
        };
        self.group.purge(applied).await?;
        Ok(true)
    }

    /// Whether the log has grown enough for [`CatalogGroup::purge`].
    pub fn is_purge_due(&self) -> bool {
        self.purge_target().is_some()
    }

    fn purge_target(&self) -> Option<LogId> {
        let applied = self
            .group
            .raft
            .data_metrics()
            .borrow_watched()
            .last_applied?;
        let first = self.group.purged().map_or(0, |purged| purged.0 + 1);
        let entries = (applied.index + 1).saturating_sub(first);
        (entries >= PURGE_ENTRIES.max(self.view().topic_count() as u64)).then_some(applied)
    }

    /// The group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The catalog, now.
    pub fn view(&self) -> CatalogView {
        self.view.borrow().clone()
    }

    /// Whether the catalog has this topic. Unlike a view, it changes no reference count that all workers share.
    pub fn has_topic(&self, name: &str) -> bool {
        self.view.borrow().topic(name).is_some()
    }

    /// The catalog, as it changes.
    pub fn watch(&self) -> watch::Receiver<CatalogView> {
        self.view.clone()
    }
}

#[cfg(test)]
mod tests {
    use kelda_machine::catalog::Catalog;
    use kelda_proto::internal::v1::{CatalogCommand, ReplicaSet, catalog_command as command};
    use kelda_proto::v1::Grant;
    use kelda_storage::{Applied, Config, Hooks};
    use kelda_types::access::{Operation, Permission, Resource};

    use super::*;
    use crate::{Command, Groups, ProposeError, encode, machines::Machine as _};

    async fn register(catalog: &CatalogGroup, id: u64, version: u64) {
        let register = command::RegisterNode {
            id,
            name: "node1".to_owned(),
            address: "127.0.0.1:8080".to_owned(),
            version: version.to_string(),
            ..command::RegisterNode::default()
        };
        commit(catalog, command::Command::RegisterNode(register)).await;
    }

    fn create(name: &str) -> command::Command {
        command::Command::CreateTopic(command::CreateTopic {
            name: name.to_owned(),
            partitions: vec![ReplicaSet { nodes: vec![1] }],
            ..Default::default()
        })
    }

    async fn commit(catalog: &CatalogGroup, command: command::Command) {
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(command),
        };
        let proposal = catalog.group().propose(Command::catalog(&command)).await;
        proposal.expect("proposed").wait().await.expect("applied");
    }

    #[tokio::test]
    async fn what_a_later_version_wrote_stops_the_replica_and_is_not_skipped() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage.clone(), Peers::alone());
        let catalog = groups.open_catalog(false).await.expect("opened");
        register(&catalog, 0, 0).await;
        let before = catalog.view();
        let drain = command::Command::DrainNode(command::DrainNode {
            id: 1,
            draining: true,
        });
        let known = CatalogCommand {
            time_ms: 1,
            command: Some(drain),
        };
        // A field 1000 that says 1.
        let header = [known.encode_to_vec(), vec![0xc0, 0x3e, 1]].concat();
        let later = Command {
            header: header.into(),
            parts: Vec::new(),
            trace: Default::default(),
        };
        let proposal = catalog.group().propose(later).await.expect("proposed");
        assert_eq!(proposal.wait().await, Err(ProposeError::Stopped));
        assert_eq!(*catalog.view(), *before);
    }

    #[tokio::test]
    async fn each_topic_is_a_row_and_a_snapshot_replaces_only_those_that_differ() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage.clone(), Peers::alone());
        let catalog = groups.open_catalog(false).await.expect("opened");
        register(&catalog, 0, 0).await;
        for name in ["gone", "kept"] {
            commit(&catalog, create(name)).await;
        }
        let old = catalog.view();
        commit(&catalog, create("new")).await;
        let delete = command::DeleteTopic {
            name: "gone".to_owned(),
            topic_id: 1,
            only_unopened: false,
            deleter: 0,
        };
        commit(&catalog, command::Command::DeleteTopic(delete)).await;
        let new = catalog.view();
        catalog.group().stop().await;

        let stored = catalog.group().store().load().await.expect("loaded");
        let rows = stored.state_rows.iter().map(|(name, _)| name.clone());
        assert_eq!(rows.collect::<Vec<_>>(), ["kept", "new"]);
        let applied = encode::decode_applied(stored.applied.as_ref().expect("saved"));
        let applied = applied.expect("decoded");
        assert_eq!(applied.machine, new.state_without_rows().encode_to_vec());
        let restored = CatalogMachine::restore(&groups.home, &stored, &applied);
        assert_eq!(*restored.expect("restored").watch().borrow(), new);

        let (mut machine, mut changed) = (CatalogMachine::new((*old).clone()), Applied::default());
        let snapshot = new.state().encode_to_vec().into();
        let installed = machine.install(None, &applied.membership, &snapshot, &mut changed);
        assert_eq!(installed.expect("installed"), applied.machine);
        let (name, row) = stored.state_rows[1].clone();
        assert_eq!(
            changed.state_rows,
            [("gone".into(), None), (name, Some(row))]
        );
    }

    #[test]
    fn a_snapshot_writes_new_grants_and_deletes_the_rows_of_removed_ones() {
        let permission = Permission::new(Operation::Admin, Resource::Cluster);
        let grant = |name: &str| Grant {
            principal: format!("token:{name}"),
            permission: Some((&permission).into()),
        };
        let state = |names: [&str; 2]| CatalogState {
            grants: names.map(grant).into(),
            ..Catalog::new().state()
        };
        let old = Catalog::restore(state(["gone", "kept"])).expect("valid");
        let (mut machine, mut changed) = (CatalogMachine::new(old), Applied::default());
        let snapshot = state(["kept", "new"]).encode_to_vec().into();
        let installed = machine.install(None, &Default::default(), &snapshot, &mut changed);
        assert_eq!(
            installed.expect("installed"),
            Catalog::new().state().encode_to_vec()
        );
        let rows = changed.state_rows.iter();
        let rows =
            rows.map(|(key, row)| (Grant::decode(&key[1..]).expect("a grant"), row.is_some()));
        assert_eq!(
            Vec::from_iter(rows),
            [(grant("gone"), false), (grant("new"), true)]
        );
    }

    #[tokio::test]
    async fn the_log_is_purged_as_it_grows_and_the_catalog_comes_back_without_it() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage.clone(), Peers::alone());
        let mut catalog = groups.open_catalog(false).await.expect("opened");
        assert!(!catalog.purge().await.expect("looked"), "nothing to purge");
        register(&catalog, 0, 0).await;
        for round in 1..=3 {
            for change in 0..PURGE_ENTRIES {
                register(&catalog, 1, round * PURGE_ENTRIES + change).await;
            }
            assert!(catalog.purge().await.expect("purged"), "round {round}");
            register(&catalog, 1, round).await;
            let before = catalog.view();
            catalog.group().stop().await;
            catalog = groups.open_catalog(false).await.expect("opened again");
            assert_eq!(*catalog.view(), *before);
            assert!(catalog.group().purged().is_some());
        }
    }
}
