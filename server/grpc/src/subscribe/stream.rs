//! The loop of a member's stream, and its end.

use std::{future::ready, pin::pin, time::Duration};

use futures::FutureExt as _;
use kelda_broker::{ConsumerGroupCaller, Error, Submitted};
use kelda_machine::consumer_group::Refusal;
use kelda_proto::{
    internal::v1::{GroupLeave, GroupNews, GroupWatch},
    v1::{
        GroupMode, GroupThrottle, SubscribeConfirm, SubscribeDrain, SubscribeHeartbeat,
        SubscribeRequest, ThrottleReason, subscribe_request::Message, subscribe_response::Event,
    },
};
use kelda_task::when_woken;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{
    Context, Sender, Slot,
    filtering::Filtering,
    hello::Joined,
    inbox::Inbox,
    liveness::{Liveness, Pace, Times},
    log::LogFeed,
    outbox::Outbox,
    queue::QueueFeed,
};
use crate::{
    consume_stream::Share,
    convert::{Checks, milliseconds},
    framing::Requests,
    status::{received, status},
};

/// About the time that a node takes to restart.
const DRAIN_RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a member that has lost its right keeps its partitions and leases, to resume with new credentials.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Messages of a member that are read in one turn of the loop.
const REQUESTS_AT_ONCE: usize = 64;

pub(super) struct Stream {
    context: Context,
    caller: ConsumerGroupCaller,
    requests: Requests,
    inbox: Inbox,
    outbox: Outbox,
    feed: Feed,
    watch: GroupWatch,
    watching: Slot<Result<GroupNews, Error>>,
    /// The newest, until the outbox has room for it.
    news: Option<GroupNews>,
    /// Those of the coordinator.
    throttles: Vec<GroupThrottle>,
    /// As in the last news.
    last_stage: u64,
    liveness: Liveness,
    beat: Instant,
    /// Whether the connection has taken a message since the last beat.
    has_sent: bool,
    heartbeat: Slot<SubscribeHeartbeat>,
}

enum Feed {
    Log(Box<LogFeed>),
    Queue(Box<QueueFeed>),
}

/// Why a stream ends.
enum End {
    /// The member has closed its side.
    Left,
    /// The connection has broken, or the call was cancelled.
    Gone,
    /// The member has lost its credentials or a permission.
    Denied,
    Silent,
    Stalled,
    /// The member's side has failed, as when its process is killed.
    Broken(Status),
    Failed(Status),
}

impl From<Error> for End {
    fn from(error: Error) -> Self {
        Self::Failed(status(&error))
    }
}

impl Feed {
    async fn next(&mut self, outbox: &mut Outbox) -> Result<(), Error> {
        match self {
            Self::Log(log) => log.next(outbox).await,
            Self::Queue(queue) => queue.next(outbox).await?,
        }
        Ok(())
    }
}

impl Stream {
    pub(super) fn new(context: Context, joined: Joined, requests: Requests, share: Share) -> Self {
        let feed = match joined.welcome.mode() {
            GroupMode::Log => Feed::Log(Box::new(LogFeed::new(
                context.clone(),
                joined.caller.clone(),
                joined.format,
                share,
                Filtering::new(&joined.filter, joined.is_filter_hidden),
            ))),
            _ => Feed::Queue(Box::new(QueueFeed::new(joined.last_lease_id))),
        };
        let mut outbox = Outbox::default();
        outbox.add(Event::Welcome(joined.welcome));
        Self {
            beat: joined.caller.next_beat(joined.times.heartbeat),
            context,
            caller: joined.caller,
            requests,
            inbox: Inbox::default(),
            outbox,
            feed,
            watch: GroupWatch::default(),
            watching: Slot::default(),
            news: None,
            throttles: Vec::new(),
            last_stage: 0,
            liveness: Liveness::new(joined.times),
            has_sent: false,
            heartbeat: Slot::default(),
        }
    }

    pub(super) async fn run(mut self, sender: &Sender, stopping: &CancellationToken) {
        // All that is under way is kept in `self`.
        let end = tokio::select! {
            Err(end) = self.serve(sender) => end,
            () = when_woken(sender.closed()) => End::Gone,
            () = when_woken(stopping.cancelled()) => {
                self.outbox.add(Event::Drain(SubscribeDrain { retry_after_ms: milliseconds(DRAIN_RETRY_AFTER) }));
                Error::NotReady.into()
            }
        };
        let mut in_vain = Vec::new();
        if let Feed::Log(log) = &mut self.feed {
            self.inbox.unmatched.extend(log.filtering.report(true));
            // A library also returns the credit of records that it drops after a failure, but then it does not leave.
            if !(matches!(end, End::Left) && self.outbox.credit.is_returned()) {
                in_vain = log.sent_in_vain();
            }
        }
        // Nobody polls them from here on, so they must hold nothing that others wait for.
        drop((self.feed, self.heartbeat, self.watching));
        let (caller, mut outbox) = (self.caller, self.outbox);
        let confirmed = confirm_rest(&caller, self.inbox, &mut outbox).await;
        let end = match (end, confirmed) {
            _ if self.context.authorizer.has_ended() => End::Denied,
            (End::Left, Err(error)) => error.into(),
            (end, _) => end,
        };
        // The other ends are not the member's doing.
        if !in_vain.is_empty() && !matches!(end, End::Denied | End::Failed(_)) {
            Box::pin(caller.report_stalls(in_vain)).await;
        }
        let error = Box::pin(leave(&caller, end, self.liveness.times))
            .await
            .err();
        for message in std::iter::from_fn(|| outbox.pop())
            .map(Ok)
            .chain(error.map(Err))
        {
            // The connection cuts off a client that does not read.
            let _ = sender.send(message).await;
        }
    }

    async fn serve(&mut self, sender: &Sender) -> Result<(), End> {
        let mut timer = pin!(sleep_until(self.beat));
        loop {
            self.start_work()?;
            let (is_reading, has_message) = (self.is_reading(), !self.outbox.is_empty());
            // Each branch keeps what it waits for in `self`.
            tokio::select! {
                permit = sender.reserve(), if has_message => {
                    permit.map_err(|_| End::Gone)?.send(Ok(self.outbox.pop().expect("it had one")));
                    self.has_sent = true;
                }
                request = self.requests.message(), if is_reading => {
                    self.take(request)?;
                    self.take_arrived()?;
                }
                confirms = self.inbox.call.done() => {
                    self.add_confirms(confirms)?;
                    // A commit often brings both, and they then share a write.
                    self.feed.next(&mut self.outbox).now_or_never().transpose()?;
                }
                fed = self.feed.next(&mut self.outbox) => {
                    fed?;
                    let confirms = self.inbox.call.done().now_or_never();
                    confirms.map_or(Ok(()), |it| self.add_confirms(it))?;
                }
                news = self.watching.done() => self.watch.revision = self.news.insert(news?).revision,
                heartbeat = self.heartbeat.done() => self.send_heartbeat(heartbeat),
                () = &mut timer => {
                    self.tick()?;
                    timer.as_mut().reset(self.beat.min(self.liveness.deadline()));
                }
            }
        }
    }

    fn add_confirms(
        &mut self,
        confirms: Result<Vec<SubscribeConfirm>, Error>,
    ) -> Result<(), Error> {
        // Later messages must not take effect without these.
        let confirms = confirms.inspect_err(|_| self.inbox = Inbox::default())?;
        confirm(confirms, &mut self.outbox);
        Ok(())
    }

    fn is_reading(&self) -> bool {
        !self.inbox.is_full() && !self.outbox.is_full()
    }

    fn start_work(&mut self) -> Result<(), Error> {
        if let Feed::Log(log) = &mut self.feed {
            log.check_filter()?;
            if self.inbox.call.is_free() {
                let report = log.filtering.report(!self.inbox.is_empty());
                self.inbox.unmatched.extend(report);
            }
        }
        self.inbox.start(&self.caller);
        if self.watching.is_free() {
            let (caller, watch) = (self.caller.clone(), self.watch);
            self.watching
                .start(async move { caller.watch(watch).await });
        }
        if let Some(news) = self.news.take_if(|_| !self.outbox.is_full()) {
            self.tell(news)?;
        }
        if let Some(credit) = self.outbox.credit.left().filter(|_| self.outbox.is_empty()) {
            match &mut self.feed {
                Feed::Log(log) => log.start(credit),
                // Each further lease would cost its records an attempt.
                Feed::Queue(_) if self.watch.stalled => {}
                Feed::Queue(queue) => queue.start(&self.context, &self.caller, credit),
            }
        }
        Ok(())
    }

    fn tell(&mut self, news: GroupNews) -> Result<(), Error> {
        // The member's transactions do not pass this stream.
        if news.last_stage != 0 && news.last_stage != self.last_stage {
            self.last_stage = news.last_stage;
            self.see_work();
        }
        match &mut self.feed {
            Feed::Log(log) => log.reassign(
                news.assign.unwrap_or_default(),
                news.revoke.unwrap_or_default(),
                &mut self.outbox,
            )?,
            Feed::Queue(queue) => queue.set_progress(news.heartbeat.unwrap_or_default()),
        }
        let told = std::mem::replace(&mut self.throttles, news.throttles);
        for throttle in &self.throttles {
            if told.iter().all(|told| told.reason != throttle.reason) {
                self.outbox.add(Event::Throttled(throttle.clone()));
            }
        }
        Ok(())
    }

    /// A settle and the credit that follows it then share a commit, and many small credits make one lease.
    fn take_arrived(&mut self) -> Result<(), End> {
        for _ in 1..REQUESTS_AT_ONCE {
            let arrived = self
                .is_reading()
                .then(|| self.requests.message().now_or_never());
            let Some(request) = arrived.flatten() else {
                break;
            };
            self.take(request)?;
        }
        Ok(())
    }

    /// Takes what came from the member.
    fn take(&mut self, request: Result<Option<SubscribeRequest>, Status>) -> Result<(), End> {
        let request = request
            .map_err(|error| End::Broken(received(error)))?
            .ok_or(End::Left)?;
        self.liveness.hear();
        let message = request
            .message
            .ok_or_else(|| Error::invalid("message", "must be given"))?;
        let (mut checks, mut unchecked) = (Checks::default(), Vec::new());
        match (&message, &mut self.feed) {
            (Message::Heartbeat(_), _) => return Ok(()),
            (Message::Credit(credit), _) => self.outbox.credit.add(*credit)?,
            (Message::Commit(commit), Feed::Log(log)) => {
                checks.offsets("commit.", &commit.offsets);
                unchecked.extend(
                    (0..commit.offsets.len())
                        .filter(|index| !log.note_commit(&commit.offsets[*index])),
                );
            }
            (Message::RevokeDone(_), Feed::Log(_)) => {}
            (Message::Settle(settle), Feed::Queue(_)) => {
                checks.settlements("settle.", &settle.settlements);
                let newest = settle.settlements.iter().map(|it| it.lease_id).max();
                self.outbox.transit.arrived(newest.unwrap_or(0));
            }
            (Message::Hello(_), _) => checks.fail("hello", "must be the first message only"),
            (Message::Settle(_), _) => {
                checks.fail("settle", "must not be sent in the mode LOG: commit instead");
            }
            (Message::Commit(_), _) => {
                checks.fail("commit", "must not be sent in a queue: settle instead");
            }
            (Message::RevokeDone(_), _) => {
                checks.fail("revoke_done", "must not be sent in a queue");
            }
        }
        checks.done()?;
        match message {
            Message::Credit(credit) if credit == Default::default() => {}
            Message::RevokeDone(_) => {}
            _ => self.see_work(),
        }
        if !matches!(message, Message::Credit(_)) {
            self.inbox.add(Submitted { message, unchecked });
        }
        Ok(())
    }

    fn see_work(&mut self) {
        self.liveness.see_work();
        match &mut self.feed {
            Feed::Log(log) => log.owing_since = None,
            Feed::Queue(queue) => queue.answer_due = None,
        }
        self.set_stalled(false);
    }

    /// The coordinator hears of it with the next watch.
    fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.watch.stalled, is_stalled) != is_stalled {
            self.watching = Slot::default();
        }
    }

    fn tick(&mut self) -> Result<(), End> {
        // Then it is the broker that does not listen.
        if self.inbox.is_full() {
            self.liveness.hear();
        }
        if let Some(moved) = self.context.answer.link().moved() {
            self.liveness.excuse_until(moved);
        }
        if Instant::now() >= self.liveness.deadline() {
            return Err(End::Silent);
        }
        if Instant::now() < self.beat {
            return Ok(());
        }
        let (heartbeat, has_queued) = (self.liveness.times.heartbeat, !self.outbox.is_empty());
        self.beat = self.caller.next_beat(heartbeat);
        let transit = &mut self.outbox.transit;
        if let Some(extensions) = transit.look(&self.context.answer, has_queued, heartbeat) {
            self.inbox.extensions = extensions;
            self.see_work();
        }
        let is_unread = !std::mem::take(&mut self.has_sent) && has_queued;
        let has_credit = self.outbox.credit.left().is_some();
        let is_blocked = match &self.feed {
            Feed::Log(log) => log.has_lag() && !has_credit,
            Feed::Queue(queue) => queue.is_blocked(has_credit),
        };
        match self.liveness.pace(is_unread || is_blocked) {
            Pace::TimedOut => return Err(End::Stalled),
            pace => self.set_stalled(pace == Pace::Stalled),
        }
        if let Feed::Log(log) = &mut self.feed {
            let is_done = self.outbox.credit.is_returned();
            let stuck = log.stuck(self.liveness.times.processing / 2, is_done);
            if std::mem::replace(&mut self.watch.stuck, stuck) != stuck {
                self.watching = Slot::default();
            }
        }
        match &self.feed {
            _ if is_unread || self.outbox.is_full() => {}
            Feed::Log(log) => self.heartbeat.start(log.heartbeat()),
            Feed::Queue(queue) => self.heartbeat.start(ready(queue.heartbeat())),
        }
        Ok(())
    }

    fn send_heartbeat(&mut self, heartbeat: SubscribeHeartbeat) {
        self.outbox.add(Event::Heartbeat(heartbeat));
        let failure = match &mut self.feed {
            Feed::Log(log) => log.failure(),
            Feed::Queue(queue) => queue.failure.take(),
        };
        let quota = Some(self.context.throttled.take_ms())
            .filter(|ms| *ms > 0)
            .map(|_| GroupThrottle {
                reason: ThrottleReason::Quota.into(),
                message: "the stream waits for a quota: read less, or raise the quota".to_owned(),
                ..GroupThrottle::default()
            });
        for throttle in self.throttles.iter().cloned().chain(failure).chain(quota) {
            self.outbox.add(Event::Throttled(throttle));
        }
    }
}

fn confirm(confirms: Vec<SubscribeConfirm>, outbox: &mut Outbox) {
    confirms
        .into_iter()
        .for_each(|it| outbox.add(Event::Confirm(it)));
}

/// What was read takes effect, also if the member cannot hear of it any more: that spares others the work.
async fn confirm_rest(
    caller: &ConsumerGroupCaller,
    mut inbox: Inbox,
    outbox: &mut Outbox,
) -> Result<(), Error> {
    while inbox.start(caller) {
        confirm(inbox.call.done().await?, outbox);
    }
    Ok(())
}

/// Tells the coordinator what it cannot know by itself, and returns the status of the stream.
async fn leave(caller: &ConsumerGroupCaller, end: End, times: Times) -> Result<(), Status> {
    let (silence, stalled, cause) = match end {
        End::Left => {
            return caller
                .leave(GroupLeave::default())
                .await
                .map_err(|error| status(&error));
        }
        End::Gone => return Ok(()),
        End::Broken(status) | End::Failed(status) => return Err(status),
        End::Silent => (times.silence, false, "it sent no heartbeat"),
        End::Denied if times.session <= RENEWAL_TIMEOUT => return Ok(()),
        End::Denied => (times.session - RENEWAL_TIMEOUT, false, "it lost its right"),
        End::Stalled => (
            Duration::ZERO,
            true,
            "it let records wait for its processing timeout",
        ),
    };
    let silent_ms = silence.as_millis() as u32;
    // Otherwise its session runs out.
    let _ = caller.leave(GroupLeave { silent_ms, stalled }).await;
    Err(status(&caller.refused(Refusal::SessionEnded(cause))))
}
