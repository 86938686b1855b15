//! The coordinator of the consumer groups of one partition of `__groups`.
//!
//! While its node leads the partition it holds a [`Tenure`]. A consumer group is loaded from the table when it is first called, so
//! taking over costs one commit however many there are. From then on it is `running.rs`, ahead of the table, and `driver.rs`
//! commits its changes. After any doubt about a commit the tenure ends, and with it all that was not committed.

mod backup;
mod calls;
mod classic;
mod consumers;
pub(super) mod context;
pub(super) mod declared;
mod deletions;
mod describe;
pub(super) mod dispatch;
mod driver;
mod eviction;
mod feed;
mod filter;
pub(super) mod history;
mod misfits;
mod operations;
mod polls;
mod retry;
mod running;
pub(super) mod stalls;
pub(super) mod survey;
mod takers;
#[cfg(test)]
mod tests;
mod warnings;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use context::CoordinatorContext;
use history::GroupHistories;
use kelda_consensus::TableGroup;
use kelda_machine::consumer_group::{Refusal, summary};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::TableWrite,
    v1::{ConsumerGroup, ListGroupsRequest, ListGroupsResponse},
};
use kelda_types::{NodeId, lock::Locked as _};
use prost::Message as _;
use running::Running;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{Error, log::Stopped, partition::Partition, timing::POLL_INTERVAL};

/// How long a call waits for a new leader to begin its tenure.
const TENURE_TIMEOUT: Duration = Duration::from_secs(1);
/// One coordinator's part of a list ends after so many bytes.
const LIST_BYTES: usize = 32 << 10;

/// The caller looks for the coordinator again.
const ASK_AGAIN: Error = Error::NotLeader {
    leader: None,
    address: None,
};

/// See the module.
pub(crate) struct Coordinator {
    tenure: watch::Receiver<Option<Arc<Tenure>>>,
}

/// A time in which this node alone writes to the table.
struct Tenure {
    table: TableGroup,
    term: u64,
    running: Mutex<HashMap<String, Arc<Running>>>,
    /// Since this time, no heartbeat was accepted for a consumer group that has members and does not run.
    silent_since: Mutex<Instant>,
    histories: Arc<GroupHistories>,
    drivers: TaskTracker,
    ended: CancellationToken,
}

impl Coordinator {
    /// Starts its task, which ends when the partition is stopped.
    pub(crate) fn start(
        table: TableGroup,
        node: NodeId,
        runtime: &Handle,
        mut stopped: watch::Receiver<Stopped>,
    ) -> Self {
        let (tenures, tenure) = watch::channel(None);
        runtime.spawn(async move {
            // A tenure ends when it is dropped, and a purge is made again.
            tokio::select! {
                () = hold_tenures(&table, node, &tenures) => {}
                () = purge(&table) => {}
                _ = stopped.wait_for(|it| *it != Stopped::No) => {}
            }
        });
        Self { tenure }
    }

    /// The coordinator of a partition of `__groups`.
    pub(super) fn of(partition: &Partition) -> Result<&Self, Error> {
        partition.machine().ok_or_else(|| Error::Internal {
            detail: format!("topic {GROUPS_TOPIC} is an ordinary topic: delete it"),
        })
    }

    async fn tenure(&self) -> Result<Arc<Tenure>, Error> {
        let mut tenures = self.tenure.clone();
        let held = tenures.wait_for(|tenure| tenure.as_ref().is_some_and(|it| it.is_held()));
        let held = timeout(TENURE_TIMEOUT, held).await;
        held.ok()
            .and_then(|held| held.ok()?.clone())
            .ok_or(ASK_AGAIN)
    }
}

async fn hold_tenures(
    table: &TableGroup,
    node: NodeId,
    tenures: &watch::Sender<Option<Arc<Tenure>>>,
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
        let tenure = Arc::new(Tenure {
            table: table.clone(),
            term: raft_group.term(),
            running: Mutex::default(),
            silent_since: Mutex::new(Instant::now()),
            histories: GroupHistories::new(),
            drivers: TaskTracker::new(),
            ended: CancellationToken::new(),
        });
        let ending = tenure.ended.clone().drop_guard();
        // All only wait.
        tokio::select! {
            () = tenure.hold(tenures) => {}
            () = tenure.histories.expire(|| raft_group.now_ms()) => {}
            () = raft_group.leader_changed(leader) => {}
            () = raft_group.lose_leader() => {}
        }
        drop(ending);
        tenures.send_replace(None);
        // The next tenure may be in the same term: no write of this one must come after its first.
        tenure.drivers.close();
        tenure.drivers.wait().await;
    }
}

async fn purge(table: &TableGroup) {
    loop {
        if let Err(error) = table.purge_when_due().await {
            tracing::warn!(raft_group = %table.group().id(), %error, "cannot delete the old log of consumer groups yet");
        }
    }
}

impl Tenure {
    async fn hold(self: &Arc<Self>, tenures: &watch::Sender<Option<Arc<Self>>>) {
        // After an empty write, the table has every write of earlier tenures that will ever be committed.
        if self
            .table
            .write(self.term, &TableWrite::default())
            .await
            .is_err()
        {
            return sleep(POLL_INTERVAL).await;
        }
        *self.silent_since.locked() = Instant::now();
        tenures.send_replace(Some(Arc::clone(self)));
        self.ended.cancelled().await;
    }

    fn is_held(&self) -> bool {
        // This node may have lost the lead and won it again since the last check.
        if self.table.group().term() != self.term {
            self.ended.cancel();
        }
        !self.ended.is_cancelled()
    }

    /// The consumer group of a name; it begins to load if it does not run.
    fn run(
        self: &Arc<Self>,
        context: &Arc<CoordinatorContext>,
        name: &str,
        creates: bool,
    ) -> Result<Arc<Running>, Error> {
        let mut all = self.running.locked();
        if let Some(running) = all.get(name) {
            return Ok(Arc::clone(running));
        }
        let is_new = self.table.table().rows(name).is_none();
        if is_new && !creates {
            return Err(Error::Group {
                group: name.to_owned(),
                refusal: Refusal::Unknown,
            });
        }

        let running = Running::new(Arc::clone(context), self.table.clone(), name, is_new)?;
        all.insert(name.to_owned(), Arc::clone(&running));
        drop(all);
        self.drivers.spawn_on(
            driver::drive(Arc::clone(self), Arc::clone(&running)),
            // There a commit wakes no thread but the writer.
            self.table.group().runtime(),
        );
        Ok(running)
    }

    fn list(
        self: &Arc<Self>,
        context: &Arc<CoordinatorContext>,
        list: &ListGroupsRequest,
    ) -> ListGroupsResponse {
        let (mut page, mut bytes) = (ListGroupsResponse::default(), 0);
        for (name, rows) in self.table.table().groups(&list.prefix, &list.page_token) {
            if bytes >= LIST_BYTES || page.groups.len() >= list.page_size as usize {
                page.next_page_token = page
                    .groups
                    .last()
                    .map(|it| it.name.clone())
                    .unwrap_or_default();
                break;
            }
            let group = ConsumerGroup {
                name: name.clone(),
                ..summary(rows)
            };
            bytes += group.encoded_len();
            page.groups.push(group);
        }
        // Members that died with the last coordinator expire only while their consumer group runs.
        for group in &page.groups {
            if group.member_count > 0 || self.needs_cleanup(&group.name) {
                let _ = self.run(context, &group.name, false);
            }
        }
        page
    }
}
