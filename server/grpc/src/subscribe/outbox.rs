//! Messages for a member that its connection has not taken yet. Records are read only while it is empty.

use std::collections::VecDeque;

use bytes::Bytes;
use kelda_proto::v1::{GroupRecords, SubscribeResponse, subscribe_response::Event};

use super::{credit::Credits, transit::Transit};
use crate::encoded::Encoded;

/// With so many bytes in it, the member's messages are not read: each could add a confirm.
const BYTES_MAX: usize = 64 << 10;
/// Messages of so many bytes in all go out in one write.
const JOINED_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Outbox {
    /// Each with the bytes that it counts for.
    messages: VecDeque<(Bytes, usize)>,
    /// Without records, which have room of their own.
    bytes: usize,
    pub(super) credit: Credits,
    pub(super) transit: Transit,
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

    /// The next message, or several small ones.
    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let mut size = 0;
        let fitting = self.messages.iter().take_while(|(message, _)| {
            size += message.len();
            size <= JOINED_BYTES_MAX
        });
        let count = fitting.count();
        if count <= 1 {
            return self.pop_one();
        }
        let messages: Vec<_> = (0..count).filter_map(|_| self.pop_one()).collect();
        Some(messages.concat().into())
    }

    fn pop_one(&mut self) -> Option<Bytes> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_messages_are_joined_in_order_and_a_large_one_goes_alone() {
        let mut outbox = Outbox::default();
        outbox.add(Event::Confirm(Default::default()));
        for bytes in [1, JOINED_BYTES_MAX, 2] {
            outbox.add_records(GroupRecords::default(), vec![0; bytes].into());
        }
        let each = Vec::from_iter(outbox.messages.iter().map(|it| it.0.to_vec()));
        for joined in [0..2, 2..3, 3..4] {
            assert_eq!(outbox.pop().unwrap(), each[joined].concat());
        }
        assert_eq!((outbox.pop(), outbox.bytes), (None, 0));
    }
}
