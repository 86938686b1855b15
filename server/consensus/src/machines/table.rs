//! The machine of a table, and its group. Only snapshots store it: a restart applies the log after the last one again.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use kelda_machine::table::{BYTES_MAX, Full, Table};
use kelda_proto::internal::v1::TableWrite;
use kelda_storage::{Applied, RaftGroupState};
use kelda_telemetry::Trace;
use kelda_types::{LogIndex, NodeId, RaftGroupId, lock::Locked as _};
use openraft::async_runtime::WatchReceiver as _;
use prost::Message as _;
use tokio::{sync::watch, time::sleep};

use super::{Home, Machine};
use crate::{
    Command, Group, Groups, LogId, OpenError, ProposeError, Reply, StoredMembership,
    encode::{AppliedState, Invalid, whole},
};

/// The log is purged when it is this large and larger than the table, so that snapshots at most double what is written.
const PURGE_BYTES: usize = 1 << 20;
/// What an entry counts for beside its command: applying many small ones again takes time, too.
const ENTRY_BYTES: usize = 256;
/// Newer entries stay, or a follower that is a moment behind would need a snapshot.
const KEPT: Duration = Duration::from_secs(1);

/// The group of a table.
#[derive(Clone)]
pub struct TableGroup {
    group: Group,
    machine: Arc<TableMachine>,
}

#[derive(Debug, Default)]
struct TableMachine {
    table: Mutex<Table>,
    /// Since the last purge. Its watchers are told only when another is due.
    log_bytes: watch::Sender<usize>,
}

impl Groups {
    /// As [`Groups::open_partition`], for a table.
    pub async fn open_table(
        &self,
        id: RaftGroupId,
        founders: &[NodeId],
    ) -> Result<TableGroup, OpenError> {
        let (group, machine) = self.open(id, founders, Arc::<TableMachine>::clone).await?;
        Ok(TableGroup { group, machine })
    }
}

impl TableGroup {
    /// The group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The table as it is applied here. Nothing is applied while this is held.
    pub fn table(&self) -> MutexGuard<'_, Table> {
        self.machine.table.locked()
    }

    /// Commits and applies a write, if this node leads in `term`.
    pub async fn write(
        &self,
        term: u64,
        write: &TableWrite,
    ) -> Result<Result<(), Full>, ProposeError> {
        self.propose(term, write).await?.await
    }

    /// As [`TableGroup::write`] in two steps. After the first, the write has its place in the log, unless it is refused.
    pub async fn propose(
        &self,
        term: u64,
        write: &TableWrite,
    ) -> Result<impl Future<Output = Result<Result<(), Full>, ProposeError>> + use<>, ProposeError>
    {
        // An entry that fits no message would stop the log for all consumer groups.
        let mut proposal = None;
        if write.encoded_len() <= BYTES_MAX {
            self.group.inbox.check_command(write)?;
            let command = Command {
                header: write.encode_to_vec().into(),
                parts: Vec::new(),
                trace: Trace::default(),
            };
            proposal = Some(self.group.write(command, Some(term)).await?);
        }
        Ok(async {
            let Some(proposal) = proposal else {
                return Ok(Err(Full));
            };
            match proposal.wait().await? {
                Reply::Table(written) => Ok(written),
                _ => Err(ProposeError::Indefinite),
            }
        })
    }

    /// Waits until the log has grown, and replaces it by a snapshot.
    ///
    /// # Errors
    /// Says why the log is still there; the next call tries again after it has grown further.
    pub async fn purge_when_due(&self) -> Result<(), io::Error> {
        let mut due = self.machine.log_bytes.subscribe();
        let limit = self.machine.log_bytes_max();
        if *due.borrow() < limit {
            due.changed().await.map_err(io::Error::other)?;
        }
        self.machine.log_bytes.send_replace(0);
        let applied = self.group.raft.data_metrics().borrow_watched().last_applied;
        sleep(KEPT).await;
        match applied {
            Some(applied) => self.group.purge(applied).await,
            None => Ok(()),
        }
    }
}

impl TableMachine {
    fn log_bytes_max(&self) -> usize {
        self.table.locked().bytes().max(PURGE_BYTES)
    }
}

impl Machine for Arc<TableMachine> {
    fn restore(_: &Home, _: &RaftGroupState, applied: &AppliedState) -> Result<Self, Invalid> {
        let table = decode_table(&applied.machine)?.into();
        Ok(Self::new(TableMachine {
            table,
            ..TableMachine::default()
        }))
    }

    fn apply(&mut self, _: LogIndex, command: &Command, _: &mut Applied) -> Result<Reply, Invalid> {
        let write = whole(&command.header, "command")?;
        let written = self.table.locked().apply(&write);
        let limit = self.log_bytes_max();
        self.log_bytes.send_if_modified(|bytes| {
            *bytes += command.header.len() + ENTRY_BYTES;
            *bytes >= limit
        });
        Ok(Reply::Table(written))
    }

    fn state_to_save(&mut self) -> Option<Bytes> {
        None
    }

    fn publish(&self) {}

    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes) {
        let snapshot = self.table.locked().snapshot();
        (
            applied.copied(),
            membership.clone(),
            snapshot.encode_to_vec().into(),
        )
    }

    fn install(
        &mut self,
        _: Option<&LogId>,
        _: &StoredMembership,
        state: &Bytes,
        _: &mut Applied,
    ) -> Result<Bytes, Invalid> {
        *self.table.locked() = decode_table(state)?;
        Ok(state.clone())
    }
}

fn decode_table(state: &Bytes) -> Result<Table, Invalid> {
    Table::restore(&whole(state, "table")?).map_err(|Full| Invalid::new("table"))
}
