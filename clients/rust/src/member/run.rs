//! The loop of a member, which joins its session, its link and its handlers.

use std::panic::AssertUnwindSafe;
use std::pin::pin;

use futures::{FutureExt as _, StreamExt as _};
use kelda_proto::v1::ErrorReason;
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::Instant;

use super::session::Ticket;
use super::{Handled, Job, JobContext, Member, Notice, Verdict, missing};
use crate::error::Error;
use crate::trace::Processing;

impl Member {
    /// Runs from the join to the leave. `closing` changes when the client is closed.
    pub(super) async fn live<F>(
        mut self,
        handler: impl FnMut(Job, JobContext) -> F,
        shutdown: impl Future<Output = ()>,
        closing: &mut watch::Receiver<bool>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Handled> + Send + 'static,
    {
        let shutdown = async {
            tokio::select! {
                // Neither is needed after the other.
                () = shutdown => {}
                _ = closing.changed() => {}
            }
        };
        let served = Box::pin(self.serve(handler, shutdown)).await;
        // After a final error, nothing waits for its result.
        drop(self.transaction);
        self.session.lose_all();
        let result = served.clone().and(self.session.result());
        // Before the wait for handlers, which may hang.
        self.listeners.tell(&mut self.session);
        if let Err(error) = &result {
            (self.listeners.notice)(Notice::Ended(error.clone()));
        }
        match served {
            Ok(()) => Box::pin(self.link.leave(self.session.hello())).await,
            Err(_) => drop(self.link),
        }
        while self.running.join_next().await.is_some() {}
        result
    }

    /// Works until the member may leave.
    async fn serve<F>(
        &mut self,
        mut handler: impl FnMut(Job, JobContext) -> F,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Handled> + Send + 'static,
    {
        let mut shutdown = pin!(shutdown.fuse());
        let mut missing = missing::notices(&self.link.client, &self.session.hello());
        loop {
            self.advance(&mut handler);
            if self.session.is_idle() {
                // Leaving releases all records, so releases alone are not worth the wait for a broker.
                let is_waiting_in_vain = !self.link.is_open() && !self.session.owes_results();
                if self.session.is_finished() || is_waiting_in_vain {
                    return Ok(());
                }
                self.link.wind_down();
            }
            let is_open = self.link.is_open();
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
                // The call stays in its field.
                result = &mut self.transaction => {
                    let outlasts = result.as_ref().is_err_and(|it| self.link.outlasts(it));
                    self.session.transacted(result, outlasts);
                    continue;
                }
                // The link keeps an opening stream and a partial message.
                heard = self.link.next(self.session.wake_at()) => heard,
                // The stream keeps its timer and its calls.
                Some(notice) = missing.next(), if is_open => {
                    (self.listeners.notice)(notice);
                    continue;
                }
            };
            match heard {
                Ok(Some(event)) => self.session.take(event, Instant::now())?,
                Ok(None) => {}
                Err(error) => self.reconnect(error)?,
            }
        }
    }

    /// Does all that needs no waiting.
    fn advance<F>(&mut self, handler: &mut impl FnMut(Job, JobContext) -> F)
    where
        F: Future<Output = Handled> + Send + 'static,
    {
        while let Some(ended) = self.running.try_join_next() {
            self.finish(ended);
        }
        if self.session.needs_new_stream() && self.link.is_open() {
            self.link.restart(self.session.hello());
        }
        let now = Instant::now();
        self.session.tick(now);
        // Before the first job of a partition, and before the broker learns that one is given up.
        self.listeners.tell(&mut self.session);
        // Without a live stream, another member may own the records by now.
        while self.link.is_alive(now)
            && let Some((job, ticket)) = self.session.start(now)
        {
            let span = Processing::start(self.session.group(), &job);
            let call = AssertUnwindSafe(|| span.within(|| handler(job, ticket.context.clone())));
            let work = std::panic::catch_unwind(call);
            let work = async { AssertUnwindSafe(work?).catch_unwind().await };
            let panicked = |_| Handled::Verdict(Verdict::nack("the handler panicked"));
            let work = work.map(move |it| it.unwrap_or_else(panicked));
            let work = span.around(work);
            self.running.spawn(async move { (ticket, work.await) });
        }
        self.start_transaction();
        self.link.send(now, || self.session.message());
    }

    fn finish(&mut self, ended: Result<(Ticket, Handled), JoinError>) {
        let now = Instant::now();
        match ended {
            Ok((ticket, Handled::Verdict(verdict))) => self.session.finish(&ticket, verdict, now),
            Ok((ticket, Handled::Outputs(outputs, trace_headers))) => {
                self.session
                    .finish_with(ticket, outputs, trace_headers, now);
            }
            // A task fails only when its runtime shuts down.
            Err(_) => {}
        }
    }

    fn reconnect(&mut self, error: Error) -> Result<(), Error> {
        let was_open = self.link.is_open();
        // An older broker refuses a member's topics after an operator has changed those of the consumer group.
        if error.reason() == Some(ErrorReason::GroupMismatch)
            && !was_open
            && self.session.forget_topics()
        {
            self.link.restart(self.session.hello());
            return Ok(());
        }
        self.link.reopen(self.session.hello(), error.clone())?;
        if was_open {
            self.session.disconnect();
        }
        // A refusal needs somebody to act, also if it comes at the end of an outage.
        if was_open || error.is_refusal() {
            (self.listeners.notice)(Notice::Disconnected(error));
        }
        Ok(())
    }
}
