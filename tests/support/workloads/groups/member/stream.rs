//! The streams of a member, one after the other.

use std::{net::SocketAddr, time::Duration};

use kelda_proto::v1::{
    ErrorReason, MemberHeartbeat, SubscribeRequest, subscribe_request::Message, subscribe_response,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::Status;
use tonic_types::StatusExt as _;

use super::{
    super::checker::{Event, Mode},
    Order, Profile,
    work::Work,
};
use crate::{cluster::channel, consume_service};

/// How long a node may take to welcome a member.
const WELCOME: Duration = Duration::from_secs(10);
/// Pause before the next node is called.
const PAUSE: Duration = Duration::from_millis(50);
/// More messages than any window has records.
const QUEUED_MAX: usize = 1 << 16;

/// Is a member until it has left.
pub(in super::super) async fn run(
    profile: Profile,
    mode: Mode,
    mut orders: watch::Receiver<Order>,
) {
    let mut work = Work::new(&profile, mode);
    for node in profile.nodes.iter().cycle() {
        let Err(status) = Box::pin(stream(*node, profile.tick, &mut work, &mut orders)).await
        else {
            return;
        };
        let info = status.get_details_error_info();
        let reason = info.and_then(|info| ErrorReason::of_name(&info.reason));
        work.pen.write(Event::Disconnected {
            error: format!("{node}: {reason:?}: {}", status.message()),
            is_final: reason.is_some_and(|reason| !reason.meaning().retryable),
        });
        sleep(PAUSE).await;
    }
}

async fn stream(
    node: SocketAddr,
    tick: Duration,
    work: &mut Work,
    orders: &mut watch::Receiver<Order>,
) -> Result<(), Status> {
    let (sender, requests) = mpsc::channel(QUEUED_MAX);
    // If the stream is broken, its responses say why.
    let send = |message| drop(sender.try_send(SubscribeRequest { message }));
    // Only an empty request closes this side: to give a stream up is not to leave.
    let requests = ReceiverStream::new(requests).chain(tokio_stream::pending());
    let requests = requests.map_while(unless_empty);
    send(Some(Message::Hello(work.hello.clone())));
    let silent = || Status::deadline_exceeded("the node is silent");
    let opening = async {
        let mut responses = consume_service(&channel(node))
            .subscribe(requests)
            .await?
            .into_inner();
        let first = responses.message().await?.and_then(|it| it.event);
        Ok::<_, Status>((first, responses))
    };
    let (first, mut responses) = timeout(WELCOME, opening).await.map_err(|_| silent())??;
    let Some(subscribe_response::Event::Welcome(welcome)) = first else {
        return Err(Status::unknown(format!("no welcome: {first:?}")));
    };
    work.welcomed(&welcome);
    let duration = |ms: i32| Duration::from_millis(ms.unsigned_abs().into());
    let mut heartbeats = interval(duration(welcome.heartbeat_interval_ms));
    let mut ticks = interval(tick);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut heard = Instant::now();
    loop {
        work.outbox.drain(..).map(Some).for_each(send);
        if work.order == Order::Leave {
            send(None);
        }
        // No branch loses anything if it is cancelled.
        tokio::select! {
            response = responses.message() => match response? {
                Some(response) => {
                    heard = Instant::now();
                    work.receive(response);
                }
                None if work.order == Order::Leave => return Ok(()),
                None => return Err(Status::unknown("the stream has ended")),
            },
            Ok(()) = orders.changed() => work.obey(*orders.borrow_and_update()),
            _ = heartbeats.tick() => send(Some(Message::Heartbeat(MemberHeartbeat {}))),
            _ = ticks.tick() => work.tick(),
        }
        if heard.elapsed() > duration(welcome.silence_ms_max) {
            return Err(silent());
        }
    }
}

fn unless_empty(request: SubscribeRequest) -> Option<SubscribeRequest> {
    request.message.is_some().then_some(request)
}
