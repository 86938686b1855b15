//! What members did and saw.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The values of a topic, by partition and offset.
pub type Log = BTreeMap<(i32, i64), String>;

/// One line of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// On the machine's monotonic clock. No rule looks at it.
    pub time_ms: u64,
    pub mode: Mode,
    pub member: u32,
    pub event: Event,
}

/// Stands for a consumer group: a history has at most one of each mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mode {
    Log,
    Queue,
    QueueByKey,
}

/// What happens to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A stream has got its welcome.
    Joined {
        resumed: bool,
    },
    Disconnected {
        error: String,
        is_final: bool,
    },
    /// All its partitions, each with its committed offset.
    Assigned(Vec<Ticket>),
    /// It has processed a record, or skipped one that it has processed in this epoch.
    Delivered {
        ticket: Ticket,
        key: String,
        value: String,
    },
    /// It acks a record, or commits all up to and including it.
    Sent(Ticket),
    Answered(Ticket, Answer),
    /// It is about to be killed, frozen or cut off, or to let its leases run out.
    Struck,
    /// That is over, and it works again.
    Recovered,
    /// It has carried out an order of the test.
    Obeyed,
    /// It has used its credit or holds a retry, gives no credit, and keeps back the acks or commits of these.
    Full(Vec<Ticket>),
}

/// A record, and the right to process it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket {
    pub partition: i32,
    /// The epoch of the assignment, or the id of the lease. Later ones are higher.
    pub grant: u64,
    pub offset: i64,
}

/// What came of an ack or commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Taken,
    /// The record was settled already.
    NoEffect,
    Refused,
}

impl Mode {
    pub const ALL: [Self; 3] = [Self::Log, Self::Queue, Self::QueueByKey];
}

impl Ticket {
    /// Partition and offset.
    pub fn record(self) -> (i32, i64) {
        (self.partition, self.offset)
    }
}
