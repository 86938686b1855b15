//! Applies quotas to the appends of a stream before they are read: by their announced length, which is corrected afterwards.

use kelda_admission::Exceeded;
use kelda_proto::batch::framed_len;
use kelda_types::{Amount, quota::Kind};

use super::{Cost, Throttle};
use crate::Content;

/// About the largest append of most topics.
const APPEND_BYTES: u64 = 1 << 20;
/// HTTP/2 lets a client send no more of them ahead, so a wider window takes no more memory.
const APPENDS_UNREAD_MAX: u64 = 4;

impl Throttle {
    /// The window to announce in place of `window`: about a second of a tight quota of bytes. Further appends would only wait
    /// in the memory of this node.
    pub fn narrow_window(&self, topic: &str, window: usize) -> usize {
        match self
            .lowest_rate(topic, Kind::BytesIn)
            .div_ceil(APPEND_BYTES)
        {
            appends @ ..APPENDS_UNREAD_MAX => window.min(appends as usize),
            _ => window,
        }
    }

    /// Counts a message of `length` bytes as a request, with an estimate of its content, which it returns.
    ///
    /// # Errors
    /// If a quota is used up; nothing is counted then.
    pub fn admit_append(
        &self,
        topic: &str,
        length: usize,
        has_waited: bool,
    ) -> Result<Amount, Exceeded> {
        if !self.quotas.limiter().is_active() {
            return Ok(Amount::default());
        }
        let bytes = length as u64;
        let admit = |records| {
            let amounts = [
                (Kind::Requests, 1),
                (Kind::RecordsIn, records),
                (Kind::BytesIn, bytes),
            ];
            let admitted = self.quotas.limiter().admit(&self.usage(topic, &amounts));
            admitted.map(|()| Amount { records, bytes })
        };
        // A high estimate would throttle others under a quota that is not reached.
        if !has_waited && let Ok(estimate) = admit(0) {
            return Ok(estimate);
        }
        // Here it keeps the other streams that wait from passing too, until this append is counted or for a second.
        let records_max = (length / framed_len(0)) as u64;
        admit(records_max.min(self.lowest_rate(topic, Kind::RecordsIn)))
    }

    /// Counts the content of an append in place of its estimate.
    pub fn settle_append(&self, topic: &str, estimate: Amount, content: &Content) {
        if self.quotas.limiter().is_active() {
            let amounts = Cost::Produce(content).amounts();
            let estimate = |kind| match kind {
                Kind::RecordsIn => estimate.records,
                Kind::BytesIn => estimate.bytes,
                _ => 1,
            };
            self.quotas
                .limiter()
                .correct(&self.usage(topic, &amounts), estimate);
        }
    }
}
