//! Maintains the balance, on the node that leads the catalog: at once when nodes come, go or are drained, as soon as
//! moves end, and now and then for what changes slowly.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Placement, carry_out::Scope};

/// Changes within this time are checked together.
const GATHER: Duration = Duration::from_millis(500);

/// Runs until the broker ends; checks everything every `interval`.
pub(crate) async fn run(placement: Arc<Placement>, interval: Duration) {
    let mut catalog = placement.catalog.watch();
    let mut versions = placement.overviews.reports().versions();
    let mut loads = placement.overviews.reports().loads();
    let raft_group = placement.catalog.group().clone();
    let raft_groups = &placement.raft_groups;
    let mut due = raft_groups.beat().next(interval);
    let mut rested = false;
    loop {
        catalog.borrow_and_update();
        versions.borrow_and_update();
        loads.borrow_and_update();
        let leader = raft_group.leader();
        let is_due = rested || Instant::now() >= due;
        if is_due {
            due = raft_groups.beat().next(interval);
        }
        // Leaders and load move by themselves, above all while nodes restart: they are not chased.
        let scope = if is_due { Scope::All } else { Scope::Urgent };
        let asleep = raft_groups.asleep();
        let balanced = check_balance(&placement, scope).await;
        let idle_in = asleep.filter(|_| balanced);
        let rest = async {
            if idle_in.is_none() {
                return sleep_until(due).await;
            }
            tokio::select! {
                () = raft_groups.rest(interval, idle_in) => {}
                _ = loads.changed() => sleep_until(raft_groups.beat().next(interval)).await,
            }
        };
        // Each only tells that something has changed, and all of it is checked then.
        rested = tokio::select! {
            changed = catalog.changed() => if changed.is_err() { return } else { false },
            changed = versions.changed() => if changed.is_err() { return } else { false },
            () = raft_group.leader_changed(leader) => false,
            () = rest => true,
        };
        if rested {
            continue;
        }
        if idle_in.is_some() {
            // The check that was due had been put off, since there was nothing to do.
            due = raft_groups.beat().next(interval);
        }
        let pause = GATHER.max(placement.lookup.directory().pause());
        sleep_until(due.min(Instant::now() + pause)).await;
    }
}

/// Whether there was nothing to move, for this node: only the catalog's leader moves, once all have reported to it.
async fn check_balance(placement: &Placement, scope: Scope) -> bool {
    // Whether this node really leads is asked only if there is something to do: it would keep the catalog awake.
    let noted = placement
        .overviews
        .noted_overview()
        .filter(|it| it.complete);
    if noted.is_none_or(|overview| placement.is_balanced(&overview)) {
        return true;
    }
    let overview = placement
        .overviews
        .overview_here()
        .await
        .filter(|it| it.complete);
    let Some(overview) = overview else {
        return false;
    };
    let begun = placement.begin_moves(&overview, scope).await;
    tracing::debug!(moves = begun.len(), "checked the balance");
    let book = placement.raft_groups.peers().book().borrow().clone();
    for made in &begun {
        tracing::info!(
            topic = made.topic,
            partition = made.partition,
            old_replicas = ?made.old_replica_ids,
            new_replicas = ?made.new_replica_ids,
            old_leader = made.old_leader_id,
            new_leader = made.new_leader_id,
            old_replica_names = book.names().list(&made.old_replica_ids),
            new_replica_names = book.names().list(&made.new_replica_ids),
            old_leader_name = book.names().list(made.old_leader_id.as_slice()),
            new_leader_name = book.names().list(made.new_leader_id.as_slice()),
            reason = made.reason().as_str_name(),
            "moving a partition"
        );
    }
    false
}
