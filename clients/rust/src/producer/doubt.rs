//! Whether the server that owes acks still serves: one that is cut off from the others may hold them back for as long as it
//! looks for a leader.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::time::Instant;

use crate::client::Client;
use crate::connection::Pool;
use crate::error::Error;

/// What is found out about a server while it owes an ack.
#[derive(Default)]
pub(super) struct Doubt {
    /// Since when it owes acks and is silent. Whoever gives one is well.
    since: Option<Instant>,
    check: Option<BoxFuture<'static, Error>>,
}

impl Doubt {
    /// Takes note of since when it owes acks and is silent.
    pub(super) fn note(&mut self, since: Option<Instant>, client: &Client, pool: &Arc<Pool>) {
        if self.since == since {
            return;
        }
        self.since = since;
        let (client, pool) = (client.clone(), Arc::clone(pool));
        self.check = since.map(|_| async move { client.outdone(&pool).await }.boxed());
    }

    /// Waits until it turns out that the server cannot serve while another one can. Safe to cancel: the check goes on.
    pub(super) async fn confirmed(&mut self) -> Error {
        match &mut self.check {
            Some(check) => check.await,
            None => futures::future::pending().await,
        }
    }
}
