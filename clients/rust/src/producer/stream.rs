//! One produce stream: hello, welcome, appends and acks.

use kelda_proto::v1::{Acks, Limits, ProduceStreamRequest, ProduceStreamResponse};
use kelda_proto::v1::{ProduceAck, ProduceUpdate, produce_stream_response::Message as Response};
use kelda_proto::v1::{ProduceAppend, ProduceHello, produce_stream_request::Message as Request};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::ProducerOptions;
use super::limits::now_ms;
use crate::client::{Client, produce_service};
use crate::connection::Pool;
use crate::credentials::CredentialsVersion;
use crate::error::Error;
use crate::random;
use crate::retry::Backoff;
use crate::transport::Channel;
use crate::wait::Wait;

/// Under which name the broker remembers a producer. An empty id: not at all.
#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) id: String,
    pub(super) epoch: i32,
    /// Whether another producer may have had this id and epoch.
    pub(super) may_be_known: bool,
    /// The topic that it writes to. None: whichever has the name.
    pub(super) topic_id: Option<u64>,
}

impl Session {
    pub(super) fn new(options: &ProducerOptions) -> Session {
        let random_id = || format!("{:016x}{:016x}", random::number(), random::number());
        let (id, epoch, may_be_known) = match &options.session {
            _ if options.acks == Acks::None => (String::new(), 0, false),
            Some(id) => (id.clone(), epoch_now(), true),
            None => (random_id(), 0, false),
        };
        Session {
            id,
            epoch,
            may_be_known,
            topic_id: options.topic_id,
        }
    }
}

/// Seconds since the start of 2026: higher for each later producer of a session, with no memory of the last one.
fn epoch_now() -> i32 {
    const START_OF_2026: i64 = 1_767_225_600;
    i32::try_from((now_ms() / 1000 - START_OF_2026).max(0)).unwrap_or(i32::MAX)
}

/// What a `ProduceWelcome` says.
pub(super) struct Welcome {
    /// Appends that may be without an ack.
    pub(super) window: usize,
    pub(super) limits: Limits,
    pub(super) partition_count: u32,
    pub(super) topic_id: u64,
    pub(super) schema_version: i32,
    /// The session has appended in this epoch before.
    known: bool,
}

/// A message after the welcome.
pub(super) enum Answer {
    Ack(ProduceAck),
    /// A quota delays the next ack.
    Throttled,
    Update(ProduceUpdate),
}

/// An open stream.
pub(super) struct Stream {
    appends: mpsc::Sender<ProduceStreamRequest>,
    answers: Streaming<ProduceStreamResponse>,
    pub(super) window: usize,
    pub(super) session: Session,
    pub(super) topic_id: u64,
    /// The connections it is on.
    pub(super) pool: Arc<Pool>,
    /// The credentials that it was opened with.
    pub(super) credentials: CredentialsVersion,
    pub(super) channel: Arc<Channel>,
}

impl Stream {
    /// Opens a stream on `pool` that will carry at most `in_flight` appends without an ack.
    pub(super) async fn open(
        client: &Client,
        pool: Arc<Pool>,
        topic: &str,
        options: &ProducerOptions,
        session: Session,
    ) -> Result<(Stream, Welcome), Error> {
        let (in_flight, channel) = (options.window(), pool.stream_channel());
        // Room for all that may be without an ack, so handing over never waits.
        let (appends, requests) = mpsc::channel(in_flight + 1);
        let hello = ProduceHello {
            topic: topic.to_owned(),
            acks: options.acks.into(),
            session_id: session.id.clone(),
            session_epoch: session.epoch,
            without_sequences: !session.may_be_known,
            topic_id: session.topic_id,
            with_updates: true,
            // Only then does the accumulator limit the batches of each partition.
            wide_window: in_flight > options.batches_max(),
        };
        hand_over(&appends, Request::Hello(hello))?;
        let (after, credentials) = (options.ack_timeout, client.credentials_version());
        let opening = async {
            let mut service = produce_service(Channel::clone(&channel));
            let requests = ReceiverStream::new(requests);
            let welcomed = async {
                let mut answers = service.produce_stream(requests).await?.into_inner();
                let first = answers.message().await?.ok_or_else(Error::ended)?;
                Ok::<_, Error>((answers, first))
            };
            tokio::select! {
                welcomed = welcomed => welcomed,
                error = client.outdone(&pool) => Err(error),
                error = channel.silence(after) => Err(error),
            }
        };
        let (answers, first) = opening
            .await
            .map_err(|error| client.renew(error, credentials))?;
        let welcome = welcome(first)?;
        let stream = Stream {
            appends,
            answers,
            window: welcome.window.min(in_flight),
            session,
            topic_id: welcome.topic_id,
            pool,
            credentials,
            channel,
        };
        Ok((stream, welcome))
    }

    /// Puts an append on the stream.
    pub(super) fn append(&self, mut append: ProduceAppend) -> Result<(), Error> {
        if self.session.id.is_empty() {
            // The broker refuses a sequence without a session.
            append.sequence = 0;
        }
        hand_over(&self.appends, Request::Append(append))
    }

    /// The next message. Safe to cancel.
    pub(super) async fn answer(&mut self) -> Result<Answer, Error> {
        loop {
            let answer = self.answers.message().await?.ok_or_else(Error::ended)?;
            return match answer.message {
                Some(Response::Ack(ack)) => Ok(Answer::Ack(ack)),
                Some(Response::Throttled(_)) => Ok(Answer::Throttled),
                Some(Response::Update(update)) => Ok(Answer::Update(update)),
                Some(Response::Welcome(_)) => Err(Error::Protocol {
                    detail: "a produce stream has a second welcome",
                }),
                // A message of a later version.
                None => continue,
            };
        }
    }

    /// Ends the stream; the broker's side ends by itself, nothing is left on it.
    pub(super) async fn finish(mut self, client: &Client) {
        drop(self.appends);
        let end = self.answers.message();
        // How it ends changes nothing: all acks are here.
        let _ = tokio::time::timeout(client.options().connect_timeout, end).await;
    }
}

/// Opens the first stream of a producer, with the retries of a call.
pub(super) async fn open_first(
    client: &Client,
    topic: &str,
    options: &ProducerOptions,
    mut session: Session,
) -> Result<(Stream, Welcome), Error> {
    let limit = client.options().call_timeout;
    let deadline = Instant::now() + limit;
    let mut backoff = Backoff::new(client.options().retry);
    let mut said = None;
    let mut wait = Wait::new(format!("the producer of {topic}"));
    let mut pool = client.pool();
    loop {
        let opened = Stream::open(client, Arc::clone(&pool), topic, options, session.clone()).await;
        let error = match opened {
            // Another producer began in the same second, or this clock was set back: an epoch of our own is needed,
            // because sequences start at 0.
            Ok((_, welcome)) if welcome.known => {
                session.epoch = session.epoch.saturating_add(1);
                Error::Disconnected {
                    detail: "the session's epoch is taken".to_owned(),
                }
            }
            Ok(opened) => {
                wait.end();
                return Ok(opened);
            }
            Err(error) => error,
        };
        let pause = backoff.next_attempt(error.retry_after());
        let pause = pause.filter(|pause| error.retryable() && Instant::now() + *pause < deadline);
        let Some(pause) = pause else {
            return Err(error.after(said, limit));
        };
        wait.note(&error);
        tokio::time::sleep(pause).await;
        if error.blames_server() {
            // If none answers, the attempt on the old connections says so, and counts.
            let replaced = timeout_at(deadline, client.replace(pool.generation)).await;
            pool = replaced.ok().and_then(Result::ok).unwrap_or(pool);
        }
        if !matches!(error, Error::Timeout { .. }) {
            said = Some(error);
        }
    }
}

fn hand_over(requests: &mpsc::Sender<ProduceStreamRequest>, message: Request) -> Result<(), Error> {
    let request = ProduceStreamRequest {
        message: Some(message),
    };
    requests.try_send(request).map_err(|error| match error {
        mpsc::error::TrySendError::Closed(_) => Error::Disconnected {
            detail: "the broker takes no more appends".to_owned(),
        },
        mpsc::error::TrySendError::Full(_) => Error::Protocol {
            detail: "an append was acknowledged before it was sent",
        },
    })
}

fn welcome(first: ProduceStreamResponse) -> Result<Welcome, Error> {
    let Some(Response::Welcome(welcome)) = first.message else {
        return Err(Error::Protocol {
            detail: "a produce stream did not begin with Welcome",
        });
    };
    let positive = |number: i32| u32::try_from(number).ok().filter(|number| *number > 0);
    let (Some(window), Some(partition_count)) =
        (positive(welcome.window), positive(welcome.partition_count))
    else {
        return Err(Error::Protocol {
            detail: "a Welcome without a window or partitions",
        });
    };
    Ok(Welcome {
        window: window as usize,
        limits: welcome.limits.unwrap_or_default(),
        partition_count,
        topic_id: welcome.topic_id,
        schema_version: welcome.schema_version,
        known: !welcome.last_sequences.is_empty(),
    })
}
