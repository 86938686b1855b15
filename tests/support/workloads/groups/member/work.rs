//! What a member remembers from stream to stream, and what it sends.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_proto::v1::{
    AssignedPartition, Credit, GroupOffset, GroupRecords, OffsetRange, SettleAction, Settlement,
    SubscribeCommit, SubscribeConfirm, SubscribeHello, SubscribeResponse, SubscribeRevokeDone,
    SubscribeSettle, SubscribeWelcome, subscribe_request::Message,
    subscribe_response::Event as Response,
};

use super::{
    super::{
        TOPIC,
        checker::{Answer, Event, Mode, Ticket},
        journal::Pen,
    },
    Order, Profile,
};

/// What [`Order::Shorten`] leaves of a lease.
const SHORT_LEASE_MS: i64 = 1500;
/// The correlation id of that message.
const SHORTENING: u64 = u64::MAX;

/// A member of one consumer group.
pub(super) struct Work {
    pub(super) pen: Pen,
    /// For its next stream.
    pub(super) hello: SubscribeHello,
    pub(super) order: Order,
    pub(super) outbox: Vec<Message>,
    profile: Profile,
    mode: Mode,
    credit: i64,
    ticks: u32,
    /// Whether the journal has the [`Event::Full`] of this order.
    is_full: bool,
    /// Whether it holds a record that has failed before. If that is a suspect, it gets no other.
    holds_retry: bool,
    /// LOG: the first offset that is not processed, by partition and epoch.
    next: BTreeMap<(i32, u64), i64>,
    /// Processed, and not yet acked or committed.
    held: Vec<Ticket>,
    /// By correlation id. Each has a message of its own, so that the answer is about it alone.
    unanswered: BTreeMap<u64, Ticket>,
    correlation_id: u64,
    revoked: Vec<AssignedPartition>,
}

impl Work {
    pub(super) fn new(profile: &Profile, mode: Mode) -> Self {
        Self {
            pen: Pen::new(&profile.journal, mode, profile.id),
            hello: profile.hello(mode),
            order: Order::Work,
            outbox: Vec::new(),
            profile: profile.clone(),
            mode,
            credit: profile.window,
            ticks: 0,
            is_full: false,
            holds_retry: false,
            next: BTreeMap::new(),
            held: Vec::new(),
            unanswered: BTreeMap::new(),
            correlation_id: 0,
            revoked: Vec::new(),
        }
    }

    /// Brings a new stream to where the last one was.
    pub(super) fn welcomed(&mut self, welcome: &SubscribeWelcome) {
        self.pen.write(Event::Joined {
            resumed: welcome.resumed,
        });
        self.hello.resume_token.clone_from(&welcome.resume_token);
        self.outbox.clear();
        self.revoked.clear();
        for ticket in std::mem::take(&mut self.unanswered).into_values() {
            self.send(ticket);
        }
        let credit = std::mem::take(&mut self.credit);
        self.raise_credit(credit);
        if self.order == Order::Shorten {
            self.obey(Order::Shorten);
        }
    }

    pub(super) fn obey(&mut self, order: Order) {
        (self.order, self.is_full) = (order, false);
        if order == Order::Leave {
            self.settle();
        }
        if order == Order::Shorten && self.mode != Mode::Log {
            let shorten = |it: &Ticket| settlement(*it, SettleAction::Extend, Some(SHORT_LEASE_MS));
            let settlements = self.held.iter().map(shorten).collect();
            self.outbox.push(Message::Settle(SubscribeSettle {
                correlation_id: SHORTENING,
                settlements,
            }));
        } else {
            self.pen.write(Event::Obeyed);
        }
    }

    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        let is_due = self.ticks.is_multiple_of(self.profile.settle_ticks);
        let order = match self.order {
            Order::HoldRetry if self.mode == Mode::Log || self.holds_retry => Order::Hold,
            Order::HoldRetry => Order::Work,
            order => order,
        };
        if is_due && !matches!(order, Order::Hold | Order::Shorten) {
            self.settle();
        }
        if !self.revoked.is_empty() && matches!(order, Order::Work | Order::Stall) {
            self.settle();
            let partitions = std::mem::take(&mut self.revoked);
            self.outbox
                .push(Message::RevokeDone(SubscribeRevokeDone { partitions }));
        }
        if matches!(order, Order::Work | Order::Cling) {
            self.raise_credit(self.profile.window);
        } else if (self.credit <= 0 || self.holds_retry) && !self.is_full {
            self.is_full = true;
            self.pen.write(Event::Full(self.held.clone()));
        }
    }

    pub(super) fn receive(&mut self, response: SubscribeResponse) {
        match response.event {
            Some(Response::Records(records)) if self.order != Order::Leave => self.process(records),
            Some(Response::Assign(assign)) => {
                let start = |it: &AssignedPartition| Ticket {
                    partition: it.partition,
                    grant: it.epoch,
                    offset: it.offset(),
                };
                self.pen.write(Event::Assigned(
                    assign.partitions.iter().map(start).collect(),
                ));
            }
            Some(Response::Revoke(revoke)) => self.revoked.extend(revoke.partitions),
            Some(Response::Confirm(confirm)) => self.confirmed(confirm),
            _ => {}
        }
    }

    fn process(&mut self, records: GroupRecords) {
        let partition = records.partition;
        let grant = if self.mode == Mode::Log {
            records.epoch
        } else {
            records.lease_id
        };
        self.hello.last_lease_id = records.lease_id;
        let text = |bytes: Option<Bytes>| {
            String::from_utf8_lossy(&bytes.unwrap_or_default())
                .trim_end()
                .to_owned()
        };
        for consumed in records.records {
            self.credit -= 1;
            self.holds_retry |= consumed.delivery_count > 1;
            let ticket = Ticket {
                partition,
                grant,
                offset: consumed.offset,
            };
            let record = consumed.record.unwrap_or_default();
            self.pen.write(Event::Delivered {
                ticket,
                key: text(record.key),
                value: text(record.value),
            });
            if self.mode == Mode::Log {
                assert!(self.credit >= 0, "{ticket:?} overdraws the credit");
                let next = self.next.entry((partition, grant)).or_default();
                if ticket.offset < *next {
                    continue;
                }
                *next = ticket.offset + 1;
                self.held
                    .retain(|it| (it.partition, it.grant) != (partition, grant));
            }
            self.held.push(ticket);
        }
    }

    fn confirmed(&mut self, confirm: SubscribeConfirm) {
        if confirm.correlation_id == SHORTENING {
            return self.pen.write(Event::Obeyed);
        }
        let (oldest, ticket) = self
            .unanswered
            .pop_first()
            .expect("a confirm answers something");
        assert_eq!(confirm.correlation_id, oldest, "confirms come in order");
        let outcome = confirm.outcome.unwrap_or_default();
        let answer = match (outcome.accepted_count, outcome.refused_indexes.len()) {
            (0, 0) => Answer::NoEffect,
            (0, _) => Answer::Refused,
            _ => Answer::Taken,
        };
        self.pen.write(Event::Answered(ticket, answer));
    }

    fn raise_credit(&mut self, to: i64) {
        if self.credit < to {
            self.outbox.push(Message::Credit(Credit {
                records: to - self.credit,
                bytes: 0,
            }));
            self.credit = to;
        }
    }

    fn settle(&mut self) {
        self.holds_retry = false;
        for ticket in std::mem::take(&mut self.held) {
            self.send(ticket);
        }
    }

    fn send(&mut self, ticket: Ticket) {
        self.pen.write(Event::Sent(ticket));
        self.correlation_id += 1;
        let correlation_id = self.correlation_id;
        self.unanswered.insert(correlation_id, ticket);
        self.outbox.push(if self.mode == Mode::Log {
            let offsets = vec![GroupOffset {
                topic: TOPIC.to_owned(),
                partition: ticket.partition,
                offset: ticket.offset + 1,
                epoch: ticket.grant,
                ..Default::default()
            }];
            Message::Commit(SubscribeCommit {
                correlation_id,
                offsets,
            })
        } else {
            let settlements = vec![settlement(ticket, SettleAction::Ack, None)];
            Message::Settle(SubscribeSettle {
                correlation_id,
                settlements,
            })
        });
    }
}

fn settlement(ticket: Ticket, action: SettleAction, duration_ms: Option<i64>) -> Settlement {
    Settlement {
        topic: TOPIC.to_owned(),
        partition: ticket.partition,
        lease_id: ticket.grant,
        ranges: vec![OffsetRange {
            start_offset: ticket.offset,
            end_offset: ticket.offset + 1,
        }],
        action: action.into(),
        duration_ms,
        ..Default::default()
    }
}
