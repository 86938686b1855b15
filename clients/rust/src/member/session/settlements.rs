//! Settlements that wait to be sent, with their offsets joined into ranges.

use std::collections::{BTreeSet, VecDeque};

use kelda_proto::limits::GROUP_REQUEST_ITEMS_MAX;
use kelda_proto::v1::{OffsetRange, SettleAction, Settlement};

use super::ENTRIES_MAX;

/// Most offsets in a message; at worst, each is a range.
const OFFSETS_MAX: usize = 10_000;

const _: () = assert!(ENTRIES_MAX + OFFSETS_MAX <= GROUP_REQUEST_ITEMS_MAX);

/// Settlements without ranges, each with at least one offset: no ranges would mean the whole lease.
#[derive(Default)]
pub(super) struct Settlements(VecDeque<(Settlement, BTreeSet<i64>)>);

impl Settlements {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Settlement> {
        self.0.iter().map(|it| &it.0)
    }

    pub(super) fn push(&mut self, settlement: &Settlement, offsets: impl Iterator<Item = i64>) {
        // Only acks may pass others: an extension after a nack of its record would be refused.
        let reach = match settlement.action() {
            SettleAction::Ack => ENTRIES_MAX,
            _ => 1,
        };
        let offsets: BTreeSet<i64> = offsets.collect();
        let mut recent = self.0.iter_mut().rev().take(reach);
        match recent.find(|(other, _)| other == settlement) {
            Some((_, gathered)) => gathered.extend(offsets),
            None if offsets.is_empty() => {}
            None => self.0.push_back((settlement.clone(), offsets)),
        }
    }

    /// The settlements for one message.
    pub(super) fn take(&mut self) -> Vec<Settlement> {
        let mut taken = Vec::new();
        let mut room = OFFSETS_MAX;
        while room > 0
            && taken.len() < ENTRIES_MAX
            && let Some((mut settlement, mut offsets)) = self.0.pop_front()
        {
            if let Some(&beyond) = offsets.iter().nth(room) {
                let rest = offsets.split_off(&beyond);
                self.0.push_front((settlement.clone(), rest));
            }
            room -= offsets.len();
            for offset in offsets {
                match settlement.ranges.last_mut() {
                    Some(last) if last.end_offset == offset => last.end_offset += 1,
                    _ => settlement.ranges.push(OffsetRange {
                        start_offset: offset,
                        end_offset: offset + 1,
                    }),
                }
            }
            taken.push(settlement);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::limits::GROUP_REQUEST_BYTES_MAX;
    use kelda_proto::v1::SubscribeSettle;
    use prost::Message as _;

    use super::*;

    #[test]
    fn messages_stay_within_the_limits_and_lose_no_offset() {
        for per_lease in [10, 30_000] {
            let offsets: Vec<i64> = (0..30_000).map(|number| (1 << 62) + 2 * number).collect();
            let mut waiting = Settlements::default();
            for (lease_id, offsets) in (0..).zip(offsets.chunks(per_lease)) {
                let largest = Settlement {
                    topic: "t".repeat(249),
                    detail: "d".repeat(256),
                    lease_id,
                    ..Default::default()
                };
                waiting.push(&largest, offsets.iter().copied());
            }
            let mut sent = Vec::new();
            while !waiting.is_empty() {
                let message = SubscribeSettle {
                    correlation_id: 1,
                    settlements: waiting.take(),
                };
                assert!(message.encoded_len() < GROUP_REQUEST_BYTES_MAX);
                let ranges = message.settlements.iter().flat_map(|it| &it.ranges);
                let items = ranges.clone().count() + message.settlements.len();
                assert!(items <= GROUP_REQUEST_ITEMS_MAX);
                sent.extend(ranges.flat_map(|range| range.start_offset..range.end_offset));
            }
            assert_eq!(sent, offsets);
        }
    }
}
