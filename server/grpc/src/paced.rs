//! Reads the appends of a produce stream as fast as its quotas allow. A stream waits before it reads an append, so meanwhile it
//! has no room among the requests of the node.

use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::Received;
use kelda_broker::{Throttle, Throttled};
use kelda_legacy::old_form;
use kelda_proto::v1::ProduceStreamRequest;
use kelda_types::Amount;
use tonic::Status;

use super::framing::Requests;

/// See the module.
pub(super) struct Paced {
    requests: Requests,
    room: Arc<Received>,
    throttled: Arc<Throttled>,
    state: State,
}

/// News of a stream.
pub(super) enum Next {
    /// A message, and the estimate with which the quotas have counted it.
    Message(ProduceStreamRequest, Amount),
    /// The next message has waited, and must wait on.
    Throttled,
    /// The client has closed its side.
    End,
}

/// How far the next message is.
enum State {
    New,
    Waiting(BoxFuture<'static, ()>),
    Admitted(Amount),
}

impl Paced {
    pub(super) fn new(requests: Requests, room: Arc<Received>) -> Self {
        Self {
            requests,
            room,
            throttled: Arc::default(),
            state: State::New,
        }
    }

    /// Takes the time that the stream has waited.
    pub(super) fn take_throttled_ms(&self) -> i64 {
        self.throttled.take_ms()
    }

    /// Safe to cancel.
    pub(super) async fn next(&mut self, throttle: &Throttle, topic: &str) -> Result<Next, Status> {
        let Some(length) = self.requests.announced().await? else {
            return Ok(Next::End);
        };
        let estimate = loop {
            let has_waited = match &mut self.state {
                State::New => false,
                State::Waiting(pause) => {
                    pause.await;
                    true
                }
                State::Admitted(estimate) => break *estimate,
            };
            match throttle.admit_append(topic, length, has_waited) {
                Ok(estimate) => self.state = State::Admitted(estimate),
                Err(exceeded) => {
                    self.room.pause();
                    let (throttle, throttled) = (throttle.clone(), Arc::clone(&self.throttled));
                    let pause = async move { throttle.pause(exceeded, &throttled).await };
                    self.state = State::Waiting(pause.boxed());
                    if has_waited {
                        return Ok(Next::Throttled);
                    }
                }
            }
        };
        let message = self
            .requests
            .checked_message(old_form::produce_stream)
            .await?;
        self.state = State::New;
        Ok(message.map_or(Next::End, |it| Next::Message(it, estimate)))
    }
}
