//! Reads and writes the rows of a home. Under load one write is under way at a time, and all that comes meanwhile shares the next.

use std::{
    ops::Bound,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use kelda_machine::transaction::{ROWS, RowChange, Unwritten, Write};
use kelda_proto::internal::v1::TableWrite;
use kelda_types::lock::Locked as _;
use tokio::{
    sync::{Notify, oneshot},
    time::{sleep, timeout},
};

use super::Tenure;
use crate::{
    Error, TransactionError,
    tenure::{ASK_AGAIN, Writes},
};

/// Changes that nobody waits for are written after this, unless another write takes them along.
const LAZY: Duration = Duration::from_millis(100);
/// With so many callers in the writes under way, a common next write saves more than the wait for it costs.
const LOADED_CALLERS: usize = 4;

pub(super) const FULL: Error = Error::Overloaded {
    limit: "stored state of transactions",
};

type Done = oneshot::Sender<Result<(), Unwritten>>;
/// What the callers of a write hear after its commit.
type Results = Vec<(Done, Result<(), Unwritten>)>;

/// The changes for the next write. Each belongs to a transaction or a call, so their limits bound it.
#[derive(Default)]
pub(super) struct Queue {
    waiting: Mutex<Vec<(Vec<RowChange>, Option<Done>)>>,
    added: Notify,
}

impl Queue {
    fn push(&self, changes: Vec<RowChange>, done: Option<Done>) {
        self.waiting.locked().push((changes, done));
        self.added.notify_one();
    }

    async fn until_due(&self) {
        while self.waiting.locked().is_empty() {
            self.added.notified().await;
        }
        let _ = timeout(LAZY, self.until_awaited()).await;
    }

    async fn until_awaited(&self) {
        while self.waiting.locked().iter().all(|(_, done)| done.is_none()) {
            self.added.notified().await;
        }
    }
}

impl Tenure {
    /// The committed value of a row.
    pub(crate) fn row(&self, key: &[u8]) -> Option<Bytes> {
        self.table.table().rows(ROWS)?.get(key).cloned()
    }

    /// The committed rows whose keys begin so, in order.
    pub(crate) fn rows(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        let (table, from) = (
            self.table.table(),
            (Bound::Included(prefix), Bound::Unbounded),
        );
        let rows = table
            .rows(ROWS)
            .into_iter()
            .flat_map(|it| it.range::<[u8], _>(from));
        rows.take_while(|(key, _)| key.starts_with(prefix))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Commits all changes or none. Only after [`Error::NotLeader`] is the outcome unknown, and then the tenure has ended.
    pub(crate) async fn write(&self, changes: Vec<RowChange>) -> Result<(), Error> {
        let (done, written) = oneshot::channel();
        self.queue.push(changes, Some(done));
        match self.ended.run_until_cancelled(written).await {
            Some(Ok(Ok(()))) => Ok(()),
            Some(Ok(Err(Unwritten::Changed))) => Err(TransactionError::RowChanged.into()),
            Some(Ok(Err(Unwritten::Full))) => Err(FULL),
            Some(Err(_)) | None => {
                self.ended.cancel();
                Err(ASK_AGAIN)
            }
        }
    }

    /// As [`Tenure::write`], but it waits until other transactions have made room.
    pub(super) async fn write_when_it_fits(&self, changes: Vec<RowChange>) -> Result<(), Error> {
        loop {
            match self.write(changes.clone()).await {
                Err(Error::Overloaded { .. }) => sleep(LAZY).await,
                written => return written,
            }
        }
    }

    /// Deletes a row with a later write. If the tenure ends first, the next one finds the row.
    pub(super) fn delete_later(&self, key: Bytes) {
        self.write_later(vec![RowChange::delete(key)]);
    }

    /// As [`Tenure::delete_later`]. Changes that do not fit are dropped.
    pub(super) fn write_later(&self, changes: Vec<RowChange>) {
        if !changes.is_empty() {
            self.queue.push(changes, None);
        }
    }

    /// The task that writes. The tenure ends with it.
    pub(super) async fn write_rows(self: Arc<Self>) {
        let _ending = self.ended.clone().drop_guard();
        let (mut writes, mut due) = (Writes::<Results>::new(), pin!(self.queue.until_due()));
        loop {
            let callers: usize = writes.iter_mut().map(|it| it.len()).sum();
            let has_room = writes.has_room() && callers < LOADED_CALLERS;
            // What each waits for is kept outside.
            tokio::select! {
                biased;
                Some(committed) = writes.next(&self.ended) => {
                    let Ok(results) = committed else { return };
                    for (done, result) in results {
                        let _ = done.send(result);
                    }
                }
                () = &mut due, if has_room => {
                    due.set(self.queue.until_due());
                    let (write, results) = self.next_write(&writes);
                    if writes.begin(&self, write, results).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn next_write(&self, earlier: &Writes<Results>) -> (TableWrite, Results) {
        let waiting = std::mem::take(&mut *self.queue.waiting.locked());
        let table = self.table.table();
        let (mut write, mut results) = (Write::behind(&table, earlier.rows()), Vec::new());
        for (changes, done) in waiting {
            results.extend(done.zip(Some(write.add(changes))));
        }
        (write.finish(), results)
    }
}
