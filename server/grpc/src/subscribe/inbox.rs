//! A member's commits, settles and revoke_dones on their way to the coordinator. One call is under way at a time, which keeps their
//! order; all that comes meanwhile goes into the next.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_broker::{ConsumerGroupCaller, Error, Submitted};
use kelda_proto::{
    internal::v1::UnmatchedRecords,
    v1::{Settlement, SubscribeConfirm, SubscribeSettle, subscribe_request::Message},
};
use tokio::time::sleep;

use super::Slot;
use crate::groups::outcome;

/// With so many bytes waiting, the member's messages are not read.
const BYTES_MAX: usize = 64 << 10;
/// What a message counts for beside its encoded size.
const MESSAGE_BYTES: usize = 64;
/// A member that commits without waiting for the confirm gets so long to commit more. Each write costs every replica an fsync.
const LINGER: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Inbox {
    waiting: Vec<Submitted>,
    /// The stream's own report, for the next call.
    pub(super) unmatched: Vec<UnmatchedRecords>,
    /// The stream's own extensions, for the next call.
    pub(super) extensions: Vec<Settlement>,
    bytes: usize,
    /// Whether all that waits are commits that came during a call.
    may_linger: bool,
    pub(super) call: Slot<Result<Vec<SubscribeConfirm>, Error>>,
}

impl Inbox {
    pub(super) fn add(&mut self, submitted: Submitted) {
        self.bytes += submitted.message.encoded_len() + MESSAGE_BYTES;
        let is_first_or_next = self.waiting.is_empty() || self.may_linger;
        let is_commit = matches!(submitted.message, Message::Commit(_));
        self.may_linger = is_first_or_next && is_commit && !self.call.is_free();
        self.waiting.push(submitted);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.unmatched.is_empty() && self.extensions.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// Starts the next call if it is time. Returns whether one is under way.
    pub(super) fn start(&mut self, caller: &ConsumerGroupCaller) -> bool {
        if self.call.is_free() && !self.is_empty() {
            if std::mem::take(&mut self.may_linger) && !self.is_full() {
                self.call.start(sleep(LINGER).map(|()| Ok(Vec::new())));
                return true;
            }
            self.bytes = 0;
            self.call.start(submit(
                caller.clone(),
                std::mem::take(&mut self.waiting),
                std::mem::take(&mut self.unmatched),
                std::mem::take(&mut self.extensions),
            ));
        }
        !self.call.is_free()
    }
}

async fn submit(
    caller: ConsumerGroupCaller,
    mut messages: Vec<Submitted>,
    unmatched: Vec<UnmatchedRecords>,
    extensions: Vec<Settlement>,
) -> Result<Vec<SubscribeConfirm>, Error> {
    let id = |submitted: &Submitted| match &submitted.message {
        Message::Commit(commit) => Some(commit.correlation_id),
        Message::Settle(settle) => Some(settle.correlation_id),
        _ => None,
    };
    let mut ids: Vec<_> = messages.iter().map(id).collect();
    // First, so that the member's own extensions win. It gets no confirm of these.
    if !extensions.is_empty() {
        let message = Message::Settle(SubscribeSettle {
            correlation_id: 0,
            settlements: extensions,
        });
        let unchecked = Vec::new();
        messages.insert(0, Submitted { message, unchecked });
        ids.insert(0, None);
    }
    let outcomes = ids
        .into_iter()
        .zip(caller.submit(messages, unmatched).await?);
    let confirms = outcomes.filter_map(|(id, it)| {
        Some(SubscribeConfirm {
            correlation_id: id?,
            outcome: Some(outcome(it)),
        })
    });
    Ok(confirms.collect())
}
