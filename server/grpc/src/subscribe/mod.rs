//! `ConsumeService.Subscribe`: the stream of one member, run by one task.
//!
//! `hello.rs` joins, `stream.rs` is the loop, which never waits for one thing alone: so heartbeats and revokes pass whatever is slow.
//! Records come from `log.rs` or `queue.rs`, as far as `credit.rs` allows. Commits and settles go through `inbox.rs`.

mod credit;
mod filtering;
mod hello;
mod inbox;
mod liveness;
mod log;
mod outbox;
mod positions;
mod queue;
mod slot;
mod stalls;
mod stream;
mod transit;

use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream::BoxStream};
use kelda_admission::{Answer, auth::Authorizer};
use kelda_broker::{ConsumerGroups, Error, Reader, Throttle, Throttled};
use slot::Slot;
use stream::Stream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{consume_stream::Share, framing::Requests, status::status};

type Sender = mpsc::Sender<Result<Bytes, Status>>;

/// What the parts of a stream share.
#[derive(Clone)]
struct Context {
    authorizer: Authorizer,
    reader: Reader,
    throttle: Throttle,
    /// Room for what is sent.
    answer: Arc<Answer>,
    throttled: Arc<Throttled>,
}

/// Starts the task of a stream, and returns its messages with their prefixes.
pub(super) fn responses(
    consumer_groups: Arc<ConsumerGroups>,
    (reader, throttle): (Reader, Throttle),
    authorizer: Authorizer,
    stopping: CancellationToken,
    mut requests: Requests,
    answer: Arc<Answer>,
    share: Share,
) -> BoxStream<'static, Result<Bytes, Status>> {
    let context = Context {
        authorizer,
        reader,
        throttle,
        answer,
        throttled: Arc::default(),
    };
    let (sender, receiver): (Sender, _) = mpsc::channel(1);
    tokio::spawn(async move {
        // A member whose join is dropped half-way expires.
        let joined = tokio::select! {
            joined = Box::pin(hello::join(&consumer_groups, &context, &mut requests, &sender)) => joined,
            () = stopping.cancelled() => Err(status(&Error::NotReady)),
        };
        match joined {
            Ok(joined) => {
                Box::pin(Stream::new(context, joined, requests, share).run(&sender, &stopping))
                    .await;
            }
            // If the client has gone, nobody needs to hear of it.
            Err(refusal) => _ = sender.try_send(Err(refusal)),
        }
    }.boxed());
    ReceiverStream::new(receiver).boxed()
}
