//! Messages for a member that its connection has not taken yet. Records are read only while it is empty.

use std::collections::VecDeque;

use bytes::Bytes;
use kelda_proto::v1::{GroupRecords, SubscribeResponse, subscribe_response::Event};

use super::credit::Credits;
use crate::rpc::encoded::Encoded;

/// With so many bytes in it, the member's messages are not read: each could add a confirm.
const BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Outbox {
    /// Each with the bytes that it counts for.
    messages: VecDeque<(Bytes, usize)>,
    /// Without records, which have room of their own.
    bytes: usize,
    pub(super) credit: Credits,
}

impl Outbox {
    pub(super) fn add(&mut self, event: Event) {
        let message = Encoded::from(SubscribeResponse { event: Some(event) }).framed();
        let bytes = message.len() + size_of::<Bytes>();
        self.bytes += bytes;
        self.messages.push_back((message, bytes));
    }

    /// `records` are those that are encoded already.
    pub(super) fn add_records(&mut self, mut event: GroupRecords, records: Bytes) {
        self.credit.spend(event.credit.get_or_insert_default());
        let message = SubscribeResponse {
            event: Some(Event::Records(event)),
        };
        self.messages
            .push_back((Encoded { message, records }.framed(), 0));
    }

    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let (message, bytes) = self.messages.pop_front()?;
        self.bytes -= bytes;
        Some(message)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }
}
