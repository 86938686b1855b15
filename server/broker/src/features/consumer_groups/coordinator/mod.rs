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
mod shares;
mod stages;
pub(super) mod stalls;
pub(super) mod survey;
mod takers;
#[cfg(test)]
mod tests;
mod warnings;

use std::{
    collections::HashMap,
    ops::Deref,
    sync::{Arc, Mutex},
};

use context::CoordinatorContext;
use futures::FutureExt as _;
use history::GroupHistories;
use kelda_consensus::TableGroup;
use kelda_machine::consumer_group::{Refusal, summary};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::GroupConsumer,
    v1::{ConsumerGroup, ListGroupsRequest, ListGroupsResponse},
};
use kelda_types::{NodeId, lock::Locked as _};
use prost::Message as _;
use running::Running;
use shares::TableShares;
use tokio::{runtime::Handle, sync::watch, time::Instant};

use crate::{
    Error,
    log::Stopped,
    partition::Partition,
    tenure::{self, ASK_AGAIN, Leadership},
};

/// One coordinator's part of a list ends after so many bytes.
const LIST_BYTES: usize = 32 << 10;

/// See the module.
pub(crate) struct Coordinator {
    tenure: watch::Receiver<Option<Arc<Tenure>>>,
}

/// A time in which this node alone writes to the table.
struct Tenure {
    leadership: Leadership,
    running: Mutex<HashMap<String, Arc<Running>>>,
    /// Since this time, no heartbeat was accepted for a consumer group that has members and does not run.
    silent_since: Mutex<Instant>,
    histories: Arc<GroupHistories>,
    shares: Arc<TableShares>,
}

impl Deref for Tenure {
    type Target = Leadership;

    fn deref(&self) -> &Leadership {
        &self.leadership
    }
}

impl Coordinator {
    /// Starts its task, which ends when the partition is stopped.
    pub(crate) fn start(
        table: TableGroup,
        node: NodeId,
        runtime: &Handle,
        stopped: watch::Receiver<Stopped>,
    ) -> Self {
        let (tenures, tenure) = watch::channel(None);
        let begin = |leadership| Ok(Tenure::begin(leadership));
        runtime.spawn(tenure::keep((table, node), stopped, tenures, begin).boxed());
        Self { tenure }
    }

    /// The coordinator of a partition of `__groups`.
    pub(super) fn of(partition: &Partition) -> Result<&Self, Error> {
        partition.machine().ok_or_else(|| Error::Internal {
            detail: format!("topic {GROUPS_TOPIC} is an ordinary topic: delete it"),
        })
    }

    async fn tenure(&self) -> Result<Arc<Tenure>, Error> {
        tenure::held(self.tenure.clone()).await
    }
}

impl Tenure {
    fn begin(leadership: Leadership) -> Arc<Self> {
        let histories = GroupHistories::new();
        let (expiring, table) = (Arc::clone(&histories), leadership.table.clone());
        leadership.spawn(async move { expiring.expire(|| table.group().now_ms()).await });
        Arc::new(Self {
            leadership,
            running: Mutex::default(),
            silent_since: Mutex::new(Instant::now()),
            histories,
            shares: Arc::default(),
        })
    }

    /// The consumer group of a name; it begins to load if it does not run.
    fn run(
        self: &Arc<Self>,
        context: &Arc<CoordinatorContext>,
        name: &str,
        creates: bool,
    ) -> Result<Arc<Running>, Error> {
        self.run_for(None, context, name, creates)
    }

    /// As [`Tenure::run`]. A new consumer group counts for the share of its caller.
    fn run_for(
        self: &Arc<Self>,
        caller: Option<&GroupConsumer>,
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

        let running = Running::new(Arc::clone(context), self, name, caller.filter(|_| is_new))?;
        all.insert(name.to_owned(), Arc::clone(&running));
        drop(all);
        self.drivers.spawn_on(
            driver::drive(Arc::clone(self), Arc::clone(&running)).boxed(),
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
