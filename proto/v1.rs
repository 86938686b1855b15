//! Messages, clients and servers of package `kelda.v1`.
//!
//! A later version may add fields to messages, variants to enums and oneofs, and methods to the traits of servers. Build a
//! message with `..Default::default()`, end a struct pattern with `..`, and give a `match` a `_` arm.
//!
//! The deprecated aliases are the names of release 0.1. They have the fields of today's messages.

#[allow(
    clippy::all,
    clippy::pedantic,
    unreachable_pub,
    unused_qualifications,
    reason = "generated code"
)]
mod generated {
    tonic::include_proto!("kelda.v1");
}

pub use generated::*;

pub use crate::header::Header;

/// Leaves out the secret.
impl std::fmt::Debug for CreateTokenResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreateTokenResponse")
            .field("token", &self.token)
            .finish_non_exhaustive()
    }
}

impl ScheduleConfig {
    /// The same with its defaults filled in, as a broker stores it.
    #[must_use]
    pub fn with_defaults(mut self) -> Self {
        if self.time_zone.is_empty() && !self.cron.is_empty() {
            "UTC".clone_into(&mut self.time_zone);
        }
        if self.missed_ticks == i32::from(MissedTicks::Unspecified) {
            self.set_missed_ticks(MissedTicks::Latest);
        }
        if self.grace_ms == 0 {
            self.grace_ms = 60_000;
        }
        self
    }
}

/// The former name of [`LogRecord`].
#[deprecated(note = "use `LogRecord`")]
pub type Record = LogRecord;

/// The former name of [`PartitionInfo`].
#[deprecated(note = "use `PartitionInfo`")]
pub type Partition = PartitionInfo;

/// The former name of [`PartitionAssignment`].
#[deprecated(note = "use `PartitionAssignment`")]
pub type PartitionPlace = PartitionAssignment;

/// The error inside a stream. Its reason and metadata are now among its `details`.
#[deprecated(note = "use `kelda_proto::rpc::Status`")]
pub type Error = crate::rpc::Status;

// Each module below hides the generated one of its name, and so exports all that it has.

/// Nested types of [`ConsumeResponse`].
pub mod consume_response {
    pub use super::generated::consume_response::*;

    /// The former name of [`ConsumeStarted`](super::ConsumeStarted).
    #[deprecated(note = "use `v1::ConsumeStarted`")]
    pub type Started = super::ConsumeStarted;

    /// The former name of [`ConsumeRecords`](super::ConsumeRecords).
    #[deprecated(note = "use `v1::ConsumeRecords`")]
    pub type Records = super::ConsumeRecords;

    /// The former name of [`ConsumeHeartbeat`](super::ConsumeHeartbeat).
    #[deprecated(note = "use `v1::ConsumeHeartbeat`")]
    pub type Heartbeat = super::ConsumeHeartbeat;

    /// The former name of [`ConsumeGap`](super::ConsumeGap).
    #[deprecated(note = "use `v1::ConsumeGap`")]
    pub type Gap = super::ConsumeGap;

    /// The former name of [`ConsumeEnd`](super::ConsumeEnd).
    #[deprecated(note = "use `v1::ConsumeEnd`")]
    pub type End = super::ConsumeEnd;
}

/// Nested types of [`ProduceStreamRequest`].
pub mod produce_stream_request {
    pub use super::generated::produce_stream_request::*;

    /// The former name of [`ProduceHello`](super::ProduceHello).
    #[deprecated(note = "use `v1::ProduceHello`")]
    pub type Hello = super::ProduceHello;

    /// The former name of [`ProduceAppend`](super::ProduceAppend).
    #[deprecated(note = "use `v1::ProduceAppend`")]
    pub type Append = super::ProduceAppend;
}

/// Nested types of [`ProduceStreamResponse`].
pub mod produce_stream_response {
    pub use super::generated::produce_stream_response::*;

    /// The former name of [`ProduceWelcome`](super::ProduceWelcome).
    #[deprecated(note = "use `v1::ProduceWelcome`")]
    pub type Welcome = super::ProduceWelcome;

    /// The former name of [`ProduceAck`](super::ProduceAck).
    #[deprecated(note = "use `v1::ProduceAck`")]
    pub type Ack = super::ProduceAck;

    /// The former name of [`produce_ack`](super::produce_ack).
    pub mod ack {
        /// The former name of [`produce_ack::Result`](crate::v1::produce_ack::Result).
        #[deprecated(note = "use `v1::produce_ack::Result`")]
        pub type Result = crate::v1::produce_ack::Result;
    }
}
