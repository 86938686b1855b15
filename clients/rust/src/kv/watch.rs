//! A watch of keys, over one stream after another.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use kelda_proto::v1::watch_keys_request::Keys;
use kelda_proto::v1::{WatchKeysRequest, WatchKeysResponse};
use tonic::Streaming;

use super::{Entry, Kv, copy};
use crate::client::{Client, table_service};
use crate::credentials::CredentialsVersion;
use crate::error::Error;
use crate::retry::{Patience, pause_for};
use crate::transport::Channel;

/// Three heartbeat intervals.
const SILENCE_MAX: Duration = Duration::from_secs(15);

type Opened = (Streaming<WatchKeysResponse>, Arc<Channel>);

/// The events of a watch. It resumes as a following [`crate::Reader`] does, and ends only after an error. After the reason
/// `DeletionsMissed`, discard its entries and watch again.
pub type KeyEvents = BoxStream<'static, Result<KeyEvent, Error>>;

/// An event of a watch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum KeyEvent {
    /// A value or a deletion. Those of one key come in order.
    Entry(Entry),
    /// The watcher now has all that was written before it began. This comes once.
    Current,
}

struct Watch {
    client: Client,
    /// That of the next stream.
    request: WatchKeysRequest,
    patience: Patience,
    /// Connections of the last stream, or attempt to open one.
    generation: u64,
    /// The credentials as they were before that.
    credentials: CredentialsVersion,
    /// The rest of the last message.
    ready: VecDeque<KeyEvent>,
    was_current: bool,
}

impl Kv {
    /// Streams the present value of a key, and then its changes.
    ///
    /// # Errors
    /// Those of the first stream, such as an unknown topic.
    pub async fn watch(&self, key: impl AsRef<[u8]>) -> Result<KeyEvents, Error> {
        let request = WatchKeysRequest {
            keys: Some(Keys::Key(copy(key))),
            ..Default::default()
        };
        self.watch_with(request).await
    }

    /// As [`Kv::watch`], for all keys that start with `prefix`.
    pub async fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<KeyEvents, Error> {
        let request = WatchKeysRequest {
            keys: Some(Keys::Prefix(copy(prefix))),
            ..Default::default()
        };
        self.watch_with(request).await
    }

    /// As [`Kv::watch`], with a whole request, which can ask for changes only. It fills in the topic.
    pub async fn watch_with(&self, request: WatchKeysRequest) -> Result<KeyEvents, Error> {
        let options = self.client.options();
        let mut watch = Watch {
            client: self.client.clone(),
            request: WatchKeysRequest {
                topic: self.topic.clone(),
                topic_id: self.topic_id.or(request.topic_id),
                ..request
            },
            patience: Patience::new(options, format!("the watch of {}", self.topic)),
            generation: 0,
            credentials: self.client.credentials_version(),
            ready: VecDeque::new(),
            was_current: false,
        };
        let opened = watch.open(None).await?;
        watch.patience.follow(options);
        let events = stream::try_unfold((watch, opened), |(mut watch, mut opened)| async move {
            let event = watch.next(&mut opened).await?;
            Ok(Some((event, (watch, opened))))
        });
        Ok(events.boxed())
    }
}

impl Watch {
    async fn next(&mut self, opened: &mut Opened) -> Result<KeyEvent, Error> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(event);
            }
            match opened.1.receive(&mut opened.0, SILENCE_MAX).await {
                Ok(message) => {
                    self.patience.progressed();
                    self.take(message)?;
                }
                Err(error) => *opened = self.open(Some(error)).await?,
            }
        }
    }

    fn take(&mut self, message: WatchKeysResponse) -> Result<(), Error> {
        self.request.resume_token = message.resume_token;
        for entry in message.entries {
            let entry = Entry::new(entry, message.topic_id, message.schema_version)?;
            self.ready.push_back(KeyEvent::Entry(entry));
        }
        if message.current && !std::mem::replace(&mut self.was_current, true) {
            self.ready.push_back(KeyEvent::Current);
        }
        Ok(())
    }

    /// Opens the first stream, or the one after a failure, and takes its first message.
    async fn open(&mut self, mut failure: Option<Error>) -> Result<Opened, Error> {
        let is_patient = failure.is_some() && self.patience.is_endless();
        loop {
            let mut failed = None;
            if let Some(error) = failure {
                let error = self.client.renew(error, self.credentials);
                failed = error.blames_server().then_some(self.generation);
                let asked = error.retry_after();
                let pause = match is_patient && self.client.options().may_outlast(&error) {
                    true => self.patience.outlast(error)?,
                    false => self.patience.pause(error, asked)?,
                };
                pause_for(pause).await;
            }
            self.credentials = self.client.credentials_version();
            let request = self.request.clone();
            let open = |channel: Arc<Channel>| async move {
                let mut service = table_service(Channel::clone(&channel));
                let mut stream = service.watch_keys(request).await?.into_inner();
                let first = channel.receive(&mut stream, SILENCE_MAX).await?;
                Ok::<_, Error>((first, (stream, channel)))
            };
            let opening = self.client.open(failed, self.patience.time_left(), open);
            let (generation, opened) = Box::pin(opening).await;
            self.generation = generation;
            match opened {
                Ok((first, opened)) => {
                    self.patience.opened();
                    self.take(first)?;
                    return Ok(opened);
                }
                Err(error) => failure = Some(error),
            }
        }
    }
}
