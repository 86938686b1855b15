//! A member of a consumer group, which gives records to a handler.
//!
//! `session` does the bookkeeping, without I/O and without a clock. `link` owns the stream and opens a new one when it
//! breaks. `run` joins the two and runs the handlers.

mod context;
mod job;
mod link;
mod listeners;
mod missing;
mod run;
mod session;
mod spawn;
mod transform;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse};
use kelda_proto::v1::{AssignedPartition, SubscribeHello};
use tokio::task::JoinSet;

use crate::client::{Client, FOREVER};
use crate::close::Parts;
use crate::error::Error;
pub use context::{JobContext, StopReason};
pub use job::{Job, JobRecord, Notice, Verdict};
use link::Link;
use listeners::Listeners;
use session::{Session, Ticket};
pub use spawn::RunningMember;
use transform::Handled;

/// How much a member does at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberOptions {
    /// Most handlers that run at a time. In LOG mode each partition has one at most, in QUEUE_BY_KEY each key.
    pub concurrency: usize,
    /// Most records of a job. The member does not wait for a job to fill.
    pub job_records_max: usize,
    /// Records to fetch beyond those that the handlers have room for. More saves round trips, but in a queue it keeps
    /// records from idle members. None: in a queue, 100 ms of work at the handlers' measured speed, and two round
    /// trips more from a far broker, up to 256; in LOG mode 1,000 for each handler, up to 32,000.
    pub prefetch_records: Option<usize>,
    /// The member asks for no records while those that wait or run have this size.
    pub buffer_bytes: usize,
    /// Shut down after the handlers have had so many records.
    pub records_max: Option<u64>,
}

/// A member of a consumer group, in any mode. Made by [`Client::member`].
///
/// It sends heartbeats, extends the leases of the records that it holds, and gives up revoked partitions after their
/// running job. When its stream breaks or falls silent, it resumes on the next server, however long that takes.
/// Delivery is at least once; a resumed session repeats no record.
pub struct Member {
    link: Link,
    session: Session,
    running: JoinSet<(Ticket, Handled)>,
    /// The call that commits outputs. Without one, it is never ready.
    transaction: Fuse<BoxFuture<'static, Result<(), Error>>>,
    listeners: Listeners,
    parts: Arc<Parts>,
}

impl Default for MemberOptions {
    fn default() -> Self {
        MemberOptions {
            concurrency: 1,
            job_records_max: 1,
            prefetch_records: None,
            buffer_bytes: 16 << 20,
            records_max: None,
        }
    }
}

impl Client {
    /// A member of the consumer group that `hello` names. It joins in [`Member::run`], and chooses the `format` itself.
    /// Values that the consumer group has declared hold instead of those in `config`, and with `follow_declared_filter` instead of
    /// the `filter`: see [`Notice::Overridden`].
    /// Without a `revoke_timeout_ms`, a rebalance waits for a handler up to the processing timeout.
    pub fn member(&self, hello: SubscribeHello, options: MemberOptions) -> Member {
        let session = Session::new(hello, options);
        Member {
            link: Link::new(self.clone(), session.hello()),
            listeners: Listeners::new(session.group()),
            session,
            running: JoinSet::new(),
            transaction: Fuse::terminated(),
            parts: Arc::clone(&self.parts),
        }
    }
}

impl Member {
    /// The default of [`Member::extension_limit`], unless the hello has a `processing_timeout_ms`: then it is that.
    pub const EXTENSION_LIMIT: Duration = Duration::from_secs(60 * 60);

    /// Calls `listener` with each notice, instead of logging it. It must not block.
    #[must_use]
    pub fn on_notice(mut self, listener: impl FnMut(Notice) + Send + 'static) -> Self {
        self.listeners.notice = Box::new(listener);
        self
    }

    /// LOG mode: calls `listener` with the partitions that the member gains, before their first job. It must not block.
    #[must_use]
    pub fn on_assign(
        mut self,
        listener: impl FnMut(&[AssignedPartition]) + Send + 'static,
    ) -> Self {
        self.listeners.assign = Box::new(listener);
        self
    }

    /// LOG mode: calls `listener` with the partitions that the member gives up, after their last job and before they move. For
    /// partitions that are lost, the call comes at once. It must not block.
    #[must_use]
    pub fn on_revoke(
        mut self,
        listener: impl FnMut(&[AssignedPartition]) + Send + 'static,
    ) -> Self {
        self.listeners.revoke = Box::new(listener);
        self
    }

    /// Queues: how long the lease of a running job is extended. Then its stop signal fires, and the lease runs out. None: no limit.
    #[must_use]
    pub fn extension_limit(mut self, limit: Option<Duration>) -> Self {
        self.session.extension_limit = limit.filter(|it| *it < FOREVER);
        self
    }

    /// Ends the member if it reaches no broker for so long after its first join, and at once if it is refused. By default it tries
    /// for ever.
    #[must_use]
    pub fn reconnect_timeout(mut self, timeout: Duration) -> Self {
        self.link.reconnect_timeout = timeout;
        self.outlast_refusals(false)
    }

    /// Whether a member that has joined waits for a removed grant, and for new credentials in their files, as in an outage. By
    /// default it does, unless [`crate::Options::call_timeout`] or the reconnect timeout is set.
    #[must_use]
    pub fn outlast_refusals(mut self, outlasts: bool) -> Self {
        self.link.outlasts_refusals = outlasts;
        self
    }

    /// Gives jobs to `handler` until `shutdown` is ready, or the client is closed.
    ///
    /// Then it waits for the running handlers and for the broker to
    /// confirm their verdicts, returns the other records, and leaves the consumer group. It repeats a commit that the broker
    /// cannot check up to three times, a heartbeat apart.
    ///
    /// Each future of the handler is a task, and must not block its thread; a panic in it counts as a nack. Its leases are
    /// extended up to the extension limit. Only dropping this future cancels handlers.
    ///
    /// # Errors
    /// A final error of the broker, such as `GroupMismatch` or `MemberFenced`; the last error if no server could be
    /// reached in time for the first join or the last verdicts; [`Error::Unprocessed`]; [`Error::ClientClosed`].
    pub async fn run<F>(
        mut self,
        mut handler: impl FnMut(Job) -> F,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        self.session.shows_signal = false;
        self.run_with(move |job, _| handler(job), shutdown).await
    }

    /// As [`Member::run`], for a handler that also takes the epoch, the causes of redeliveries, and the stop signal.
    pub async fn run_with<F>(
        self,
        mut handler: impl FnMut(Job, JobContext) -> F,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        let mut closing = self.parts.add_member()?;
        let handler = move |job, context| handler(job, context).map(Handled::Verdict);
        Box::pin(self.live(handler, shutdown, &mut closing)).await
    }
}
