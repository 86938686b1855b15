//! What the calls of one connection share, so that none needs a hash, a timer or a lock of the whole node: their last caller, and
//! one task that reviews those that are open. The task sleeps until something changes or credentials expire.

use std::{
    fmt,
    hint::black_box,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kelda_telemetry::clock;
use kelda_types::lock::Locked as _;
use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{authenticator::View, call::Call, caller::Caller};

/// See the module.
#[derive(Default)]
pub(crate) struct Connection {
    last: Mutex<Option<LastCaller>>,
    open: Arc<Mutex<OpenCalls>>,
}

struct LastCaller {
    header: Option<Box<[u8]>>,
    caller: Arc<Caller>,
}

#[derive(Default)]
struct OpenCalls {
    calls: Vec<Weak<Call>>,
    reviewer: Option<AbortOnDropHandle<()>>,
    /// When the reviewer wakes up at the latest.
    due_ms: i64,
}

impl Connection {
    /// The last caller, if it sent this header and nothing has changed since. The certificate is the same for all calls.
    pub(super) fn caller(&self, header: Option<&[u8]>) -> Option<Arc<Caller>> {
        let last = self.last.locked();
        let last = last.as_ref().filter(|it| it.caller.is_up_to_date())?;
        let is_same = match (last.header.as_deref(), header) {
            (Some(last), Some(header)) => is_same_secret(last, header),
            (last, header) => last.is_none() && header.is_none(),
        };
        is_same.then(|| Arc::clone(&last.caller))
    }

    pub(super) fn remember(&self, header: Option<&[u8]>, caller: &Arc<Caller>) {
        *self.last.locked() = Some(LastCaller {
            header: header.map(Box::from),
            caller: Arc::clone(caller),
        });
    }

    /// Reviews a call from now on, until it is dropped.
    pub(super) fn watch(&self, call: &Arc<Call>) {
        let mut open = self.open.locked();
        if open.calls.len() == open.calls.capacity() {
            open.calls.retain(|it| it.strong_count() > 0);
            let count = open.calls.len();
            open.calls.reserve(count);
        }
        open.calls.push(Arc::downgrade(call));
        let due_ms = call.caller.expire_time_ms.unwrap_or(i64::MAX);
        if open.reviewer.is_none() || due_ms < open.due_ms {
            let changes = call.caller.authenticator.view.subscribe();
            let reviewer = tokio::spawn(keep_reviewing(Arc::downgrade(&self.open), changes));
            open.reviewer = Some(AbortOnDropHandle::new(reviewer));
            open.due_ms = due_ms;
        }
    }
}

async fn keep_reviewing(open: Weak<Mutex<OpenCalls>>, mut changes: watch::Receiver<Arc<View>>) {
    loop {
        let Some(wait) = open.upgrade().map(|it| review(&it)) else {
            return;
        };
        if let Ok(Err(_)) = timeout(wait, changes.changed()).await {
            return;
        }
    }
}

/// Returns the time until the next credentials expire.
fn review(open: &Mutex<OpenCalls>) -> Duration {
    let now_ms = clock::now_ms();
    let mut open = open.locked();
    let calls: Vec<_> = open.calls.iter().filter_map(Weak::upgrade).collect();
    let expiries = calls.iter().filter_map(|it| it.caller.expire_time_ms);
    // The old time stays, or each short call would start a reviewer.
    let due_ms = expiries
        .chain([open.due_ms])
        .filter(|it| *it > now_ms)
        .min()
        .unwrap_or(i64::MAX);
    open.due_ms = due_ms;
    drop(open);
    calls.iter().for_each(|call| call.review(now_ms));
    Duration::from_millis(due_ms.abs_diff(now_ms))
}

/// Takes the same time wherever they differ: behind a proxy, strangers share a connection.
pub(super) fn is_same_secret(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && black_box(a.iter().zip(b).fold(0, |sum, (a, b)| sum | (a ^ b))) == 0
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
