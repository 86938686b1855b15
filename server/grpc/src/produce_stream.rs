//! A produce stream: hello and welcome, then appends in the order they come, each answered once.
//!
//! It has no task of its own: what tonic polls for responses drives it. So a client that does not read its acks is
//! not read from either.

use std::{pin::Pin, sync::Arc, task::Poll, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, ready},
    stream::{self, BoxStream, FuturesUnordered},
};
use kelda_admission::{Client, auth::Authorizer};
use kelda_broker::{
    Error, OpenStream, PendingProduce, Produced, Producer, Proof, Throttle, Violation, may,
};
use kelda_proto::v1::{
    PartitionSequence, ProduceAck, ProduceAppend, ProduceHello, ProduceStreamRequest,
    ProduceStreamResponse, ProduceThrottled, ProduceUpdate, ProduceWelcome, produce_ack,
    produce_stream_request::Message,
    produce_stream_response::{self as response},
};
use kelda_telemetry::StreamTrace;
use kelda_types::Amount;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;

use super::{
    convert,
    framing::Requests,
    paced::{Next, Paced},
    produce_decoder::Decoder,
    produce_messages,
    status::{item, received, status},
};

/// How long a client may take to say hello.
pub(super) const HELLO_WAIT: Duration = Duration::from_secs(10);

/// Field of `ProduceStreamRequest`, also in the first release.
const APPEND: u32 = 2;

/// The parts of the broker that one client's produces use.
pub(super) struct Context {
    pub(super) producer: Arc<Producer>,
    pub(super) throttle: Throttle,
    pub(super) client: Arc<Client>,
    pub(super) authorizer: Authorizer,
    pub(super) decoder: Decoder,
    /// A stream of release 0.1 has no deadline for its hello, and writes to whichever topic has the name.
    pub(super) is_legacy: bool,
}

/// The responses to a stream of requests.
pub(super) fn responses(
    context: Context,
    stopping: CancellationToken,
    requests: Requests,
) -> BoxStream<'static, Result<ProduceStreamResponse, Status>> {
    let opening = Phase::Opening(Box::new(Opening {
        context,
        requests,
        stopping: Box::pin(stopping.cancelled_owned()),
    }));
    stream::unfold(opening, |phase| async move {
        match phase {
            Phase::Opening(opening) => Some(match opening.welcome().await {
                Ok((welcome, open)) => (Ok(welcome), Phase::Open(Box::new(open))),
                Err(status) => (Err(status), Phase::Ended),
            }),
            Phase::Open(mut open) => match open.next().await {
                Ok(Some(ack)) => Some((Ok(ack), Phase::Open(open))),
                Ok(None) => None,
                Err(status) => Some((Err(status), Phase::Ended)),
            },
            Phase::Ended => None,
        }
    })
    .boxed()
}

enum Phase {
    Opening(Box<Opening>),
    Open(Box<Open>),
    Ended,
}

/// A stream that has not said hello.
struct Opening {
    context: Context,
    requests: Requests,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// A stream that takes appends.
struct Open {
    context: Context,
    requests: Paced,
    /// The authentication layer ends the stream when the permission is lost.
    proof: Proof<may::Produce>,
    /// With the id of the topic that it writes to, except on the legacy port.
    call: OpenStream,
    /// Not narrowed like that of the welcome: a quota ends no stream.
    window: usize,
    trace: StreamTrace,
    /// Why no more appends are read: the client has closed its side, or an error that is told behind the last ack.
    closed: Option<Result<(), Status>>,
    /// The append that is being queued. One at a time, or a later one could overtake it.
    queueing: Option<Queueing>,
    /// Appends that wait for their commit.
    committing: usize,
    /// Their commits and the rare events. Each is polled only when it has been woken.
    events: FuturesUnordered<BoxFuture<'static, Event>>,
    /// A refusal for lack of space, which waits for the acks before it: clients drop the stream when they get it.
    refusal: Option<ProduceAck>,
    /// Other streams of its connection need it to be read. The stream answers that when it can do nothing else.
    crowded_out: Option<Status>,
}

type Queueing = BoxFuture<'static, (u64, Result<PendingProduce, Error>)>;
type Updates = BoxStream<'static, ProduceUpdate>;

enum Event {
    /// With the correlation id of the append.
    Committed(u64, Result<Produced, Error>),
    /// A change of the topic, and the further ones.
    Updated(Option<ProduceUpdate>, Updates),
    Stopping,
    CrowdedOut(Status),
}

impl Opening {
    async fn welcome(mut self) -> Result<(ProduceStreamResponse, Open), Status> {
        // Nothing is lost whichever branch is dropped: the stream ends if it is not the first.
        let first = tokio::select! {
            first = self.requests.encoded() => first.map_err(received)?,
            () = tokio::time::sleep(HELLO_WAIT), if !self.context.is_legacy => {
                let rule = format!("must come within {} seconds", HELLO_WAIT.as_secs());
                return Err(status(&Error::invalid("hello", rule)));
            }
            () = &mut self.stopping => return Err(status(&Error::NotReady)),
        };
        let first = hello(&self.context.decoder, first.unwrap_or_default()).await;
        let Some(hello) = first.map_err(received)? else {
            return Err(status(&Error::invalid(
                "hello",
                "must be the first message",
            )));
        };
        let opened = self.open(hello).await;
        let (welcome, open) = opened.map_err(|error| status(&in_stream(error)))?;
        let message = Some(response::Message::Welcome(welcome));
        Ok((ProduceStreamResponse { message }, open))
    }

    async fn open(self, hello: ProduceHello) -> Result<(ProduceWelcome, Open), Error> {
        let proof = Proof::for_name(&self.context.authorizer, &hello.topic).await?;
        let with_updates = hello.with_updates;
        let is_legacy = self.context.is_legacy;
        let call = produce_messages::open_stream(hello, is_legacy)?;
        let terms = self.context.producer.open_stream(&proof, &call).await?;
        let stopping = self.stopping.map(|()| Event::Stopping).boxed();
        let mut events = FuturesUnordered::from_iter([stopping, crowding(&self.context.client)]);
        events.extend(
            with_updates.then(|| next_update(self.context.producer.updates(&proof, &terms))),
        );
        let welcome = ProduceWelcome {
            window: convert::most(
                self.context
                    .throttle
                    .narrow_window(&call.topic, terms.window),
            ),
            limits: Some(terms.limits),
            partition_count: convert::number(terms.partition_count),
            last_sequences: terms
                .last_sequences
                .into_iter()
                .map(|(partition, last_sequence)| PartitionSequence {
                    partition: partition.0,
                    last_sequence,
                })
                .collect(),
            topic_id: terms.topic_id.0,
            schema_version: terms.schema_version,
        };
        let open = Open {
            proof,
            requests: Paced::new(self.requests, self.context.decoder.clone()),
            context: self.context,
            call: OpenStream {
                topic_id: (!is_legacy).then_some(terms.topic_id),
                ..call
            },
            window: terms.window,
            trace: StreamTrace::current(),
            closed: None,
            queueing: None,
            committing: 0,
            events,
            refusal: None,
            crowded_out: None,
        };
        Ok((welcome, open))
    }
}

/// The hello in a first message. Records are not decoded before the permission is checked.
async fn hello(decoder: &Decoder, first: Bytes) -> Result<Option<ProduceHello>, Status> {
    if decoder.field(&first, APPEND).await?.is_some() {
        return Ok(None);
    }
    let first: ProduceStreamRequest = decoder.decode(first).await?;
    Ok(match first.message {
        Some(Message::Hello(hello)) => Some(hello),
        _ => None,
    })
}

impl Open {
    /// The next response, or the end.
    async fn next(&mut self) -> Result<Option<ProduceStreamResponse>, Status> {
        loop {
            let idle = self.committing == 0 && self.queueing.is_none();
            if idle && let Some(refusal) = self.refusal.take() {
                return Ok(Some(self.respond(refusal)));
            }
            if idle && let Some(end) = self.closed.take() {
                return end.map(|()| None);
            }
            let reading =
                self.closed.is_none() && self.queueing.is_none() && self.refusal.is_none();
            // Whichever branch comes first, the others lose nothing: what they wait for is kept in `self`, and
            // `Paced` keeps the part of a message that has arrived.
            let ack = tokio::select! {
                biased;
                Some(event) = self.events.next() => match self.note(event) {
                    Some(response) => return Ok(Some(response)),
                    None => None,
                },
                (id, queued) = wait_for(&mut self.queueing) => {
                    self.queueing = None;
                    match queued {
                        Ok(pending) => {
                            let committed = pending.wait().map(move |it| Event::Committed(id, it));
                            self.events.push(committed.boxed());
                            self.committing += 1;
                            None
                        }
                        Err(error @ (Error::BacklogFull { .. } | Error::DiskFull { .. })) => {
                            self.refusal = Some(self.ack(id, Err(error)));
                            None
                        }
                        Err(error) => Some(self.ack(id, Err(error))),
                    }
                }
                next = self.requests.next(&self.context.throttle, &self.call.topic), if reading => match next {
                    Ok(Next::Message(request, estimate)) => self.take(request, estimate),
                    Ok(Next::Throttled) => {
                        let message = Some(response::Message::Throttled(ProduceThrottled {}));
                        return Ok(Some(ProduceStreamResponse { message }));
                    }
                    end @ (Ok(Next::End) | Err(_)) => {
                        self.closed = Some(end.map(drop).map_err(received));
                        None
                    }
                },
                () = ready(()), if self.crowded_out.is_some() => {
                    self.give_way();
                    None
                }
            };
            if let Some(ack) = ack {
                return Ok(Some(self.respond(ack)));
            }
        }
    }

    /// Returns what the client is to hear of an event.
    fn note(&mut self, event: Event) -> Option<ProduceStreamResponse> {
        match event {
            Event::Committed(id, produced) => {
                self.committing -= 1;
                return Some(self.respond(self.ack(id, produced)));
            }
            Event::Updated(update, further) => {
                let message = Some(response::Message::Update(update?));
                self.events.push(next_update(further));
                return Some(ProduceStreamResponse { message });
            }
            Event::Stopping if self.closed.is_some() => {}
            Event::Stopping => self.closed = Some(Err(status(&Error::NotReady))),
            Event::CrowdedOut(error) => self.crowded_out = Some(error),
        }
        None
    }

    /// A stream that waits ends, so that its connection is read again. The appends that it has taken still get their acks.
    fn give_way(&mut self) {
        let Some(error) = self.crowded_out.take().filter(|_| self.closed.is_none()) else {
            return;
        };
        if self.queueing.is_some() || self.requests.is_waiting() {
            self.requests.discard();
            self.closed = Some(Err(error));
        } else {
            self.events.push(crowding(&self.context.client));
        }
    }

    fn ack(&self, correlation_id: u64, produced: Result<Produced, Error>) -> ProduceAck {
        let invalid_records = match &produced {
            Err(Error::InvalidRecords(invalid)) => invalid.listed.clone(),
            _ => Vec::new(),
        };
        let result = match produced.map_err(|error| self.proof.visibility().redact(error)) {
            Ok(produced) => produce_ack::Result::Ok(produce_messages::produced(produced)),
            Err(error) => produce_ack::Result::Error(item(&in_stream(error))),
        };
        ProduceAck {
            correlation_id,
            result: Some(result),
            throttled_ms: 0,
            invalid_records,
        }
    }

    fn respond(&mut self, mut ack: ProduceAck) -> ProduceStreamResponse {
        ack.throttled_ms = self.requests.take_throttled_ms();
        ProduceStreamResponse {
            message: Some(response::Message::Ack(ack)),
        }
    }

    /// Takes what came from the client. An append that is refused at once is answered at once.
    fn take(&mut self, request: ProduceStreamRequest, estimate: Amount) -> Option<ProduceAck> {
        let invalid = |field, message| Err(status(&Error::invalid(field, message)));
        let end = match request.message {
            Some(Message::Append(append)) if self.committing < self.window => {
                return self.queue(append, estimate);
            }
            Some(Message::Append(_)) => invalid(
                "append",
                "exceeds the window that the welcome allows: wait for acks",
            ),
            Some(Message::Hello(_)) => invalid("hello", "must be the first message only"),
            None => invalid("message", "must be an append"),
        };
        self.closed = Some(end);
        None
    }

    fn queue(&mut self, append: ProduceAppend, estimate: Amount) -> Option<ProduceAck> {
        let id = append.correlation_id;
        let call = match produce_messages::append(&self.call, append) {
            Ok(call) => call,
            Err(error) => return Some(self.ack(id, Err(error))),
        };
        let Context {
            producer,
            throttle,
            client,
            ..
        } = &self.context;
        throttle.settle_append(&call.topic, estimate, &call.content);
        let (producer, client) = (Arc::clone(producer), Arc::clone(client));
        let proof = self.proof.clone();
        let queueing = async move { producer.begin_produce(&proof, call, &client).await };
        // Boxed first, because it is large and each wrapper would move it.
        let queueing = driven(self.trace.next_message().within(queueing.boxed()));
        self.queueing = Some(queueing.map(move |queued| (id, queued)).boxed());
        None
    }
}

fn next_update(updates: Updates) -> BoxFuture<'static, Event> {
    let next = updates.into_future();
    next.map(|(update, further)| Event::Updated(update, further))
        .boxed()
}

fn crowding(client: &Arc<Client>) -> BoxFuture<'static, Event> {
    let client = Arc::clone(client);
    async move { Event::CrowdedOut(client.crowded_out().await) }.boxed()
}

/// Gives work that has to wait a task of its own, which ends when this is dropped. Nothing polls a stream whose client does
/// not read, and a waiter that is not polled keeps the permits that it is handed, while other clients wait for them.
async fn driven<T: Send + 'static>(
    mut work: impl Future<Output = Result<T, Error>> + Send + Unpin + 'static,
) -> Result<T, Error> {
    if let Poll::Ready(done) = futures::poll!(&mut work) {
        return done;
    }
    let done = kelda_task::spawn(work).abort_on_drop().await;
    done.map_err(|error| Error::Internal {
        detail: error.to_string(),
    })?
}

/// Names fields as the messages of a stream have them.
fn in_stream(error: Error) -> Error {
    let Error::InvalidFields(mut violations) = error else {
        return error;
    };
    for Violation { field, .. } in &mut violations {
        *field = match &**field {
            "topic" => "hello.topic".to_owned(),
            "acks" => "hello.acks".to_owned(),
            "session.id" => "hello.session_id".to_owned(),
            "session.epoch" => "hello.session_epoch".to_owned(),
            "session.sequence" => "append.sequence".to_owned(),
            other => format!("append.{other}"),
        };
    }
    Error::InvalidFields(violations)
}

/// Waits for a future if there is one, else for ever.
async fn wait_for<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.await,
        None => futures::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::{sync::Semaphore, time::timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_append_of_a_stream_that_nobody_reads_keeps_no_permit_from_others() {
        let room = Arc::new(Semaphore::new(0));
        let append = Arc::clone(&room).acquire_owned().map(|_permit| Ok(()));
        let mut unread = Box::pin(driven(append.boxed()));
        assert!(futures::poll!(&mut unread).is_pending());
        room.add_permits(1);
        assert!(timeout(HELLO_WAIT, room.acquire()).await.is_ok());
    }
}
