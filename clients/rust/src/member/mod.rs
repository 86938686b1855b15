//! A member of a consumer group, which gives records to a handler.
//!
//! `session` does the bookkeeping, without I/O and without a clock. `link` owns the stream and opens a new one when it
//! breaks. This file joins the two and runs the handlers.

mod job;
mod link;
mod session;

use std::panic::AssertUnwindSafe;
use std::pin::pin;

use futures::FutureExt as _;
use kelda_proto::v1::SubscribeHello;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

use crate::client::Client;
use crate::error::Error;
use crate::trace::Processing;
pub use job::{Job, JobRecord, Notice, Verdict};
use link::Link;
use session::{Session, Ticket};

/// How much a member does at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberOptions {
    /// Most handlers that run at a time. In LOG mode each partition has one at most, in QUEUE_BY_KEY each key.
    pub concurrency: usize,
    /// Most records of a job. The member does not wait for a job to fill.
    pub job_records_max: usize,
    /// Records to fetch beyond those that the handlers have room for. More saves round trips, but in a queue it keeps
    /// records from idle members. None: 0 in a queue; in LOG mode 1,000 for each handler, up to 32,000.
    pub prefetch_records: Option<usize>,
    /// The member asks for no records while those that wait or run have this size.
    pub buffer_bytes: usize,
    /// Shut down after the handlers have had so many records.
    pub records_max: Option<u64>,
}

/// A member of a consumer group, in any mode. Made by [`Client::member`].
///
/// It sends heartbeats, extends the leases of the records that it holds, and gives up revoked partitions after their
/// running job. When its stream breaks or falls silent, it resumes on the next server, as many times in a row and for as
/// long as [`crate::Options`] allow. Delivery is at least once; a resumed session repeats no record.
pub struct Member {
    link: Link,
    session: Session,
    running: JoinSet<(Ticket, Verdict)>,
    on_notice: Box<dyn FnMut(Notice) + Send>,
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
    pub fn member(&self, hello: SubscribeHello, options: MemberOptions) -> Member {
        let session = Session::new(hello, options);
        Member {
            link: Link::new(self.clone(), session.hello()),
            session,
            running: JoinSet::new(),
            on_notice: Box::new(drop),
        }
    }
}

impl Member {
    /// Calls `listener` with each notice. It must not block.
    #[must_use]
    pub fn on_notice(mut self, listener: impl FnMut(Notice) + Send + 'static) -> Self {
        self.on_notice = Box::new(listener);
        self
    }

    /// Gives jobs to `handler` until `shutdown` is ready. Then it waits for the running handlers and for the broker to
    /// confirm their verdicts, returns the other records, and leaves the consumer group. It repeats a commit that the broker
    /// cannot check up to three times, a heartbeat apart.
    ///
    /// Each future of the handler is a task, and must not block its thread; a panic in it counts as a nack. Its leases are
    /// extended for as long as it runs, so give it a timeout if it can hang. Only dropping this future cancels handlers.
    ///
    /// # Errors
    /// A final error of the broker, such as `GroupMismatch` or `MemberFenced`; the last error if no server could be
    /// reached in time; [`Error::Unprocessed`].
    pub async fn run<F>(
        mut self,
        mut handler: impl FnMut(Job) -> F,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        let mut shutdown = pin!(shutdown.fuse());
        loop {
            self.advance(&mut handler);
            if self.session.is_finished() {
                self.link.leave().await;
                return self.session.result();
            }
            let heard = tokio::select! {
                biased;
                // It is pinned outside of the loop.
                () = &mut shutdown => {
                    self.session.stop();
                    continue;
                }
                // A result is either taken or still in the set.
                Some(ended) = self.running.join_next() => {
                    self.finish(ended);
                    continue;
                }
                // The link keeps an opening stream and a partial message.
                heard = self.link.next(self.session.wake_at()) => heard,
            };
            let taken = match heard {
                Ok(Some(event)) => self.session.take(event, Instant::now()),
                Ok(None) => Ok(()),
                Err(error) => self.reconnect(error),
            };
            if let Err(error) = taken {
                drop(self.link);
                while self.running.join_next().await.is_some() {}
                return Err(error);
            }
        }
    }

    /// Does all that needs no waiting.
    fn advance<F>(&mut self, handler: &mut impl FnMut(Job) -> F)
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        while let Some(ended) = self.running.try_join_next() {
            self.finish(ended);
        }
        let now = Instant::now();
        self.session.tick(now);
        // Without a live stream, another member may own the records by now.
        while self.link.is_alive(now)
            && let Some((job, ticket)) = self.session.start()
        {
            let span = Processing::start(self.session.group(), &job);
            let work = span.within(|| handler(job));
            let work = AssertUnwindSafe(work).catch_unwind();
            let work = work.map(|it| it.unwrap_or_else(|_| Verdict::nack("the handler panicked")));
            let work = span.around(work);
            self.running.spawn(async move { (ticket, work.await) });
        }
        self.link.send(now, || self.session.message());
        self.session.notices().for_each(&mut self.on_notice);
    }

    fn finish(&mut self, ended: Result<(Ticket, Verdict), JoinError>) {
        // A task fails only when its runtime shuts down.
        if let Ok((ticket, verdict)) = ended {
            self.session.finish(&ticket, verdict);
        }
    }

    fn reconnect(&mut self, error: Error) -> Result<(), Error> {
        let was_open = self.link.is_open();
        self.link.reopen(self.session.hello(), error.clone())?;
        if was_open {
            (self.on_notice)(Notice::Disconnected(error));
        }
        Ok(())
    }
}
