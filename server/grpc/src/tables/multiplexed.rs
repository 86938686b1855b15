//! `TableService.MultiplexWatches`: many watches on one stream, which share its messages and its heartbeat.
//!
//! A task polls the watches, so a slow client stops none in the middle of a read. A watch goes on only when its last update has
//! been handed over.

use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _, TryFutureExt as _,
    stream::{self, AbortHandle, Abortable, BoxStream, FuturesUnordered, StreamFuture},
};
use kelda_admission::{Answer, Client, WatchPermits, auth::Authorizer, reply::Reply};
use kelda_broker::{
    Cost, Error, KeyWatch, Proof, Throttle, Throttled, WATCH_HEARTBEAT_INTERVAL, may,
};
use kelda_proto::{
    limits::TOPIC_NAME_BYTES_MAX,
    v1::{
        MultiplexWatchesRequest, MultiplexWatchesResponse, WatchKeysRequest, WatchUpdate,
        multiplex_watches_request::Action, watch_update::Update,
    },
};
use prost::Message as _;
use tokio::{
    sync::mpsc,
    task::coop::consume_budget,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};

use super::{TableApi, fit_watch};
use crate::{
    answers::room_of,
    consume_stream::Share,
    framing::{Requests, framed_parts},
    produce_stream::HELLO_WAIT,
    status::{item, received, status},
};

/// An idle watch gets a new resume token so often, because retention and compaction overtake an old one.
const TOKEN_INTERVAL: Duration = Duration::from_secs(30);
/// A response takes no further update once it has so many bytes.
const RESPONSE_BYTES: usize = 256 << 10;

type Sender = mpsc::Sender<Result<Bytes, Status>>;
type Watch = Abortable<BoxStream<'static, Encoded>>;

/// A response with one update. Decoded, it would take many times the bytes that the budget has counted.
struct Encoded {
    bytes: Vec<u8>,
    /// The id of the watch, if it has ended.
    ended: Option<u64>,
}

/// What all watches of a stream share.
struct Context {
    api: Arc<TableApi>,
    client: Arc<Client>,
    permits: WatchPermits,
    answer: Arc<Answer>,
}

struct Multiplexer {
    context: Arc<Context>,
    proof: Proof<may::Consume>,
    last_id: u64,
    /// The watches that have not ended, by their ids.
    running: HashMap<u64, AbortHandle>,
    waiting: FuturesUnordered<StreamFuture<Watch>>,
    /// The other watches, each with the update that it has to send.
    due: VecDeque<(Encoded, Watch)>,
    /// A refused watch has no permit that bounds its memory, so no request is read until this is sent.
    refusal: Option<Encoded>,
}

/// Starts the task of a stream, and returns its messages with their prefixes.
pub(super) fn responses(
    api: Arc<TableApi>,
    call: &Request<()>,
    requests: Requests,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let (sender, receiver): (Sender, _) = mpsc::channel(1);
    let (stopping, authorizer) = (
        api.stopping.child_token(),
        Authorizer::of(call.extensions()),
    );
    let context = Arc::new(Context {
        api,
        client: Client::of(call.extensions()),
        permits: WatchPermits::of(call.extensions()),
        answer: room_of(call),
    });
    kelda_task::spawn(async move {
        // Watching changes nothing, so it may be dropped wherever it is.
        let ended = tokio::select! {
            ended = serve(context, authorizer, requests, &sender) => ended,
            () = sender.closed() => Ok(()),
            () = stopping.cancelled() => Err(status(&Error::NotReady)),
        };
        if let Err(error) = ended {
            // If the client has gone, nobody needs to hear of it.
            let _ = sender.send(Err(error)).await;
        }
    });
    ReceiverStream::new(receiver).boxed()
}

async fn serve(
    context: Arc<Context>,
    authorizer: Authorizer,
    mut requests: Requests,
    sender: &Sender,
) -> Result<(), Status> {
    let first = timeout(HELLO_WAIT, requests.message::<MultiplexWatchesRequest>()).await;
    let first = first.unwrap_or(Ok(None)).map_err(received)?;
    let first = first.unwrap_or_default();
    let Some(Action::Start(watch)) = &first.action else {
        let seconds = HELLO_WAIT.as_secs();
        let rule = format!("must be in the first message, and come within {seconds} seconds");
        return Err(invalid("start", &rule));
    };
    let proof = Proof::for_name(&authorizer, &watch.topic).await;
    let proof = proof.map_err(|error| status(&error))?;
    if watch.topic.len() > TOPIC_NAME_BYTES_MAX {
        return Err(invalid(
            "start.topic",
            "is longer than the name of any topic",
        ));
    }
    let connection = context.api.admit_connection(&context.client);
    let _connection = connection.map_err(|error| status(&error))?;
    let mut multiplexer = Multiplexer {
        context,
        proof,
        last_id: 0,
        running: HashMap::new(),
        waiting: FuturesUnordered::new(),
        due: VecDeque::new(),
        refusal: None,
    };
    multiplexer.obey(first)?;
    multiplexer.run(requests, sender).await
}

fn invalid(field: &'static str, rule: &str) -> Status {
    status(&Error::invalid(field, rule))
}

impl Multiplexer {
    /// Ends when the client has closed its side, and its last watch has ended.
    async fn run(mut self, mut requests: Requests, sender: &Sender) -> Result<(), Status> {
        let (mut heartbeat, mut is_heartbeat_due) = (pin!(sleep(WATCH_HEARTBEAT_INTERVAL)), false);
        let (client, mut is_receiving) = (Arc::clone(&self.context.client), true);
        while is_receiving || !self.running.is_empty() || self.has_updates() {
            tokio::select! {
                // All watches that have a change get into the same response.
                biased;
                Some((update, watch)) = self.waiting.next() => {
                    self.due.extend(update.map(|it| (it, watch)));
                    consume_budget().await;
                }
                permit = sender.reserve(), if is_heartbeat_due || self.has_updates() => {
                    let Ok(permit) = permit else { break };
                    permit.send(Ok(self.next_response()));
                    heartbeat.as_mut().reset(Instant::now() + WATCH_HEARTBEAT_INTERVAL);
                    is_heartbeat_due = false;
                }
                () = &mut heartbeat, if !is_heartbeat_due => is_heartbeat_due = true,
                error = client.crowded_out(), if self.refusal.is_some() => return Err(error),
                request = requests.message(), if is_receiving && self.refusal.is_none() => {
                    match request.map_err(received)? {
                        Some(request) => self.obey(request)?,
                        None => is_receiving = false,
                    }
                }
            }
        }
        Ok(())
    }

    fn has_updates(&self) -> bool {
        self.refusal.is_some() || !self.due.is_empty()
    }

    fn next_response(&mut self) -> Bytes {
        let mut parts = Vec::from_iter(self.refusal.take().map(|it| it.bytes));
        let mut bytes = 0;
        while bytes < RESPONSE_BYTES
            && let Some((update, watch)) = self.due.pop_front()
        {
            match update.ended {
                Some(id) => _ = self.running.remove(&id),
                None => self.waiting.push(watch.into_future()),
            }
            bytes += update.bytes.len();
            parts.push(update.bytes);
        }
        framed_parts(&parts)
    }

    fn obey(&mut self, request: MultiplexWatchesRequest) -> Result<(), Status> {
        let MultiplexWatchesRequest { watch_id, action } = request;
        match action {
            None => return Err(invalid("action", "must be start or cancel")),
            Some(Action::Cancel(_)) => {
                if let Some(watch) = self.running.remove(&watch_id) {
                    watch.abort();
                }
            }
            // An update of an earlier watch may still be on its way.
            Some(Action::Start(_)) if watch_id <= self.last_id => {
                return Err(invalid("watch_id", "must be above 0 and all earlier ones"));
            }
            Some(Action::Start(watch)) if watch.topic != self.proof.name() => {
                return Err(invalid("start.topic", "must be that of the first watch"));
            }
            Some(Action::Start(watch)) => {
                self.last_id = watch_id;
                if let Err(refusal) = self.start(watch_id, &watch) {
                    let error = Update::Error(refusal.into_item());
                    self.refusal = Some(Encoded::new(watch_id, error));
                }
            }
        }
        Ok(())
    }

    /// Takes the room of a watch. All that may wait comes later, so that it holds up no other watch.
    fn start(&mut self, id: u64, request: &WatchKeysRequest) -> Result<(), Box<Reply>> {
        let context = Arc::clone(&self.context);
        let permit = context.permits.take(&context.client)?;
        let share = Share::new(&context.api.partitions, &context.client);
        fit_watch(&share, 1, request.encoded_len()).map_err(|error| error.reply())?;
        // The key is a slice of the whole message, which may have large unknown fields.
        let request = WatchKeysRequest::decode(&*request.encode_to_vec());
        let (request, proof) = (request.expect("it was just encoded"), self.proof.clone());
        let starting = async move {
            let watch = context.open(proof, request, &share).await?;
            let state = Box::new((watch, context, share));
            Ok(stream::try_unfold(state, |mut state| async move {
                let (watch, context, _) = &mut *state;
                Ok(Some((watch.next(&context.answer).await?, state)))
            }))
        };
        // The box keeps that future from enlarging each idle watch.
        let updates = starting.boxed().try_flatten_stream().map(move |next| {
            // An error takes memory too, until it is sent.
            let _kept = &permit;
            let failed = |error: Error| Update::Error(item(&error));
            Encoded::new(id, next.map_or_else(failed, Update::Message))
        });
        let (watch, handle) = stream::abortable(updates.boxed());
        self.running.insert(id, handle);
        self.waiting.push(watch.into_future());
        Ok(())
    }
}

impl Context {
    async fn open(
        &self,
        proof: Proof<may::Consume>,
        request: WatchKeysRequest,
        share: &Share,
    ) -> Result<KeyWatch, Error> {
        let (api, client) = (&self.api, Arc::clone(&self.client));
        let throttle = Throttle::new(&api.quotas, &client, proof.principal());
        // No layer counts the requests in a stream. The reader counts this one for its topic.
        let throttled = Throttled::default();
        throttle.pace_read("", Cost::FirstRead, &throttled).await;
        let reader = api
            .tables
            .key_reader(proof, request.topic_id, client, throttle);
        let reader = reader.await?;
        fit_watch(share, reader.partitions_of(&request), request.encoded_len())?;
        reader.watch(&request, TOKEN_INTERVAL).await
    }
}

impl Encoded {
    fn new(watch_id: u64, update: Update) -> Self {
        let ended = matches!(update, Update::Error(_)).then_some(watch_id);
        let update = Some(update);
        let updates = vec![WatchUpdate { watch_id, update }];
        let bytes = MultiplexWatchesResponse { updates }.encode_to_vec();
        Self { bytes, ended }
    }
}
