//! The topic that a producer writes to.

use std::sync::Arc;

use super::ProducerOptions;
use super::stream::{Session, Stream, Welcome};
use crate::client::Client;
use crate::connection::Pool;
use crate::error::Error;

/// Where streams are opened.
pub(super) struct Target {
    pub(super) client: Client,
    pub(super) topic: String,
    pub(super) options: ProducerOptions,
}

impl Target {
    /// Opens a stream on the connections in use, or on new ones if those of generation `failed` still are. Says on
    /// which it tried.
    pub(super) async fn open(
        &self,
        failed: Option<u64>,
        session: Session,
    ) -> Result<Attempt, Error> {
        let pool = match failed {
            Some(failed) => self.client.replace(failed).await?,
            None => self.client.pool(),
        };
        let (client, on) = (&self.client, Arc::clone(&pool));
        let opened = Stream::open(client, on, &self.topic, &self.options, session).await;
        Ok((pool, opened))
    }
}

/// Connections, and what opening a stream on them came to.
pub(super) type Attempt = (Arc<Pool>, Result<(Stream, Welcome), Error>);
