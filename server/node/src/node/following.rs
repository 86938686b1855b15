//! What the groups and the other nodes need of this one as long as it runs, from before it knows its catalog's leader.

use futures::FutureExt as _;
use tokio::{sync::watch, task::JoinSet};

use super::{Threads, addresses, gossip::Gossip, identity::Identity};
use crate::{
    consensus::{CatalogGroup, Groups},
    peers::AddressBook,
};

/// Begins to pulse, and to write into `book` where the other nodes are. What is known of that now is in it at once. All ends
/// when the tasks are dropped.
pub(super) async fn begin(
    identity: &Identity,
    (groups, catalog): (&Groups, &CatalogGroup),
    gossip: &Gossip,
    threads: &Threads,
    book: watch::Sender<AddressBook>,
) -> JoinSet<()> {
    let mut sources = addresses::Sources {
        cluster_id: identity.cluster_id.clone(),
        // A group that has failed says so to whoever asks it next.
        members: catalog.group().addresses().await.unwrap_or_default(),
        catalog: catalog.watch(),
        gossip: gossip.liveness(),
    };
    sources.write(&book);
    let Threads {
        metadata,
        background,
        pulse,
        ..
    } = threads;
    let mut tasks = JoinSet::new();
    let gossip = gossip.clone().follow(identity.node, book.subscribe());
    tasks.spawn_on(gossip.boxed(), metadata.handle());
    tasks.spawn_on(addresses::follow(sources, book).boxed(), metadata.handle());
    // Nothing else runs on its thread, or the others might take this node for dead.
    tasks.spawn_on(
        groups.clone().keep_pulse(catalog.clone()).boxed(),
        pulse.handle(),
    );
    // Among the groups, whose load it is to feel.
    tasks.spawn(groups.clone().hold_elections().boxed());
    tasks.spawn_on(groups.clone().watch_quiet().boxed(), background.handle());
    tasks
}
