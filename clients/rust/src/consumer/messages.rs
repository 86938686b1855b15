//! One consume stream: its start, its messages, and silence.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use kelda_proto::v1::consume_response::Event;
use kelda_proto::v1::{ConsumeRequest, ConsumeResponse, ConsumeStarted};
use tokio::time::{Instant, sleep_until};
use tonic::Streaming;

use crate::client::consume_service;
use crate::error::Error;
use crate::transport::Channel;

/// Silence of this many heartbeat intervals means that the stream is dead.
const SILENT_INTERVALS_MAX: u32 = 3;

pub(super) type Opened = (Box<Messages>, ConsumeStarted);

/// An open stream.
pub(super) struct Messages {
    incoming: Streaming<ConsumeResponse>,
    silence_max: Duration,
    /// Set by the first wait for the next message.
    silent_at: Option<Instant>,
    /// Set once that time has passed.
    extension: Option<BoxFuture<'static, Error>>,
    channel: Arc<Channel>,
}

impl Messages {
    pub(super) async fn open(
        channel: Arc<Channel>,
        request: ConsumeRequest,
    ) -> Result<Opened, Error> {
        let has_filter = !request.filter.is_empty();
        let mut service = consume_service(Channel::clone(&channel));
        let mut incoming = service.consume(request).await?.into_inner();
        let first = incoming.message().await?.ok_or_else(Error::ended)?;
        let Some(Event::Started(started)) = first.event else {
            return Err(Error::Protocol {
                detail: "a stream did not begin with Started",
            });
        };
        if started.heartbeat_interval_ms <= 0 {
            return Err(Error::Protocol {
                detail: "a heartbeat interval is not positive",
            });
        }
        if has_filter && !started.filtered {
            return Err(Error::Unsupported { feature: "filter" });
        }
        let interval = Duration::from_millis(started.heartbeat_interval_ms.unsigned_abs().into());
        let messages = Messages {
            incoming,
            silence_max: interval * SILENT_INTERVALS_MAX,
            silent_at: None,
            extension: None,
            channel,
        };
        Ok((Box::new(messages), started))
    }

    /// The next message. Safe to cancel.
    pub(super) async fn next(&mut self) -> Result<ConsumeResponse, Error> {
        let after = self.silence_max;
        let silent_at = *self.silent_at.get_or_insert_with(|| Instant::now() + after);
        let silence = async {
            sleep_until(silent_at).await;
            let extension = || self.channel.extension(after);
            self.extension.get_or_insert_with(extension).await
        };
        let heard = tokio::select! {
            biased;
            message = self.incoming.message() => message.map_err(Error::from),
            error = silence => Err(error),
        };
        (self.silent_at, self.extension) = (None, None);
        heard?.ok_or_else(Error::ended)
    }
}
