//! The stream of a member: opening, heartbeats, silence, and the move to another server.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kelda_proto::v1::subscribe_request::Message;
use kelda_proto::v1::subscribe_response::Event;
use kelda_proto::v1::{
    MemberHeartbeat, SubscribeHello, SubscribeRequest, SubscribeResponse, SubscribeWelcome,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::session::duration;
use crate::client::{Client, FOREVER, consume_service};
use crate::credentials::CredentialsVersion;
use crate::error::Error;
use crate::retry::{Patience, pause_for};
use crate::transport::Channel;

/// Most messages that wait for the transport.
const OUTGOING_MAX: usize = 64;
/// Pause before the next look whether the transport has taken some of them.
const FULL_PAUSE: Duration = Duration::from_millis(10);
/// How long a member without a stream tries to resume, only to leave.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(3);
/// Pause between those attempts.
const LEAVE_PAUSE: Duration = Duration::from_millis(200);

/// One stream after another.
pub(super) struct Link {
    pub(super) client: Client,
    state: State,
    /// Connections of the last stream, or attempt to open one.
    generation: u64,
    /// The credentials as they were before that.
    credentials: CredentialsVersion,
    patience: Patience,
    /// How long it may be without a stream after its first one.
    pub(super) reconnect_timeout: Duration,
    /// Whether it then also waits for a removed grant, and for new credentials.
    pub(super) outlasts_refusals: bool,
    has_joined: bool,
    /// Keeps the last stream open until the session has moved: closing it would make the member leave.
    abandoned: Option<mpsc::Sender<SubscribeRequest>>,
}

enum State {
    Opening(BoxFuture<'static, (u64, Result<Opened, Error>)>),
    Open(Box<Stream>),
}

type Opened = (Box<Stream>, SubscribeWelcome);

struct Stream {
    outgoing: mpsc::Sender<SubscribeRequest>,
    incoming: Streaming<SubscribeResponse>,
    heartbeat_interval: Duration,
    silence_max: Duration,
    send_at: Instant,
    /// From then on, no job starts, and only a slow link keeps the stream.
    silent_at: Instant,
    extension: Option<BoxFuture<'static, Error>>,
    /// Until when this process has run without a pause since the last message.
    awake_at: Instant,
    /// How long its node has asked to be left alone.
    drain: Duration,
    channel: Arc<Channel>,
}

impl Link {
    pub(super) fn new(client: Client, hello: SubscribeHello) -> Self {
        let subject = format!("the member of consumer group {}", hello.group);
        let patience = Patience::new(client.options(), subject);
        let left = patience.time_left();
        Link {
            credentials: client.credentials_version(),
            outlasts_refusals: !client.options().has_time_limit(),
            state: opening(client.clone(), hello, None, Duration::ZERO, left),
            client,
            generation: 0,
            patience,
            reconnect_timeout: FOREVER,
            has_joined: false,
            abandoned: None,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self.state, State::Open(_))
    }

    pub(super) fn is_alive(&self, now: Instant) -> bool {
        matches!(&self.state, State::Open(stream) if now < stream.silent_at)
    }

    /// Sends as many messages as there is room for, or a heartbeat if one is due.
    pub(super) fn send(&mut self, now: Instant, mut next: impl FnMut() -> Option<Message>) {
        let State::Open(stream) = &mut self.state else {
            return;
        };
        if !stream.was_frozen(now) {
            stream.awake_at = now;
        }
        while let Ok(room) = stream.outgoing.try_reserve() {
            let heartbeat = Message::Heartbeat(MemberHeartbeat {});
            let message = next().or((stream.send_at <= now).then_some(heartbeat));
            if message.is_none() {
                return;
            }
            room.send(SubscribeRequest { message });
            // Early, because timers fire late.
            stream.send_at = now + stream.heartbeat_interval * 3 / 4;
        }
        stream.send_at = now + FULL_PAUSE;
    }

    /// The next event; nothing if it is time to send, which `wake_at` may ask for. Safe to cancel. After an error, the
    /// caller MUST call [`Link::reopen`] or stop.
    pub(super) async fn next(&mut self, wake_at: Option<Instant>) -> Result<Option<Event>, Error> {
        match &mut self.state {
            State::Opening(opening) => {
                let wake_at = wake_at.unwrap_or_else(|| Instant::now() + FOREVER);
                let Ok((generation, opened)) = timeout_at(wake_at, opening).await else {
                    return Ok(None);
                };
                self.generation = generation;
                let (stream, welcome) = opened?;
                self.state = State::Open(stream);
                self.abandoned = None;
                self.patience.opened();
                self.patience.allow(self.reconnect_timeout);
                self.has_joined = true;
                Ok(Some(Event::Welcome(welcome)))
            }
            State::Open(stream) => {
                let event = stream.next(wake_at).await?;
                match &event {
                    Some(Event::Drain(drain)) => stream.drain = duration(drain.retry_after_ms),
                    None | Some(Event::Assign(_)) => {}
                    Some(_) => self.patience.progressed(),
                }
                Ok(event)
            }
        }
    }

    /// Begins to open the next stream, or gives up with `error`.
    pub(super) fn reopen(&mut self, hello: SubscribeHello, error: Error) -> Result<(), Error> {
        let error = self.client.renew(error, self.credentials);
        self.credentials = self.client.credentials_version();
        let failed = error.blames_server().then_some(self.generation);
        let asked = match &self.state {
            // The session runs out meanwhile, and the next server has not asked for a pause.
            State::Open(_) if failed.is_some() && self.client.options().servers.len() > 1 => None,
            State::Open(stream) => error.retry_after().max(Some(stream.drain)),
            State::Opening(_) => error.retry_after(),
        };
        let pause = if self.outlasts(&error) {
            self.patience.outlast(error)?
        } else {
            self.patience.pause(error, asked)?
        };
        self.open_after(pause, hello, failed);
        Ok(())
    }

    /// Whether the error is a refusal that the member treats as an outage.
    pub(super) fn outlasts(&self, error: &Error) -> bool {
        self.has_joined && self.outlasts_refusals && self.client.options().may_outlast(error)
    }

    /// Begins to open the next stream at once, though no server has failed.
    pub(super) fn restart(&mut self, hello: SubscribeHello) {
        self.open_after(Duration::ZERO, hello, None);
    }

    /// The member has stopped, and waits for a broker no longer than a call does.
    pub(super) fn wind_down(&mut self) {
        let limit = self.client.options().call_timeout;
        if self.reconnect_timeout > limit {
            self.reconnect_timeout = limit;
            self.patience.allow(limit);
        }
    }

    fn open_after(&mut self, pause: Duration, hello: SubscribeHello, failed: Option<u64>) {
        if let State::Open(stream) = &self.state {
            self.abandoned = Some(stream.outgoing.clone());
        }
        let left = self.patience.time_left();
        self.state = opening(self.client.clone(), hello, failed, pause, left);
    }

    /// Leaves the consumer group, on a new stream if need be. If that fails, the session timeout removes the member.
    pub(super) async fn leave(self, hello: SubscribeHello) {
        let is_gone = match self.state {
            State::Open(stream) => stream.close().await,
            State::Opening(opening) => {
                // It may be in a long pause, or hold the lock that new connections need.
                drop(opening);
                !self.has_joined
            }
        };
        if is_gone {
            return;
        }
        let attempts = async {
            let mut failed = self.generation;
            loop {
                let open = |channel| Stream::open(channel, hello.clone());
                match self.client.open(Some(failed), LEAVE_TIME_MAX, open).await {
                    (generation, Err(error)) if error.retryable() => failed = generation,
                    (_, opened) => return opened,
                }
                sleep(LEAVE_PAUSE).await;
            }
        };
        if let Ok(Ok((stream, _))) = timeout(LEAVE_TIME_MAX, attempts).await {
            stream.close().await;
        }
    }
}

impl Stream {
    /// Closes this side, and waits for the broker to close its own. False if another stream may do better.
    async fn close(mut self) -> bool {
        drop(self.outgoing);
        let end = Instant::now() + self.silence_max;
        loop {
            match timeout_at(end, self.incoming.message()).await {
                Ok(Ok(Some(_))) => {}
                Ok(Ok(None)) => return true,
                Ok(Err(status)) => return !Error::from(status).retryable(),
                Err(_) => return false,
            }
        }
    }

    async fn open(channel: Arc<Channel>, hello: SubscribeHello) -> Result<Opened, Error> {
        let (outgoing, requests) = mpsc::channel(OUTGOING_MAX);
        // An operator may change the filter later, so only the first welcome must have it.
        let needs_filter = !hello.filter.is_empty() && hello.resume_token.is_empty();
        let message = Some(Message::Hello(hello));
        outgoing
            .try_send(SubscribeRequest { message })
            .expect("a new channel has room");
        let mut service = consume_service(Channel::clone(&channel));
        let response = service.subscribe(ReceiverStream::new(requests)).await?;
        let mut incoming = response.into_inner();
        let first = incoming.message().await?.ok_or_else(Error::ended)?;
        let Some(Event::Welcome(welcome)) = first.event else {
            return Err(Error::Protocol {
                detail: "a stream did not begin with Welcome",
            });
        };
        if welcome.heartbeat_interval_ms <= 0 || welcome.silence_ms_max <= 0 {
            return Err(Error::Protocol {
                detail: "a heartbeat interval is not positive",
            });
        }
        let is_overridden = welcome.overrides.iter().any(|it| it.setting == "filter");
        if needs_filter && welcome.filter.is_empty() && !is_overridden {
            return Err(Error::Unsupported { feature: "filter" });
        }
        let silence_max = duration(welcome.silence_ms_max.into());
        let now = Instant::now();
        let stream = Stream {
            outgoing,
            incoming,
            heartbeat_interval: duration(welcome.heartbeat_interval_ms.into()),
            silence_max,
            send_at: now,
            silent_at: now + silence_max,
            extension: None,
            awake_at: now,
            drain: Duration::ZERO,
            channel,
        };
        Ok((Box::new(stream), welcome))
    }

    async fn next(&mut self, wake_at: Option<Instant>) -> Result<Option<Event>, Error> {
        let after = self.silence_max;
        let due = wake_at.map_or(self.send_at, |at| at.min(self.send_at));
        let pause = async {
            sleep_until(due.min(self.silent_at)).await;
            if due < self.silent_at {
                return None;
            }
            let extension = || self.channel.extension(after);
            let extension = self.extension.get_or_insert_with(extension);
            timeout_at(due, extension).await.ok()
        };
        let message = tokio::select! {
            biased;
            message = self.incoming.message() => message?,
            silence = pause => return silence.map_or(Ok(None), Err),
        };
        let now = Instant::now();
        // The broker has missed our heartbeats, so the message is stale.
        if now >= self.silent_at && self.was_frozen(now) {
            return Err(Error::Timeout { after });
        }
        (self.silent_at, self.extension, self.awake_at) = (now + after, None, now);
        Ok(message.ok_or_else(Error::ended)?.event)
    }

    /// A member that runs wakes for each of its heartbeats.
    fn was_frozen(&self, now: Instant) -> bool {
        now > self.awake_at + 2 * self.heartbeat_interval
    }
}

/// Opens a stream after `pause`, on other connections than those that have `failed`.
fn opening(
    client: Client,
    hello: SubscribeHello,
    failed: Option<u64>,
    pause: Duration,
    time_left: Duration,
) -> State {
    State::Opening(Box::pin(async move {
        pause_for(pause).await;
        // A stream that is cancelled has had no credit, and so no records.
        let open = |channel| Stream::open(channel, hello);
        let time = time_left.saturating_sub(pause);
        client.open(failed, time, open).await
    }))
}
