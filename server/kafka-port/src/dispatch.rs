//! Takes one request through the client stack to its handler, and encodes the response.

use std::sync::{Arc, Mutex};

use bytes::Buf as _;
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use kelda_admission::{
    Answer, Received, Taken,
    front_end::{Admitted, Handler},
    reply::Reply,
};
use kelda_broker::Throttle;
use kelda_kafka::{
    Api, ErrorCode, Frame, Request, RequestHeader, Response, encode_response,
    messages::ApiVersionsResponse,
};
use kelda_proto::v1::ErrorReason;
use kelda_types::lock::Locked as _;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{
    Call, Failure, configs, connection::Shared, failure, fetch, groups, list_offsets, metadata,
    methods, produce, refused, responses, topics, transactions,
};

/// A decoded request, with its room and its turn.
pub(crate) struct Incoming {
    pub(crate) header: RequestHeader,
    pub(crate) request: Request,
    pub(crate) received: Received,
    pub(crate) turn: OwnedSemaphorePermit,
}

/// An encoded response, with its room in the budget of answers. It is empty if the client gets none.
#[derive(Default)]
pub(crate) struct Outgoing {
    pub(crate) frame: Frame,
    _room: Option<Taken>,
}

struct Handled {
    result: Result<Response, Failure>,
    answer: Arc<Answer>,
    throttled_ms: i64,
}

impl From<Frame> for Outgoing {
    fn from(frame: Frame) -> Self {
        Self { frame, _room: None }
    }
}

/// Carries a request out. `head` has its credentials.
pub(crate) async fn respond(
    shared: Arc<Shared>,
    mut head: http::Request<()>,
    incoming: Incoming,
) -> Outgoing {
    let (header, outline) = (incoming.header.clone(), refused::outline(&incoming.request));
    let is_answered = methods::is_answered(&outline);
    *head.uri_mut() = methods::path(header.api);
    let (done, mut handled) = oneshot::channel();
    let of_handler = Arc::clone(&shared);
    let handler: Handler =
        Box::new(move |admitted| handle(of_handler, incoming, admitted, done).boxed());
    let refusal = tokio::select! {
        biased;
        () = shared.gone.cancelled(), if !methods::outlives_client(&outline) => return Outgoing::default(),
        refusal = shared.link.run(head, methods::class(&outline), handler) => refusal,
    };
    let (response, answer, throttled_ms) = match handled.try_recv() {
        Ok(handled) => {
            let response = handled
                .result
                .map_or_else(|failure| refused::response(outline, &failure), Some);
            (response, handled.answer, handled.throttled_ms)
        }
        Err(_) => {
            let response = refusal.and_then(|it| refused_by_stack(&shared, &header, outline, &it));
            (response, shared.link.stack.answer(shared.client()), 0)
        }
    };
    match response {
        Some(mut response) if is_answered => {
            responses::set_throttle_time(&mut response, throttled_ms);
            let frame = encode(&shared, &header, &response);
            let _room = answer.take_for(frame.remaining());
            answer.shrink_to(0);
            if header.api != Api::ApiVersions {
                shared.allow_clean_close();
            }
            return Outgoing { frame, _room };
        }
        Some(response) if !responses::has_refused_records(&response) => {}
        // Only a closed connection tells a producer without acks of a failure.
        Some(_) => shared.link.leaving.cancel(),
        None => shared.abandon(),
    }
    Outgoing::default()
}

/// Encodes a response. If it exceeds a limit of the protocol, the connection ends instead.
pub(crate) fn encode(shared: &Shared, header: &RequestHeader, response: &Response) -> Frame {
    encode_response(header, response).unwrap_or_else(|error| {
        tracing::error!(api = %header.api, %error, "cannot encode a response to a Kafka client");
        shared.abandon();
        Frame::default()
    })
}

/// The response to a request that the stack has refused or cut off.
fn refused_by_stack(
    shared: &Shared,
    header: &RequestHeader,
    request: Request,
    reply: &Reply,
) -> Option<Response> {
    let failure = Failure::of(header.api, reply);
    if reply.reason() != ErrorReason::NotReady {
        shared.report(Some(header), &failure);
    }
    match (request, reply.get::<String>("resource")) {
        _ if failure::needs_login(reply.reason()) => None,
        // It has lost the grant of one topic, and may ask for the others again.
        (Request::Fetch(request), Some(denied)) => {
            Some(refused::fetch(request, &|topic| match topic == denied {
                true => failure.code,
                false => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            }))
        }
        (request, _) => {
            // The batches behind a refused produce must not overtake it.
            if header.api == Api::Produce {
                shared.link.leaving.cancel();
            }
            refused::response(request, &failure)
        }
    }
}

async fn handle(
    shared: Arc<Shared>,
    incoming: Incoming,
    admitted: Admitted,
    done: oneshot::Sender<Handled>,
) -> Result<(), ErrorReason> {
    let principal = admitted.authorizer.principal();
    if principal.is_some() {
        *shared.client.locked() = Arc::clone(&admitted.client);
    }
    let call = Call {
        header: incoming.header,
        port: Arc::clone(&shared.port),
        connection: Arc::clone(&shared.state),
        throttle: Throttle::new(shared.port.broker.quotas(), &admitted.client, principal),
        authorizer: admitted.authorizer,
        client: admitted.client,
        throttled: Arc::default(),
        received: Arc::new(incoming.received),
        answer: admitted.answer,
        turn: Mutex::new(Some(incoming.turn)),
        gone: shared.gone.clone(),
        failures: Mutex::default(),
    };
    let result = route(&call, incoming.request).await;
    let failure = call
        .first_failure()
        .filter(|_| !result.as_ref().is_ok_and(responses::has_change));
    // The receiver outlives this future.
    let _ = done.send(Handled {
        result,
        throttled_ms: admitted.throttled.as_millis() as i64 + call.throttled.take_ms(),
        answer: call.answer,
    });
    failure.map_or(Ok(()), Err)
}

/// Each future is boxed, so that a small request does not pay for the largest handler.
fn route(call: &Call, request: Request) -> BoxFuture<'_, Result<Response, Failure>> {
    macro_rules! handlers {
        ($($api:ident => $handler:path,)*) => {
            match request {
                $(Request::$api(request) => $handler(call, request).map_ok(Response::$api).boxed(),)*
                Request::ApiVersions(_) => Box::pin(async { Ok(ApiVersionsResponse::advertising(Api::ALL).into()) }),
                Request::SaslHandshake(_) | Request::SaslAuthenticate(_) => unreachable!("the connection answers these"),
            }
        };
    }
    handlers! {
        Produce => produce::produce,
        InitProducerId => produce::init_producer_id,
        AddPartitionsToTxn => transactions::add_partitions_to_txn,
        AddOffsetsToTxn => transactions::add_offsets_to_txn,
        TxnOffsetCommit => groups::txn_offset_commit,
        EndTxn => transactions::end_txn,
        Fetch => fetch::fetch,
        ListOffsets => list_offsets::list_offsets,
        FindCoordinator => groups::find_coordinator,
        JoinGroup => groups::join_group,
        SyncGroup => groups::sync_group,
        Heartbeat => groups::heartbeat,
        LeaveGroup => groups::leave_group,
        OffsetCommit => groups::offset_commit,
        OffsetFetch => groups::offset_fetch,
        OffsetDelete => groups::offset_delete,
        ListGroups => groups::list_groups,
        DescribeGroups => groups::describe_groups,
        DeleteGroups => groups::delete_groups,
        Metadata => metadata::metadata,
        DescribeCluster => metadata::describe_cluster,
        DescribeAcls => metadata::describe_acls,
        CreateTopics => topics::create_topics,
        DeleteTopics => topics::delete_topics,
        CreatePartitions => topics::create_partitions,
        DeleteRecords => topics::delete_records,
        DescribeConfigs => configs::describe_configs,
        AlterConfigs => configs::alter_configs,
        IncrementalAlterConfigs => configs::incremental_alter_configs,
    }
}
