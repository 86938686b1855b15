//! How much a member has allowed the broker to send.

use kelda_broker::Error;
use kelda_proto::v1::Credit;
use kelda_types::COUNTER_MAX;

/// Sums of a stream's credits, less what was sent. They are below 0 when they are overdrawn.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Credits {
    records: i64,
    /// `None` until the member limits them.
    bytes: Option<i64>,
    /// Sent records for which no credit has come since.
    unreturned: i64,
}

impl Credits {
    pub(super) fn add(&mut self, credit: Credit) -> Result<(), Error> {
        let sum = |field: &str, has: i64, more: i64| {
            let sum = has
                .checked_add(more)
                .filter(|sum| more >= 0 && *sum <= COUNTER_MAX.cast_signed());
            sum.ok_or_else(|| {
                Error::invalid(field, "must be 0 or more, and add up to at most 2^62")
            })
        };
        self.records = sum("credit.records", self.records, credit.records)?;
        self.unreturned = (self.unreturned - credit.records).max(0);
        if credit.bytes != 0 {
            self.bytes = Some(sum("credit.bytes", self.bytes.unwrap_or(0), credit.bytes)?);
        }
        Ok(())
    }

    /// Counts what is sent. While bytes are not limited it uses none, or a member that sends it back would limit them.
    pub(super) fn spend(&mut self, used: &mut Credit) {
        self.records -= used.records;
        self.unreturned += used.records;
        match &mut self.bytes {
            Some(bytes) => *bytes -= used.bytes,
            None => used.bytes = 0,
        }
    }

    /// Whether the member has given back the credit of all records that it was sent. Then it is done with them, also if it
    /// commits later or keeps its offsets elsewhere.
    pub(super) fn is_returned(&self) -> bool {
        self.unreturned == 0
    }

    /// What may be sent, if anything.
    pub(super) fn left(&self) -> Option<Credit> {
        let left = Credit {
            records: self.records,
            bytes: self.bytes.unwrap_or(i64::MAX),
        };
        (left.records > 0 && left.bytes > 0).then_some(left)
    }
}
