//! Reads the appends of a produce stream as fast as its quotas allow. A stream waits before it reads an append, so meanwhile it
//! has no room among the requests of the node: its bytes count as unread.

use std::sync::Arc;

use futures::{
    FutureExt as _,
    future::{BoxFuture, Either},
};
use kelda_broker::{Throttle, Throttled};
use kelda_proto::v1::ProduceStreamRequest;
use kelda_types::Amount;
use tonic::{Status, body::Body};

use super::{framing::Requests, produce_decoder::Decoder};

/// See the module.
pub(super) struct Paced {
    requests: Requests,
    decoder: Decoder,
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
    Decoding(
        BoxFuture<'static, Result<ProduceStreamRequest, Status>>,
        Amount,
    ),
}

impl Paced {
    pub(super) fn new(requests: Requests, decoder: Decoder) -> Self {
        Self {
            requests,
            decoder,
            throttled: Arc::default(),
            state: State::New,
        }
    }

    /// Takes the time that the stream has waited.
    pub(super) fn take_throttled_ms(&self) -> i64 {
        self.throttled.take_ms()
    }

    /// Whether its next message waits for a quota or for a turn.
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting(_) | State::Decoding(..))
    }

    /// Drops all that it has not handed out.
    pub(super) fn discard(&mut self) {
        self.requests = Requests::new(Body::empty());
        self.state = State::New;
    }

    /// Safe to cancel. The caller must be done with the records of the message before.
    pub(super) async fn next(&mut self, throttle: &Throttle, topic: &str) -> Result<Next, Status> {
        loop {
            match &mut self.state {
                State::New | State::Waiting(_) => {
                    self.decoder.room.release_decoded();
                    if let Some(news) = self.admit(throttle, topic).await? {
                        return Ok(news);
                    }
                }
                &mut State::Admitted(estimate) => {
                    let Some(encoded) = self.requests.encoded().await? else {
                        return Ok(Next::End);
                    };
                    self.state = State::New;
                    match self.decoder.decode(encoded) {
                        Either::Left(done) => {
                            return Ok(Next::Message(done.into_inner()?, estimate));
                        }
                        Either::Right(later) => self.state = State::Decoding(later, estimate),
                    }
                }
                State::Decoding(decoding, estimate) => {
                    let (decoded, estimate) = (decoding.await, *estimate);
                    self.state = State::New;
                    return Ok(Next::Message(decoded?, estimate));
                }
            }
        }
    }

    /// Asks the quotas about the next message, after its pause if it has one. Returns the news for the caller, if there are any.
    async fn admit(&mut self, throttle: &Throttle, topic: &str) -> Result<Option<Next>, Status> {
        let Some(length) = self.requests.announced().await? else {
            return Ok(Some(Next::End));
        };
        let has_waited = matches!(self.state, State::Waiting(_));
        if let State::Waiting(pause) = &mut self.state {
            pause.await;
        }
        match throttle.admit_append(topic, length, has_waited) {
            Ok(estimate) => {
                self.state = State::Admitted(estimate);
                Ok(None)
            }
            Err(exceeded) => {
                self.decoder.room.pause();
                let (throttle, throttled) = (throttle.clone(), Arc::clone(&self.throttled));
                let pause = async move { throttle.pause(exceeded, &throttled).await };
                self.state = State::Waiting(pause.boxed());
                Ok(has_waited.then_some(Next::Throttled))
            }
        }
    }
}
