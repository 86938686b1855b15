//! Whether the server that owes acks still serves: one that is cut off from the others may hold them back for as long as it
//! looks for a leader.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, timeout_at};

use super::stream::Stream;
use crate::client::Client;
use crate::error::Error;

/// What is found out about a server while it owes an ack.
#[derive(Default)]
pub(super) struct Doubt {
    /// Since when it owes acks and is silent. Whoever gives one is well.
    since: Option<Instant>,
    check: Option<BoxFuture<'static, Error>>,
}

impl Doubt {
    /// Takes note of since when it owes acks and is silent. It may be so for `time`.
    pub(super) fn note(
        &mut self,
        since: Option<Instant>,
        time: Duration,
        client: &Client,
        stream: &Stream,
    ) {
        if self.since == since {
            return;
        }
        self.since = since;
        self.check = since.map(|since| {
            let (client, pool) = (client.clone(), Arc::clone(&stream.pool));
            let channel = Arc::clone(&stream.channel);
            async move {
                match timeout_at(since + time, client.outdone(&pool)).await {
                    Ok(error) => error,
                    Err(_) => channel.extension(time).await,
                }
            }
            .boxed()
        });
    }

    /// Waits until the server has been silent for too long, or cannot serve while another one can. Safe to cancel: the check goes on.
    pub(super) async fn confirmed(&mut self) -> Error {
        match &mut self.check {
            Some(check) => check.await,
            None => futures::future::pending().await,
        }
    }
}
