//! The state of a replica's uploads, and the sizes of its two tiers.

use std::{
    ops::Range,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kelda_proto::v1::MissingRecords;
use kelda_telemetry::{Metrics, TierUsage};
use kelda_types::{Offset, lock::Locked as _};
use tokio::{sync::watch, time::Instant};

use super::{
    local::Checked,
    pace::{Job, Shorts},
    search::FirstPage,
    tiered_logs,
};
use crate::{directory::Directory, log::Log};

/// None of it is replicated or stored.
#[derive(Default)]
pub(super) struct Status {
    pub(super) uploading: Job,
    pub(super) releasing: Job,
    pub(super) shorts: Shorts,
    /// The first offset that is not uploaded, and its append time.
    pub(super) oldest_pending: Option<(Offset, i64)>,
    pub(super) checked: Option<Box<Checked>>,
    /// Whether a check before a purge has missed a segment since the last one that succeeded.
    pub(super) has_missed: bool,
    /// See `compare::missed`.
    pub(super) missed: Option<MissingRecords>,
    /// Whether a disk of the partition needs space.
    pub(super) is_pressed: bool,
    pub(super) has_abandoned_puts: bool,
    pub(super) first_page: Option<Box<FirstPage>>,
    /// Since when an upload is due, and where the log ended then.
    due: Option<(Instant, Offset)>,
    /// Where the log ended at the last check, if this node led it.
    end_bytes: Option<u64>,
}

/// How far the uploads of a leader are behind.
pub(crate) struct UploadLag {
    /// Of the visible batches that are not uploaded.
    pub(crate) bytes: u64,
    /// For how long an upload has been due. It is zero while a segment only fills.
    pub(crate) overdue: Duration,
    /// Why the last upload, or check before a purge, has failed. It may name the store, so it is for operators.
    pub(crate) error: Option<String>,
}

impl Status {
    /// Under load an upload is always due. So the time starts anew once the records that were pending at its start are uploaded.
    pub(super) fn note_due(&mut self, pending: Range<Offset>) {
        if self.due.is_none_or(|(_, end)| end <= pending.start) {
            self.due = Some((Instant::now(), pending.end));
        }
    }

    pub(super) fn note_nothing_due(&mut self) {
        self.due = None;
        self.uploading.forget_failures();
    }

    /// It turns false when the node ceases to lead, or the topic to be tiered.
    pub(super) fn is_due(&self) -> bool {
        self.due.is_some()
    }
}

pub(crate) fn upload_lag(log: &Log) -> UploadLag {
    let (bytes, status) = (log.pending_bytes(), log.uploads());
    let error = status.uploading.error().or(status.releasing.error());
    UploadLag {
        bytes,
        overdue: status
            .due
            .map_or(Duration::ZERO, |(since, _)| since.elapsed()),
        error: error.map(str::to_owned),
    }
}

impl Log {
    pub(super) fn uploads(&self) -> MutexGuard<'_, Status> {
        self.state::<Mutex<Status>>().locked()
    }

    /// Whether a put of this replica may be under way.
    pub(in crate::tier) fn is_uploading(&self) -> bool {
        self.uploads().uploading.is_running()
    }

    /// Whether an upload has ended without the outcome of its puts, since the last call.
    pub(in crate::tier) fn take_abandoned_puts(&self) -> bool {
        std::mem::take(&mut self.uploads().has_abandoned_puts)
    }

    /// The bytes that this node has appended as the leader since the last call.
    pub(super) fn take_growth(&self) -> u64 {
        let end = self.may_lead().then(|| self.raft_group.view().end_bytes);
        let before = std::mem::replace(&mut self.uploads().end_bytes, end);
        end.zip(before)
            .map_or(0, |(end, before)| end.saturating_sub(before))
    }

    pub(super) fn pending_bytes(&self) -> u64 {
        let view = self.raft_group.view();
        if view.upload_from() >= view.end {
            return 0;
        }
        // A trim may have passed the uploaded end.
        let appended = view.end_bytes.saturating_sub(view.tier.uploaded_end_bytes);
        appended.min(self.raft_group.stored_bytes())
    }
}

/// Reports the usage of the partitions that this node leads, while the result lives.
pub(super) fn observe(
    metrics: &Metrics,
    directory: watch::Receiver<Arc<Directory>>,
) -> Arc<watch::Receiver<Arc<Directory>>> {
    let directory = Arc::new(directory);
    let weak = Arc::downgrade(&directory);
    metrics.tier().observe_usage(move || {
        let now = Arc::clone(&weak.upgrade()?.borrow());
        usage(&now)
    });
    directory
}

fn usage(directory: &Directory) -> Option<TierUsage> {
    let mut usage: Option<TierUsage> = None;
    for (log, config) in tiered_logs(directory) {
        if !log.may_lead() {
            continue;
        }
        let sum = usage.get_or_insert_default();
        sum.stored_bytes += log.raft_group.view().tier.bytes;
        sum.local_bytes += log.raft_group.stored_bytes();
        if config.tiered {
            let lag = upload_lag(&log);
            sum.pending_bytes += lag.bytes;
            sum.upload_lag = sum.upload_lag.max(lag.overdue);
        }
    }
    usage
}
