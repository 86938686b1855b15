//! How a producer writes.

use std::time::Duration;

use kelda_proto::limits::STREAM_WINDOW;
use kelda_proto::v1::{Acks, Compression};

use crate::transport::soft_timeout;

/// So many full batches keep a stream busy.
const IN_FLIGHT_DEFAULT: usize = 8;
/// Far beyond the window of any broker.
const IN_FLIGHT_MAX: usize = 1 << 16;

/// How a producer writes.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// Write to this partition only. None: by key; records without one stay together for a full batch, or for 10 ms.
    pub partition: Option<u32>,
    /// What acks wait for.
    pub acks: Acks,
    /// Compression of batches. One that would grow by it is sent as it is.
    pub compression: Compression,
    /// Bytes of a full batch before compression; what the topic allows is the most.
    pub batch_bytes: usize,
    /// Records of a full batch.
    pub batch_records: usize,
    /// How long a batch waits for more records. Zero: it is sent at once, and batches fill while `in_flight`
    /// others are on their way. The default is [`ProducerOptions::LINGER_AUTO`].
    pub linger: Duration,
    /// Most batches without an ack. The default is [`ProducerOptions::IN_FLIGHT_AUTO`].
    pub in_flight: usize,
    /// Most bytes that the producer holds; then a send waits. None: twice those of `in_flight` full batches.
    pub buffer_bytes: Option<usize>,
    /// How long a stream may be silent while it owes acks or its welcome, before it is given up for a new one. The wait goes
    /// on while a slow link is busy. At most [`crate::Options::request_timeout`].
    pub ack_timeout: Duration,
    /// Session id; None: a random one. A producer takes over from one of the same id that started at least a second
    /// earlier, which then fails. Without meaning for `Acks::None`, which has no session: there a repeat after a
    /// lost connection may write records twice.
    pub session: Option<String>,
    /// How long a record may be on its way, repeats included, before it counts as failed. At most 12 hours.
    /// It begins anew whenever the broker says that a quota slows the producer. A record fails at once if the broker
    /// asks for a pause that ends later. The default is a [`soft_timeout`] of 2 minutes, which also begins anew while a slow link
    /// carries the records before it.
    pub delivery_timeout: Duration,
    /// Id that the topic must have. None: whichever topic has the name. A record that was taken for a deleted topic never
    /// goes to a new one.
    pub topic_id: Option<u64>,
}

impl ProducerOptions {
    /// As `linger`: a batch is sent at once while fewer than 16 records are on their way, if `in_flight` allows.
    /// Otherwise it fills until those of its partition have their acks.
    // The struct can gain no field, so a time that no timer resolves stands for it.
    pub const LINGER_AUTO: Duration = Duration::from_nanos(1);

    /// As `in_flight`: 8 batches. With [`ProducerOptions::LINGER_AUTO`], a partition that has no batch on its way may send one
    /// beyond those, up to 256 in all.
    // The struct can gain no field, so a number beyond every window stands for it.
    pub const IN_FLIGHT_AUTO: usize = IN_FLIGHT_MAX + 1;

    /// How many batches may be without an ack, whatever their partitions.
    pub(super) fn batches_max(&self) -> usize {
        match self.in_flight {
            Self::IN_FLIGHT_AUTO => IN_FLIGHT_DEFAULT,
            given => given.clamp(1, IN_FLIGHT_MAX),
        }
    }

    /// Most batches without an ack, if each further one is alone in its partition.
    pub(super) fn window(&self) -> usize {
        if self.in_flight == Self::IN_FLIGHT_AUTO && self.linger == Self::LINGER_AUTO {
            STREAM_WINDOW
        } else {
            self.batches_max()
        }
    }
}

impl Default for ProducerOptions {
    fn default() -> Self {
        ProducerOptions {
            partition: None,
            acks: Acks::Quorum,
            compression: Compression::None,
            batch_bytes: 256 << 10,
            batch_records: 10_000,
            linger: ProducerOptions::LINGER_AUTO,
            in_flight: ProducerOptions::IN_FLIGHT_AUTO,
            buffer_bytes: None,
            ack_timeout: Duration::from_secs(10),
            session: None,
            delivery_timeout: soft_timeout(120),
            topic_id: None,
        }
    }
}
