//! Gives the authenticator the catalog's tokens and grants, and knows how current they are (ADR 0044).
//!
//! They are current from the moment that the catalog's leader confirms this node's version, for as long as this node hears that
//! leader and a majority without a break. The pulse tells that anyway, so a quiet catalog costs nothing more.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};
use kelda_admission::auth::{AccessSource, Authenticator, Freshness};
use kelda_consensus::{CatalogGroup, Groups};
use kelda_machine::access::Access;
use kelda_telemetry::clock;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::catalog;

/// How long the leader may take to confirm: longer than an election.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two requests to the leader. Strangers can cause them, and all who wait meanwhile share the next.
const CONFIRM_PAUSE: Duration = Duration::from_millis(10);
/// How often a node without a confirmation looks whether its grants have become too old.
const STALE_INTERVAL: Duration = Duration::from_millis(500);

struct Follower {
    authenticator: Arc<Authenticator>,
    catalog: CatalogGroup,
    raft_groups: Groups,
    state: watch::Sender<State>,
    /// A call waits for a confirmation.
    wanted: Notify,
}

#[derive(Clone, Copy)]
struct State {
    /// Number of attempts to get a confirmation that have begun, and the number of the last that got one.
    begun: u64,
    confirmed: u64,
    /// Whether the last finished attempt has failed, and the node's absences before it.
    has_failed: bool,
    absences: u64,
    /// The last moment at which the grants were current, unless they still are.
    current_at: Instant,
    is_current: bool,
}

/// Puts the catalog's tokens and grants in force, and returns the task that keeps them so.
pub(crate) fn follow(
    authenticator: Arc<Authenticator>,
    catalog: CatalogGroup,
    raft_groups: Groups,
) -> impl Future<Output = ()> + Send {
    let state = State {
        begun: 0,
        confirmed: 0,
        has_failed: false,
        absences: 0,
        current_at: now(),
        is_current: false,
    };
    let follower = Arc::new(Follower {
        authenticator,
        catalog,
        raft_groups,
        state: watch::Sender::new(state),
        wanted: Notify::new(),
    });
    follower
        .authenticator
        .follow(Arc::<Follower>::downgrade(&follower));
    async move {
        tokio::join!(
            follower.copy_changes(),
            follower.keep_confirmed(),
            follower.authenticator.follow_issuers()
        );
    }
}

/// Unlike `Instant::now`, it goes on while the machine is suspended.
fn now() -> Instant {
    Instant::now() + clock::suspended()
}

impl Follower {
    async fn copy_changes(&self) {
        let mut catalog = self.catalog.watch();
        catalog.mark_changed();
        while catalog.changed().await.is_ok() {
            self.authenticator.refresh();
        }
    }

    async fn keep_confirmed(&self) {
        loop {
            let is_confirmed = self.confirm().boxed().await;
            sleep(CONFIRM_PAUSE).await;
            if !is_confirmed {
                continue;
            }
            let absences = self.state.borrow().absences;
            // All only watch. Those who wait get the next attempt, whichever branch begins it.
            tokio::select! {
                biased;
                () = self.raft_groups.absence_after(absences) => self.lapse(now()),
                () = self.lose_touch() => self.lapse(now()),
                () = self.wanted.notified() => {}
            }
        }
    }

    /// One attempt.
    async fn confirm(&self) -> bool {
        self.state.send_modify(|it| it.begun += 1);
        let ((absences, _), began) = (self.raft_groups.absences(), now());
        let catch_up = async {
            let version = catalog::newest_version(&self.catalog, &self.raft_groups).await;
            catalog::wait_for_version(&self.catalog, version).await
        };
        // Neither changes the catalog.
        let is_confirmed = tokio::select! {
            Ok(()) = catch_up => true,
            _ = timeout(CONFIRM_TIMEOUT, self.end_stale_calls()) => false,
        };
        self.authenticator.refresh();
        if !is_confirmed {
            self.lapse(began);
        }
        self.state.send_modify(|it| {
            (it.has_failed, it.absences) = (!is_confirmed, absences);
            if is_confirmed {
                (it.confirmed, it.current_at, it.is_current) = (it.begun, began, true);
            }
        });
        is_confirmed
    }

    async fn end_stale_calls(&self) {
        loop {
            sleep(STALE_INTERVAL).await;
            if self.authenticator.is_stale() {
                self.authenticator.recheck();
            }
        }
    }

    /// Waits until the leader or a majority falls silent, or this node's replica stops.
    async fn lose_touch(&self) {
        let raft_group = self.catalog.group();
        let (mut silent, mut changes) = (self.raft_groups.silent(), pin!(raft_group.changes()));
        while !raft_group.has_ended() && raft_group.leader_in_touch().is_some() {
            // Both only watch.
            tokio::select! {
                Ok(()) = silent.changed() => {}
                change = changes.next() => if change.is_none() {
                    return;
                },
            }
        }
    }

    /// The grants have not been current since `latest`, or since the leader was last heard if that is earlier.
    fn lapse(&self, latest: Instant) {
        let raft_group = self.catalog.group();
        let silence = raft_group.age().max(raft_group.quorum_silence());
        let heard = now().checked_sub(silence.max(self.freshness().age));
        self.state.send_modify(|it| {
            if std::mem::take(&mut it.is_current)
                && let Some(heard) = heard
            {
                it.current_at = it.current_at.max(heard.min(latest));
            }
        });
    }
}

impl AccessSource for Follower {
    fn access(&self) -> Access {
        self.catalog.view().access().clone()
    }

    fn freshness(&self) -> Freshness {
        let state = *self.state.borrow();
        // After a freeze, a call may run before this follower's task does.
        let (absences, left) = self.raft_groups.absences();
        let is_returning = absences != state.absences;
        let age = now() - state.current_at;
        Freshness {
            age: match (state.is_current, is_returning) {
                (true, false) => Duration::ZERO,
                (true, true) => age.min(left),
                (false, _) => age,
            },
            was_confirmed: state.confirmed > 0,
            is_returning,
        }
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let mut state = self.state.subscribe();
            let before = *state.borrow();
            if before.has_failed && !self.catalog.group().has_quorum() {
                return false;
            }
            self.wanted.notify_one();
            // An attempt that is under way may have asked before the change that the caller knows of.
            let confirmed = state.wait_for(|it| it.confirmed > before.begun);
            timeout(CONFIRM_TIMEOUT, confirmed).await.is_ok()
        })
    }
}
