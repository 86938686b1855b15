//! Tenures: the times in which this node alone writes to a table. Coordinators and the homes of transactions hold them.
//!
//! After any doubt about a commit the tenure ends, and with it all that was only in memory. The next one starts from the rows.

mod writes;

use std::{ops::Deref, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_consensus::TableGroup;
use kelda_proto::internal::v1::TableWrite;
use kelda_types::NodeId;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub(crate) use self::writes::Writes;
use crate::{Error, log::Stopped, timing::POLL_INTERVAL};

/// How long a call waits for a new leader to begin its tenure.
const TENURE_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause after a tenure could not begin.
const RETRY: Duration = Duration::from_secs(10);

/// The caller looks for the leader again.
pub(crate) const ASK_AGAIN: Error = Error::NotLeader {
    leader: None,
    address: None,
};

/// The right to write to a table, which every kind of tenure has.
#[derive(Clone)]
pub(crate) struct Leadership {
    pub(crate) table: TableGroup,
    pub(crate) term: u64,
    /// The next tenure waits for these tasks.
    pub(crate) drivers: TaskTracker,
    pub(crate) ended: CancellationToken,
}

impl Leadership {
    pub(crate) fn is_held(&self) -> bool {
        // This node may have lost the lead and won it again since the last check.
        if self.table.group().term() != self.term {
            self.ended.cancel();
        }
        !self.ended.is_cancelled()
    }

    /// Runs a task until the tenure ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (ended, task) = (self.ended.clone(), Box::pin(task));
        let running = async move {
            // Biased: a task that is woken after the end writes nothing.
            tokio::select! {
                biased;
                () = ended.cancelled() => {}
                () = task => {}
            }
        };
        // There a commit wakes no thread but the writer.
        self.drivers
            .spawn_on(running.boxed(), self.table.group().runtime());
    }
}

/// The tenure that is held now, or begins in a moment.
pub(crate) async fn held<T: Deref<Target = Leadership>>(
    mut tenures: watch::Receiver<Option<Arc<T>>>,
) -> Result<Arc<T>, Error> {
    let held = tenures.wait_for(|tenure| tenure.as_ref().is_some_and(|it| it.is_held()));
    let held = timeout(TENURE_TIMEOUT, held).await;
    held.ok()
        .and_then(|held| held.ok()?.clone())
        .ok_or(ASK_AGAIN)
}

/// Holds a tenure whenever `node` leads the table, and purges its log, until the partition is stopped.
pub(crate) async fn keep<T>(
    (table, node): (TableGroup, NodeId),
    mut stopped: watch::Receiver<Stopped>,
    tenures: watch::Sender<Option<Arc<T>>>,
    begin: impl Fn(Leadership) -> Result<Arc<T>, Error>,
) {
    // A tenure ends when it is dropped, and a purge is made again.
    tokio::select! {
        () = hold_tenures(&table, node, &tenures, begin) => {}
        () = purge(&table) => {}
        _ = stopped.wait_for(|it| *it != Stopped::No) => {}
    }
}

struct Ending<'a, T>(&'a Leadership, &'a watch::Sender<Option<Arc<T>>>);

impl<T> Drop for Ending<'_, T> {
    fn drop(&mut self) {
        self.0.ended.cancel();
        self.1.send_replace(None);
    }
}

async fn hold_tenures<T>(
    table: &TableGroup,
    node: NodeId,
    tenures: &watch::Sender<Option<Arc<T>>>,
    begin: impl Fn(Leadership) -> Result<Arc<T>, Error>,
) {
    let raft_group = table.group();
    loop {
        let leader = raft_group.leader();
        if leader != Some(node) {
            raft_group.leader_changed(leader).await;
            continue;
        }
        if !raft_group.may_lead() {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let leadership = Leadership {
            table: table.clone(),
            term: raft_group.term(),
            drivers: TaskTracker::new(),
            ended: CancellationToken::new(),
        };
        let ending = Ending(&leadership, tenures);
        let holding = async {
            // After an empty write, the table has every write of earlier tenures that will ever be committed.
            if table
                .write(leadership.term, &TableWrite::default())
                .await
                .is_err()
            {
                return sleep(POLL_INTERVAL).await;
            }
            match begin(leadership.clone()) {
                Ok(tenure) => {
                    tenures.send_replace(Some(tenure));
                    leadership.ended.cancelled().await;
                }
                Err(error) => {
                    tracing::error!(raft_group = %raft_group.id(), %error, "cannot load an internal partition");
                    sleep(RETRY).await;
                }
            }
        };
        // All only wait.
        tokio::select! {
            () = holding => {}
            () = raft_group.leader_changed(leader) => {}
            () = raft_group.lose_leader() => {}
        }
        drop(ending);
        // The next tenure may be in the same term: no write of this one must come after its first.
        leadership.drivers.close();
        leadership.drivers.wait().await;
    }
}

async fn purge(table: &TableGroup) {
    loop {
        if let Err(error) = table.purge_when_due().await {
            tracing::warn!(raft_group = %table.group().id(), %error, "cannot delete the old log of an internal partition yet");
        }
    }
}
