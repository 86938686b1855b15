//! `kelda.internal.v1.PeerService`: what the other nodes ask this one.

use std::sync::{Arc, OnceLock};

use futures::{FutureExt as _, future::ready};
use kelda_admission::{Caller, Cap, Caps, Client, LoadedKey};
use kelda_broker::{Broker, Error, ProduceOptions, Reader, SchemaError};
use kelda_consensus::{
    Groups,
    peers::{Claim, Doubt, MESSAGE_BYTES_MAX, Presence},
};
use kelda_proto::codec::GuardedCodec;
use kelda_proto::internal::v1::{
    ChangeCatalogRequest, ChangeCatalogResponse, CoordinateRequest, CoordinateResponse, CutRequest,
    CutResponse, ForwardRequest, ForwardResponse, GetOverviewRequest, GetOverviewResponse,
    HandOverRequest, HandOverResponse, HeartbeatRequest, HeartbeatResponse, HomeRequest,
    HomeResponse, InspectReplicasRequest, InspectReplicasResponse, IntroduceRequest,
    IntroduceResponse, JoinRequest, JoinResponse, LeftOutRequest, LeftOutResponse, MeasureRequest,
    MeasureResponse, RaftRequest, RaftResponse, ReadEachRequest, ReadEachResponse, ReadRequest,
    ReadResponse, ReportRequest, ReportResponse, RestoreRequest, RestoreResponse, ShareRequest,
    ShareResponse, TableRequest, TableResponse, TrimRequest, TrimResponse, VerifyRequest,
    VerifyResponse,
    coordinate_response::Answer,
    forward_response::{Outcome, outcome},
    home_response, introduce_response, raft_request,
};
use kelda_types::{NodeId, RaftGroupId};
use prost::Message;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming, body::Body, codec::Codec, server::Grpc};
use tower::service_fn;

use super::{
    methods::{Answered, Answering},
    produce_messages,
    status::{doubted, item, status, unknown_peer_method},
    untyped::{Outgoing, Untyped, decode, unary},
};

/// Messages of one lane that are carried out at a time; more wait in HTTP/2.
const LANE_MESSAGES_MAX: usize = 256;
/// Answers of one lane that HTTP/2 has not taken yet.
const LANE_ANSWERS: usize = 16;

/// What nodes may ask of this one. Its groups answer as soon as they run, the rest once there is a broker.
#[derive(Clone)]
pub struct PeerApi {
    groups: Groups,
    broker: Arc<OnceLock<Broker>>,
    stopping: CancellationToken,
}

impl PeerApi {
    /// The side of `groups` that other nodes see.
    pub fn new(groups: Groups) -> Self {
        Self {
            groups,
            broker: Arc::default(),
            stopping: CancellationToken::new(),
        }
    }

    /// From now on `broker` answers too. Only the first one counts.
    pub fn set_broker(&self, broker: Broker) {
        let _ = self.broker.set(broker);
    }

    pub(super) fn stopping(&self) -> CancellationToken {
        self.stopping.clone()
    }

    pub(super) fn serve(self: Arc<Self>, request: http::Request<Body>) -> Answering {
        macro_rules! routes {
            ($($path:literal $handler:ident)+) => {
                match request.uri().path() {
                    $($path => unary(limited(Untyped), request, Box::new(|request| Box::pin(async move {
                        Ok(self.$handler(decode(request)?).await?.map(Outgoing::new))
                    }))),)+
                    "/kelda.internal.v1.PeerService/Raft" => self.serve_lane(request),
                    _ => Box::pin(ready(Ok(unknown_peer_method().into_http()))),
                }
            };
        }
        kelda_proto::peer_methods!(routes)
    }

    fn serve_lane(self: Arc<Self>, request: http::Request<Body>) -> Answering {
        let mut grpc = limited(GuardedCodec::default());
        let service = service_fn(move |request| Arc::clone(&self).raft(request));
        Box::pin(async move { Ok(grpc.streaming(service, request).await) })
    }

    fn broker(&self) -> Result<&Broker, Status> {
        self.broker.get().ok_or_else(|| status(&Error::NotReady))
    }

    /// The broker for a forwarded call, once the caller's cap allows it.
    async fn broker_for<T: Message>(&self, request: &Request<T>) -> Result<&Broker, Status> {
        let caps: Arc<Caps> = of_caller(request)?;
        caps.bulk.pace(request.get_ref().encoded_len()).await;
        self.broker()
    }

    /// As [`PeerApi::broker_for`], for a call that reads.
    async fn reader_for<T: Message>(&self, request: &Request<T>) -> Result<Reader, Status> {
        let reader = self.broker_for(request).await?.reader();
        Ok(reader.for_client(Client::of(request.extensions())))
    }

    /// Meets the caller, if it says which start of its node it is. No node of ours keeps that to itself.
    fn meet<T>(&self, request: &Request<T>) -> Result<Option<Presence>, Doubt> {
        let from = request.extensions().get::<Caller>();
        let claimed = from.zip(Claim::read(request.metadata()));
        let met = claimed.map(|(from, claim)| self.groups.peers().roll().meet(from.0, claim));
        met.transpose()
    }
}

fn limited<C: Codec>(codec: C) -> Grpc<C> {
    Grpc::new(codec)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// The node that calls; the stack has let nobody else in.
fn caller<T>(request: &Request<T>) -> Result<NodeId, Status> {
    of_caller(request).map(|Caller(node)| node)
}

/// What the stack has found out about the caller.
fn of_caller<E: Clone + Send + Sync + 'static, T>(request: &Request<T>) -> Result<E, Status> {
    request.extensions().get().cloned().ok_or_else(|| {
        status(&Error::Internal {
            detail: "a call between nodes does not name its caller".to_owned(),
        })
    })
}

fn not_read(error: &Error) -> ReadResponse {
    ReadResponse {
        error: Some(item(error)),
        ..ReadResponse::default()
    }
}

impl PeerApi {
    async fn join(&self, request: Request<JoinRequest>) -> Answered<JoinResponse> {
        let answer = self.broker()?.registrar().join(request.into_inner()).await;
        Ok(Response::new(answer))
    }

    async fn change_catalog(
        &self,
        request: Request<ChangeCatalogRequest>,
    ) -> Answered<ChangeCatalogResponse> {
        // Whoever is not the node must not say where it is.
        let _met = self.meet(&request).map_err(|doubt| doubted(&doubt))?;
        let command = request.into_inner().command;
        let answer = self
            .broker()?
            .registrar()
            .change_catalog_here(&command)
            .await;
        Ok(Response::new(answer))
    }

    async fn forward(&self, request: Request<ForwardRequest>) -> Answered<ForwardResponse> {
        let producer = self.broker_for(&request).await?.producer();
        let client = Client::of(request.extensions());
        // All are queued before the first is awaited, in their order, and become few entries of the log.
        let mut pending = Vec::new();
        let mut not_led = None;
        let mut request = request.into_inner();
        let appends = std::mem::take(&mut request.appends);
        let root = self.groups.peers().metrics().trace_root();
        for (at, append) in (0..).zip(appends) {
            let state = request.tracestates.get(&at).map(String::as_bytes);
            let trace = request
                .traceparents
                .get(&at)
                .and_then(|it| root.adopt(it.as_bytes(), state));
            let trace = trace.unwrap_or_default();
            let begun = match (&not_led, produce_messages::request(append)) {
                // None behind one that was not taken is taken either, or they would change places.
                (Some(error), _) => Err(Error::clone(error)),
                (None, Ok(call)) => {
                    let options = ProduceOptions::forwarded(&request, at);
                    trace
                        .within(producer.begin_produce_here(call, options, &client))
                        .await
                }
                (None, Err(error)) => Err(error),
            };
            if let Err(error @ Error::NotLeader { .. }) = &begun {
                not_led = Some(error.clone());
            }
            pending.push(begun);
        }
        let mut outcomes = Vec::with_capacity(pending.len());
        for begun in pending {
            let produced = match begun {
                Ok(begun) => begun.wait().await,
                Err(error) => Err(error),
            };
            let outcome = match produced {
                Ok(produced) => outcome::Outcome::Produced(produce_messages::produced(produced)),
                Err(Error::OtherPartitionCount { partition_count }) => {
                    outcome::Outcome::OtherPartitionCount(partition_count)
                }
                Err(Error::ClaimsDiverted) => outcome::Outcome::ClaimsDiverted(true),
                Err(Error::Schema(SchemaError::Changed)) => outcome::Outcome::StaleSchema(true),
                Err(error) => outcome::Outcome::Error(item(&error)),
            };
            outcomes.push(Outcome {
                outcome: Some(outcome),
            });
        }
        Ok(Response::new(ForwardResponse { outcomes }))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Answered<ReadResponse> {
        let reader = self.reader_for(&request).await?;
        let answer = reader.read_here(request.get_ref()).await;
        Ok(Response::new(
            answer.unwrap_or_else(|error| not_read(&error)),
        ))
    }

    async fn read_each(&self, request: Request<ReadEachRequest>) -> Answered<ReadEachResponse> {
        let reader = self.reader_for(&request).await?;
        let answers = reader.read_each_here(request.into_inner()).await;
        let responses = answers.into_iter();
        let responses = responses.map(|answer| answer.unwrap_or_else(|error| not_read(&error)));
        Ok(Response::new(ReadEachResponse {
            responses: responses.collect(),
        }))
    }

    async fn table(&self, request: Request<TableRequest>) -> Answered<TableResponse> {
        let broker = self.broker_for(&request).await?;
        let reader = broker.reader().for_client(Client::of(request.extensions()));
        let answer = broker.tables().answer_here(request.into_inner(), &reader);
        Ok(Response::new(answer.await.unwrap_or_else(|error| {
            TableResponse {
                error: Some(item(&error)),
                ..TableResponse::default()
            }
        })))
    }

    async fn share(&self, request: Request<ShareRequest>) -> Answered<ShareResponse> {
        let participants = self.broker_for(&request).await?.participants();
        let answer = participants.step_here(request.get_ref()).await;
        let answer = answer.unwrap_or_else(|error| ShareResponse {
            error: Some(item(&error)),
            ..ShareResponse::default()
        });
        Ok(Response::new(answer))
    }

    async fn trim(&self, request: Request<TrimRequest>) -> Answered<TrimResponse> {
        let topics = self.broker_for(&request).await?.topics();
        let answer = topics.trim_here(request.get_ref()).await;
        Ok(Response::new(answer.unwrap_or_else(|error| TrimResponse {
            error: Some(item(&error)),
            ..TrimResponse::default()
        })))
    }

    async fn cut(&self, request: Request<CutRequest>) -> Answered<CutResponse> {
        let stepping = self.broker()?.cuts().step_here(request.into_inner());
        Ok(Response::new(stepping.await))
    }

    async fn verify(&self, request: Request<VerifyRequest>) -> Answered<VerifyResponse> {
        let topics = self.broker_for(&request).await?.topics();
        let asked = request.into_inner().request.unwrap_or_default();
        let verified = topics.verify_here(&asked).await;
        let (error, response) = (verified.as_ref().err().map(item), verified.ok());
        Ok(Response::new(VerifyResponse { response, error }))
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Answered<RestoreResponse> {
        let restorer = self.broker_for(&request).await?.restorer();
        let client = Client::of(request.extensions());
        let records = request.into_inner().records.unwrap_or_default();
        let end = restorer.restore_here(&records, &client).await;
        Ok(Response::new(RestoreResponse {
            error: end.as_ref().err().map(item),
            end_offset: end.unwrap_or_default(),
        }))
    }

    async fn coordinate(
        &self,
        request: Request<CoordinateRequest>,
    ) -> Answered<CoordinateResponse> {
        let (from, broker) = (caller(&request)?, self.broker_for(&request).await?);
        // The call may be dropped anywhere, and is made again.
        let answer = tokio::select! {
            answer = broker.consumer_groups().coordinate_here(request.get_ref()) => answer,
            // Otherwise the members of a node that is cut off would count as connected.
            () = self.groups.lose(from) => Err(Error::NotReady),
            () = self.stopping.cancelled() => Err(Error::NotReady),
        };
        let answer = answer.unwrap_or_else(|error| Some(Answer::Error(item(&error))));
        Ok(Response::new(CoordinateResponse { answer }))
    }

    async fn home(&self, request: Request<HomeRequest>) -> Answered<HomeResponse> {
        let transactions = self.broker_for(&request).await?.transactions();
        let answer = transactions.serve_here(request.into_inner()).await;
        let answer = answer.unwrap_or_else(|it| Some(home_response::Answer::Error(item(&it))));
        Ok(Response::new(HomeResponse { answer }))
    }

    async fn left_out(&self, request: Request<LeftOutRequest>) -> Answered<LeftOutResponse> {
        let from = caller(&request)?;
        let LeftOutRequest { group, damaged } = request.into_inner();
        let group = RaftGroupId(group);
        let left = self
            .broker()?
            .placement()
            .left_out_here(group, from, damaged)
            .await;
        Ok(Response::new(LeftOutResponse {
            left_index: left.map(|left| left.0),
        }))
    }

    async fn report(&self, request: Request<ReportRequest>) -> Answered<ReportResponse> {
        let from = caller(&request)?;
        let answer = self
            .broker()?
            .placement()
            .overviews()
            .take_report(from, request.get_ref());
        Ok(Response::new(answer))
    }

    async fn get_overview(
        &self,
        request: Request<GetOverviewRequest>,
    ) -> Answered<GetOverviewResponse> {
        let answer = tokio::select! {
            answer = self.broker()?.placement().overviews().overview_for(request.get_ref()) => answer,
            // A wait must not hold up the stop; nothing is lost with it.
            () = self.stopping.cancelled() => return Err(status(&Error::NotReady)),
        };
        Ok(Response::new(answer))
    }

    async fn hand_over(&self, request: Request<HandOverRequest>) -> Answered<HandOverResponse> {
        let answer = self
            .broker()?
            .placement()
            .hand_over_here(request.get_ref())
            .await;
        Ok(Response::new(answer.unwrap_or_else(|error| {
            HandOverResponse {
                error: Some(item(&error)),
            }
        })))
    }

    async fn inspect_replicas(
        &self,
        request: Request<InspectReplicasRequest>,
    ) -> Answered<InspectReplicasResponse> {
        let placement = self.broker_for(&request).await?.placement();
        let answer = placement.inspect_here(request.get_ref()).await;
        answer.map(Response::new).map_err(|error| status(&error))
    }

    async fn measure(&self, request: Request<MeasureRequest>) -> Answered<MeasureResponse> {
        let stats = self.broker_for(&request).await?.stats();
        Ok(Response::new(stats.measure_here(request.get_ref()).await))
    }

    async fn introduce(&self, request: Request<IntroduceRequest>) -> Answered<IntroduceResponse> {
        let doubt = match Claim::read(request.metadata()) {
            Some(claim) if request.get_ref().dry_run => {
                self.groups.peers().roll().doubt(caller(&request)?, claim)
            }
            _ => self.meet(&request).err(),
        };
        let doubt = match doubt {
            None => introduce_response::Doubt::Unspecified,
            Some(Doubt::WentBack { .. }) => introduce_response::Doubt::WentBack,
            Some(Doubt::Rival(_)) => introduce_response::Doubt::Rival,
        };
        let mut removed_node_ids = request.into_inner().node_ids;
        removed_node_ids.retain(|id| !self.groups.knows(NodeId(*id)));
        Ok(Response::new(IntroduceResponse {
            doubt: doubt.into(),
            removed_node_ids,
        }))
    }

    async fn heartbeat(&self, _: Request<HeartbeatRequest>) -> Answered<HeartbeatResponse> {
        Ok(Response::new(HeartbeatResponse {}))
    }

    async fn raft(
        self: Arc<Self>,
        request: Request<Streaming<RaftRequest>>,
    ) -> Answered<ReceiverStream<Result<RaftResponse, Status>>> {
        let from = caller(&request)?;
        self.groups.peers().roll().released().await;
        let met = self.meet(&request).map_err(|doubt| doubted(&doubt))?;
        let key = request.extensions().get::<LoadedKey>().cloned();
        let keys = self.groups.peers().keys().clone();
        let (answers, stream) = mpsc::channel(LANE_ANSWERS);
        let lane = carry_out(
            (from, met),
            of_caller(&request)?,
            self.groups.clone(),
            request.into_inner(),
            answers,
        );
        let stopping = self.stopping.clone();
        tokio::spawn(
            async move {
                // Dropping the lane drops no message half-way: each is a task of its own.
                tokio::select! {
                    () = lane => {}
                    // Without TLS, only the call knows its key, not the connection.
                    () = LoadedKey::retired(key.as_ref()) => {}
                    () = keys.closed_to_keyless(), if key.is_none() => {}
                    () = stopping.cancelled() => {}
                }
            }
            .boxed(),
        );
        let mut response = Response::new(ReceiverStream::new(stream));
        self.groups
            .peers()
            .roll()
            .claim()
            .write(response.metadata_mut());
        Ok(response)
    }
}

/// Carries out the messages of a lane as they come. Their tasks start in order, so the appends of a group seldom change
/// places; the leader repeats those that do. Ends when another start of the node takes the place of the one that sends.
async fn carry_out(
    (from, met): (NodeId, Option<Presence>),
    caps: Arc<Caps>,
    groups: Groups,
    mut messages: Streaming<RaftRequest>,
    answers: mpsc::Sender<Result<RaftResponse, Status>>,
) {
    let room = Arc::new(Semaphore::new(LANE_MESSAGES_MAX));
    loop {
        // Whatever comes behind is not heard.
        let message = tokio::select! {
            message = messages.message() => message,
            () = Presence::replaced(met.as_ref()) => return,
        };
        let Ok(Some(message)) = message else { return };
        if let (Some(met), Some(aside)) = (&met, &message.aside) {
            met.hear(aside.age);
        }
        let Ok(permit) = Arc::clone(&room).acquire_owned().await else {
            return;
        };
        // Again: another start of the node may come while a message waits.
        let running = tokio::select! {
            biased;
            () = Presence::replaced(met.as_ref()) => return,
            running = cap_of(&caps, &message).admit(message.encoded_len()) => running,
        };
        let (groups, answers) = (groups.clone(), answers.clone());
        tokio::spawn(
            async move {
                let answer = groups.receive(from, message).await;
                // Before the answer: a stream that is dead must not hold up the next one of its node.
                drop(running);
                groups.peers().count_sent();
                // The other side may have gone, and asks again.
                let _ = answers.send(Ok(answer)).await;
                drop(permit);
            }
            .boxed(),
        );
    }
}

/// By what a message is, whichever lane it came by.
fn cap_of<'a>(caps: &'a Caps, request: &RaftRequest) -> &'a Cap {
    match &request.message {
        Some(raft_request::Message::Append(append)) if !append.entries.is_empty() => &caps.bulk,
        Some(raft_request::Message::Snapshot(_)) => &caps.bulk,
        Some(raft_request::Message::Pulse(_)) => &caps.pulse,
        _ => &caps.control,
    }
}
