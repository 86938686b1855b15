//! Whether the others take this node for the one that it says it is. A node can at most tell that its data directory is
//! a copy, but not that it is an old one, or that another process runs on the original: see
//! `docs/internals/adr/0018-peers-remember-how-far-a-node-was.md`.

use std::{collections::BTreeSet, future::pending, iter, path::PathBuf, time::Duration};

use kelda_proto::internal::v1::{IntroduceRequest, introduce_response::Doubt};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::waiting::{BRIEF, COPY, Waiting};
use crate::{
    config::Config,
    middleware::{REMOVED, SUPERSEDED},
    peers::{self, Peers, Roll},
    storage::{self, Storage},
    types::{NamedNode, NodeId},
};

/// How long another node may take to answer; one that is not there has nothing to say.
const ANSWER: Duration = Duration::from_millis(500);
/// Nodes that are asked one after the other at the start. Each silent one delays it.
const ASKED_IN_TURN: usize = 3;
/// How long this node waits for its rival to fall silent. One that was killed is forgotten within a second.
const RIVAL: Duration = Duration::from_secs(5);
/// Pause before a node is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Pause before a copy asks the silent nodes again.
const ASK_SILENT_AGAIN: Duration = Duration::from_millis(300);
/// How long a node that has founded a cluster by itself waits for an older one to look for it here, before it serves. Its
/// nodes try a connection that was lost again within a second.
const ELDERS: Duration = Duration::from_millis(1500);
/// How long such a node, while it is alone, gives way to an older cluster: its gossip may take a minute or two to find it.
const YOUNG: Duration = Duration::from_secs(300);

/// Why a node must not take part in its cluster any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Disowned {
    /// Its storage is older than it was.
    #[error(
        "data directory {path} is an old copy: node {witness} has seen promises of this node that are not in it. Keep the directory. If most nodes are lost or run on copies, stop all and run `kelda cluster recover` on their directories. Otherwise only records of topics with one replica are at stake: save them with `kelda storage dump` or `kelda storage salvage` (see docs/run/recovery.md). Then start with a new --data-dir and --seeds to join as a new node, and remove the old one with `kelda cluster remove {node} --force`"
    )]
    WentBack {
        /// This node.
        node: NodeId,
        /// Its directory.
        path: String,
        /// Who says so.
        witness: NamedNode,
    },
    /// Another process runs as this node.
    #[error(
        "another process runs as node #{node} on a copy of data directory {path}, as node {witness} reports: stop one of the two, keep its directory, and give it a new --data-dir and another --node-id"
    )]
    Rival {
        /// This node.
        node: NodeId,
        /// Its directory.
        path: String,
        /// Who says so.
        witness: NamedNode,
    },
    /// A recovered cluster has taken the address of one of its peers.
    #[error(
        "`kelda cluster recover` has replaced the cluster of data directory {path}: keep the directory, since `kelda storage dump` may find records that the new cluster lacks, and start with a new --data-dir and --seeds to join that"
    )]
    Superseded {
        /// The directory.
        path: String,
    },
    /// It has founded a second cluster in the place of its first.
    #[error(
        "cluster {elder} has a node at this address, and this one has just founded another cluster: its data directory {path} was empty, and it has no --seeds. To keep the new cluster and its records, remove the key `retired` from its kelda.marker, and start it on other ports; `kelda storage dump` prints the records. To join the old cluster, start with a new --data-dir and the --seeds that the other nodes have"
    )]
    Founded {
        /// The older cluster.
        elder: String,
        /// The directory.
        path: String,
    },
}

/// Writes down that this node has started, before it says anything to others: a start without a trace could not be told
/// from an older state of the directory. Not where there is no room: who needs it can say so without.
pub(super) async fn begin(config: &Config, storage: &Storage, roll: &Roll) {
    // Until `Standing::first` has asked a witness.
    roll.hold_lanes(true);
    if config.cluster_port != 0 {
        write_notes(storage).await;
    }
}

async fn write_notes(storage: &Storage) {
    if storage.free_space().is_ok_and(|status| status.writable()) {
        // A failure ends the process.
        let _ = storage.flush().await;
    }
}

/// What a witness does with a process that it accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Asking {
    /// It remembers that process, and refuses each earlier state of the directory from then on.
    Binding,
    /// Nothing.
    DryRun,
}

/// Asks the others.
pub(super) struct Standing {
    peers: Peers,
    storage: Storage,
    /// The data directory; none if nothing is kept.
    directory: Option<PathBuf>,
    /// Whether a copy may go on without the verdict of every node.
    allows_copy: bool,
    news: watch::Receiver<u64>,
    /// If this node has founded its cluster by itself.
    founded: Option<Founded>,
}

/// A cluster that this node has just founded by itself.
struct Founded {
    at: Instant,
    /// Another cluster that looks for one of its nodes here.
    others: watch::Receiver<Option<String>>,
}

impl Standing {
    /// `others` are clusters that look for one of their nodes here, if this one has just founded its own by itself.
    pub(super) fn new(
        peers: Peers,
        storage: Storage,
        config: &Config,
        others: Option<watch::Receiver<Option<String>>>,
    ) -> Self {
        Self {
            founded: others.map(|others| Founded {
                at: Instant::now(),
                others,
            }),
            allows_copy: config.allow_copied_storage,
            news: peers.roll().news(),
            peers,
            storage,
            directory: (!config.ephemeral).then(|| config.first_dir().to_owned()),
        }
    }

    /// Finds out whether this node may serve.
    pub(super) async fn first(&mut self, waiting: &Waiting) -> Result<(), Disowned> {
        let mut checked = self.introduce(waiting).await;
        if checked.is_ok() && self.founded.is_some() {
            checked = timeout(ELDERS, self.elder()).await.map_or(Ok(()), Err);
        }
        if let Err(found) = &checked {
            self.retire(found).await;
        }
        checked
    }

    /// Waits for an older cluster; for ever, if this one is not young or others have joined it.
    async fn elder(&mut self) -> Disowned {
        let path = self.path();
        let Some(founded) = &mut self.founded else {
            return pending().await;
        };
        let found = founded.others.wait_for(Option::is_some);
        let found = timeout_at(founded.at + YOUNG, found).await;
        let found = found.ok().and_then(|found| found.ok()?.clone());
        let is_young = founded.at.elapsed() < YOUNG;
        let is_alone = self.peers.book().borrow().peer_addresses().count() <= 1;
        match found.filter(|_| is_young && is_alone) {
            Some(elder) => Disowned::Founded { elder, path },
            None => pending().await,
        }
    }

    fn path(&self) -> String {
        let path = self.directory.iter();
        path.map(|path| path.display().to_string()).collect()
    }

    fn witnesses(&self) -> BTreeSet<NodeId> {
        let book = self.peers.book().borrow().clone();
        let nodes = book.peer_addresses().map(|(node, _)| node);
        nodes.filter(|node| *node != self.peers.node()).collect()
    }

    /// Asks one node before any other hears of this process. Twins ask the same one, which accepts only the first. If each were
    /// met by another node, each would be an old copy to somebody.
    async fn introduce(&self, waiting: &Waiting) -> Result<(), Disowned> {
        let roll = self.peers.roll();
        let needs_all = roll.is_unconfirmed() && !self.allows_copy;
        if needs_all {
            // An operator who gives up on the copy can go back to the original.
            waiting.during(COPY, self.ask_all(Asking::DryRun)).await?;
        }
        let mut witnesses = self.witnesses();
        for witness in iter::from_fn(|| witnesses.pop_first()).take(ASKED_IN_TURN) {
            if let Some(verdict) = self.ask(witness, Asking::Binding).await {
                verdict?;
                break;
            }
            tracing::debug!(node = %witness, "a witness has no verdict");
        }
        if needs_all {
            waiting.during(COPY, self.ask_all(Asking::Binding)).await?;
        }
        if roll.is_unconfirmed() {
            roll.confirm();
            write_notes(&self.storage).await;
        }
        roll.hold_lanes(false);
        self.check(witnesses, Asking::Binding).await.map(drop)
    }

    /// Waits until every node has accepted this copy. No majority will do: any one node may be the only other that has an
    /// entry which this node has acknowledged since the copy was made. All are asked each time, since one may have stopped
    /// or met the original meanwhile.
    async fn ask_all(&self, asking: Asking) -> Result<(), Disowned> {
        let (mut named, began) = (BTreeSet::new(), Instant::now());
        loop {
            let settled = self.check(self.witnesses(), asking).await?;
            let silent = &self.witnesses() - &settled;
            if silent.is_empty() {
                return Ok(());
            }
            // Nodes that start together, or have moved, need a moment to find each other.
            if silent != named && began.elapsed() >= BRIEF {
                let names = silent.iter().map(|node| self.peers.name(*node).name);
                tracing::warn!(
                    silent = names.collect::<Vec<_>>().join(", "),
                    "this data directory is a copy, so this node does not vote until all others have confirmed that it is no old one: start them. If they are gone for good, and no node has run on the original since the copy was made, start once with --allow-copied-storage; otherwise see `kelda cluster recover --help`"
                );
                named = silent;
            }
            sleep(ASK_SILENT_AGAIN).await;
        }
    }

    /// Asks these nodes at once, and returns those that accept this one or were removed. Those that do not answer are met later.
    async fn check(
        &self,
        witnesses: BTreeSet<NodeId>,
        asking: Asking,
    ) -> Result<BTreeSet<NodeId>, Disowned> {
        let (mut asked, mut settled) = (JoinSet::new(), BTreeSet::new());
        for witness in witnesses {
            let verdict = self.ask(witness, asking);
            asked.spawn(async move { (witness, verdict.await) });
        }
        while let Some(answer) = asked.join_next().await {
            // One that panicked has no answer.
            if let Ok((witness, Some(verdict))) = answer {
                settled.extend(verdict?.into_iter().chain([witness]));
            }
        }
        Ok(settled)
    }

    fn ask(&self, witness: NodeId, asking: Asking) -> impl Future<Output = Verdict> + use<> {
        let request = IntroduceRequest {
            dry_run: asking == Asking::DryRun,
            node_ids: self.witnesses().into_iter().map(|node| node.0).collect(),
        };
        ask(self.peers.clone(), witness, request, self.path())
    }

    /// What must not be used stays so, whoever is there when the node starts again.
    async fn retire(&self, disowned: &Disowned) {
        let Some(directory) = self.directory.clone() else {
            return;
        };
        // Once the other process has ended, there is nothing wrong with it.
        if matches!(disowned, Disowned::Rival { .. }) {
            return;
        }
        let reason = disowned.to_string();
        let retired = kelda_task::spawn_blocking(move || storage::retire(&directory, &reason));
        if let Ok(Err(error)) = retired.await {
            tracing::error!(%error, "cannot mark this data directory as unusable: do not start a node on it again");
        }
    }

    /// Waits until this node is disowned, and tells so.
    pub(super) async fn watch(mut self, disowned: watch::Sender<Option<Disowned>>) {
        self.peers.roll().set_owner(self.peers.node());
        let found = self.end().await;
        tracing::error!(reason = %found, "this node must stop");
        self.retire(&found).await;
        disowned.send_replace(Some(found));
    }

    /// Asks again whenever another node has started, or has refused this one.
    async fn end(&mut self) -> Disowned {
        loop {
            let mut news = self.news.clone();
            // Both only watch.
            tokio::select! {
                found = self.elder() => return found,
                Ok(()) = news.changed() => {}
            }
            self.news.borrow_and_update();
            // Whoever was met is written down, also where nothing else is written. A failure ends the process.
            let _ = self.storage.flush().await;
            if let Err(found) = self.check(self.witnesses(), Asking::Binding).await {
                return found;
            }
            sleep(ASK_AGAIN).await;
        }
    }
}

/// `None` if a witness gives none. One that accepts this node names the removed ones: a copy that waits gets no news of the catalog.
type Verdict = Option<Result<Vec<NodeId>, Disowned>>;

/// The verdict of another node on this one, whose directory is `path`.
async fn ask(peers: Peers, witness: NodeId, request: IntroduceRequest, path: String) -> Verdict {
    let (node, began) = (peers.node(), Instant::now());
    let _plain = timeout(ANSWER, peers.negotiate(witness)).await.ok()?;
    let disowned = loop {
        let mut client = peers::client(peers.channel(witness).ok()?);
        let answer = timeout(ANSWER, client.introduce(request.clone())).await;
        let answer = answer.ok()?.map(|it| it.into_inner());
        match answer.map(|it| (it.doubt(), it.removed_node_ids)) {
            Ok((Doubt::Unspecified, removed)) => {
                return Some(Ok(removed.into_iter().map(NodeId).collect()));
            }
            Ok((Doubt::Rival, _)) if began.elapsed() < RIVAL => {}
            Ok((Doubt::Rival, _)) => {
                break Disowned::Rival {
                    node,
                    path,
                    witness: peers.name(witness),
                };
            }
            Ok((Doubt::WentBack, _)) => {
                break Disowned::WentBack {
                    node,
                    path,
                    witness: peers.name(witness),
                };
            }
            Err(status) if status.message() == SUPERSEDED => break Disowned::Superseded { path },
            // The witness takes no vote of a removed node. Its lanes will hear the same, and tell the operator.
            Err(status) if status.message().ends_with(REMOVED) => return Some(Ok(Vec::new())),
            Err(_) => return None,
        }
        sleep(ASK_AGAIN).await;
    };
    Some(Err(disowned))
}
