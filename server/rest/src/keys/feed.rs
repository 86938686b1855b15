//! Gets the pages of a list, or the messages of a watch, in one form.

use std::{time::Duration, vec};

use bytes::Bytes;
use kelda_connect::{Messages, Room};
use kelda_proto::v1::{ListKeyRevisionsRequest, ListKeysRequest, WatchKeysRequest};
use prost::Message;
use tonic::Status;

use crate::{
    call::{Caller, decode, unexpected},
    status,
};

const LIST_KEYS: &str = "/kelda.v1.TableService/ListKeys";
const LIST_KEY_REVISIONS: &str = "/kelda.v1.TableService/ListKeyRevisions";
const WATCH_KEYS: &str = "/kelda.v1.TableService/WatchKeys";
/// Longest wait for a page in the middle of a list. Many proxies close a response after a minute of silence.
const PAGE_WAIT_SECONDS_MAX: u64 = 30;

#[derive(Debug)]
pub(super) enum Call {
    List(ListKeysRequest),
    Revisions(ListKeyRevisionsRequest),
    Watch(WatchKeysRequest),
}

pub(super) struct Feed {
    caller: Caller,
    call: Call,
    /// The stream of a watch, once it is open.
    messages: Option<Messages>,
    /// Counts the page of a list, whose call has ended while a slow client still reads it.
    room: Option<Room>,
}

pub(super) struct Page {
    /// They stay encoded, which takes far less memory.
    pub(super) entries: vec::IntoIter<Bytes>,
    /// Continues after the entries. `None` at the end of a list.
    pub(super) position: Option<String>,
    pub(super) is_current: bool,
    pub(super) topic_id: u64,
    pub(super) schema_version: i32,
}

/// `ListKeysResponse` or `ListKeyRevisionsResponse`.
#[derive(Message)]
struct Listed {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    entries: Vec<Bytes>,
    #[prost(string, optional, tag = "2")]
    next_page_token: Option<String>,
    #[prost(uint64, tag = "3")]
    topic_id: u64,
    #[prost(int32, tag = "4")]
    schema_version: i32,
}

/// `WatchKeysResponse`.
#[derive(Message)]
struct Watched {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    entries: Vec<Bytes>,
    #[prost(bool, tag = "2")]
    current: bool,
    #[prost(string, tag = "3")]
    resume_token: String,
    #[prost(uint64, tag = "4")]
    topic_id: u64,
    #[prost(int32, tag = "5")]
    schema_version: i32,
}

impl Feed {
    pub(super) fn new(caller: Caller, call: Call) -> Self {
        Self {
            caller,
            call,
            messages: None,
            room: None,
        }
    }

    pub(super) fn topic(&self) -> &str {
        match &self.call {
            Call::List(request) => &request.topic,
            Call::Revisions(request) => &request.topic,
            Call::Watch(request) => &request.topic,
        }
    }

    pub(super) fn is_watch(&self) -> bool {
        matches!(self.call, Call::Watch(_))
    }

    /// The page after a position, or the first one.
    pub(super) async fn page(&mut self, position: Option<&str>) -> Result<Page, Status> {
        if let Some(messages) = &mut self.messages {
            return watched(messages).await;
        }
        let (caller, token) = (self.caller.clone(), position.unwrap_or_default().to_owned());
        let room = self
            .room
            .insert(caller.backend.room(&caller.head.extensions));
        let messages = match &mut self.call {
            Call::List(request) => {
                request.page_token = token;
                caller.open(LIST_KEYS, request).await?
            }
            Call::Revisions(request) => {
                request.page_token = token;
                caller.open(LIST_KEY_REVISIONS, request).await?
            }
            Call::Watch(request) => {
                request.resume_token = token;
                let messages = caller.open(WATCH_KEYS, request).await?;
                return watched(self.messages.insert(messages)).await;
            }
        };
        let message = messages.single().await?;
        room.take(message.len())?;
        let listed: Listed = decode(message)?;
        Ok(Page {
            entries: listed.entries.into_iter(),
            position: listed.next_page_token,
            is_current: false,
            topic_id: listed.topic_id,
            schema_version: listed.schema_version,
        })
    }

    /// As [`Self::page`], but a quota or an election only delays a list, as it would a stream.
    pub(super) async fn later_page(&mut self, position: &str) -> Result<Page, Status> {
        let mut seconds_left = if self.is_watch() {
            0
        } else {
            PAGE_WAIT_SECONDS_MAX
        };
        loop {
            let refusal = match self.page(Some(position)).await {
                Ok(page) => return Ok(page),
                Err(refusal) => refusal,
            };
            let seconds = status::retry_seconds(&refusal).map(|it| it.max(1));
            let seconds = seconds.filter(|it| *it <= seconds_left).ok_or(refusal)?;
            seconds_left -= seconds;
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
    }
}

async fn watched(messages: &mut Messages) -> Result<Page, Status> {
    let watched: Watched = decode(messages.next().await?.ok_or_else(unexpected)?)?;
    Ok(Page {
        entries: watched.entries.into_iter(),
        position: Some(watched.resume_token),
        is_current: watched.current,
        topic_id: watched.topic_id,
        schema_version: watched.schema_version,
    })
}
