//! A local map that follows a topic. `rows` is the map; this file has the task that reads into it.

mod rows;

use std::convert::Infallible;
use std::sync::Arc;

use kelda_proto::v1::{ConsumeRequest, ErrorReason, ListOffsetsRequest, StartPosition};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::client::{Client, FOREVER};
use crate::consumer::Consumer;
use crate::error::Error;
use crate::log::{self, Limiter};
use crate::reader::{HEARTBEAT_INTERVAL_MS, Record};
use crate::retry::{Backoff, pause_for};
use rows::Rows;

/// The rows, or the error that has ended the table.
type Shared = watch::Sender<Result<Rows, Error>>;

/// The newest record of each key of a topic, in the memory of this process. Made by [`Client::table`].
///
/// It reads as a following [`crate::Reader`] does, so it needs no key index. If it has missed deletions, or its topic was
/// replaced, it starts again, and keeps its old records until the new ones are current. Any other error of the reader ends it,
/// and its calls then return that error. Dropping it closes it.
pub struct Table {
    client: Client,
    topic: String,
    shared: Arc<Shared>,
    task: AbortHandle,
}

impl Client {
    /// Starts to read `topic` into a local table. [`Table::sync`] waits until that is complete.
    ///
    /// # Errors
    /// Those of the first stream, such as an unknown topic; [`Error::ClientClosed`].
    pub async fn table(&self, topic: &str) -> Result<Table, Error> {
        let consumer = open(self, topic).await?;
        let mut closing = self.parts.add_member()?;
        let shared = Arc::new(Shared::new(Ok(Rows::default())));
        let (client, name, rows) = (self.clone(), topic.to_owned(), Arc::clone(&shared));
        let task = tokio::spawn(async move {
            let error = tokio::select! {
                Err(error) = follow(&client, &name, consumer, &rows) => {
                    log::warn(&format!("the table of {name} has ended: {error}"));
                    error
                }
                _ = closing.changed() => Error::ClientClosed,
            };
            rows.send_modify(|it| *it = Err(error));
        });
        Ok(Table {
            client: self.clone(),
            topic: topic.to_owned(),
            shared,
            task: task.abort_handle(),
        })
    }
}

impl Table {
    /// Returns the newest record of a key, or nothing if the table lacks it. Its offset is the key's revision.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Record>, Error> {
        self.read(|rows| rows.shown().get(key.as_ref()).cloned())
    }

    /// Returns the number of keys.
    pub fn size(&self) -> Result<usize, Error> {
        self.read(|rows| rows.shown().len())
    }

    /// Returns the records of all keys, in any order. They share their bytes with the table.
    pub fn records(&self) -> Result<Vec<Record>, Error> {
        self.read(|rows| rows.shown().values().cloned().collect())
    }

    /// Whether it is connected, and has read up to the ends that it saw when it connected. Otherwise keys may be missing or old.
    pub fn is_current(&self) -> bool {
        self.read(Rows::is_current) == Ok(true)
    }

    /// Waits until it is current, and has all that was written before this call.
    ///
    /// # Errors
    /// The one that has ended the table; those of asking for the ends; [`Error::Timeout`] after a
    /// [`crate::Options::call_timeout`] of your own.
    pub async fn sync(&self) -> Result<(), Error> {
        let options = self.client.options();
        let after = match options.has_time_limit() {
            true => options.call_timeout,
            false => FOREVER,
        };
        let synced = timeout(after, Box::pin(self.catch_up())).await;
        synced.map_err(|_| Error::Timeout { after })?
    }

    /// Stops reading and frees the records. Later calls fail with [`Error::TableClosed`].
    pub fn close(&self) {
        self.task.abort();
        self.shared.send_modify(|it| *it = Err(Error::TableClosed));
    }

    async fn catch_up(&self) -> Result<(), Error> {
        let request = ListOffsetsRequest {
            topic: self.topic.clone(),
            position: Some(StartPosition::latest()),
            ..Default::default()
        };
        let (topics, mut changes) = (self.client.topics(), self.shared.subscribe());
        loop {
            let topic_id = self.read(|rows| rows.topic_id)?;
            let ends = topics.list_offsets_with(request.clone()).await?;
            // If the table starts again, these ends may be those of another topic.
            while self.read(|rows| rows.topic_id)? == topic_id {
                if self.read(|rows| rows.has_reached(&ends))? {
                    change(&self.shared, |rows| rows.trim_to(&ends));
                    return Ok(());
                }
                changes.changed().await.map_err(|_| Error::TableClosed)?;
            }
        }
    }

    fn read<T>(&self, look: impl FnOnce(&Rows) -> T) -> Result<T, Error> {
        self.shared
            .borrow()
            .as_ref()
            .map(look)
            .map_err(Error::clone)
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn change(shared: &Shared, change: impl FnOnce(&mut Rows)) {
    shared.send_if_modified(|rows| rows.as_mut().map(change).is_ok());
}

async fn open(client: &Client, topic: &str) -> Result<Consumer, Error> {
    let request = ConsumeRequest {
        topic: topic.to_owned(),
        follow: true,
        heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
        ..Default::default()
    };
    client.consume(request).await
}

async fn follow(
    client: &Client,
    topic: &str,
    mut consumer: Consumer,
    shared: &Shared,
) -> Result<Infallible, Error> {
    use ErrorReason::{DeletionsMissed, OffsetOutOfRange, TopicReplaced, UnknownTopic};
    let options = client.options();
    let (mut backoff, mut log) = (Backoff::new(options.retry), Limiter::default());
    let may_pass = |it: &Error| it.retryable() || options.may_outlast(it);
    loop {
        let Err(error) = read(&mut consumer, shared).await;
        // A deleted topic may have a successor by now.
        let Some(DeletionsMissed | OffsetOutOfRange | TopicReplaced | UnknownTopic) =
            error.reason()
        else {
            return Err(error);
        };
        change(shared, |rows| {
            if !rows.is_rebuilding() {
                backoff.reset();
            }
            rows.rebuild();
        });
        consumer = loop {
            pause_for(backoff.pause(None)).await;
            match open(client, topic).await {
                Err(error) if consumer.is_endless() && may_pass(&error) => {}
                opened => break opened?,
            }
        };
        log.warn(format!("the table of {topic} starts again: {error}"));
    }
}

async fn read(consumer: &mut Consumer, shared: &Shared) -> Result<Infallible, Error> {
    let mut event = None;
    loop {
        change(shared, |rows| rows.take(event, consumer));
        event = consumer.step().await?;
    }
}
