//! Order within a partition, and within a key.

use std::collections::BTreeMap;

use super::{Event, Facts, Report, Rule};

pub(super) fn of_partitions(facts: &Facts<'_>, report: &mut Report) {
    // The next offsets of each member's stream, by partition and epoch.
    let mut streams: BTreeMap<u32, BTreeMap<(i32, u64), i64>> = BTreeMap::new();
    for entry in &facts.entries {
        let stream = streams.entry(entry.member).or_default();
        match &entry.event {
            Event::Joined { .. } => stream.clear(),
            Event::Assigned(starts) => {
                let before = std::mem::take(stream);
                for start in starts {
                    let owned = (start.partition, start.grant);
                    stream.insert(owned, *before.get(&owned).unwrap_or(&start.offset));
                }
            }
            Event::Delivered { ticket, .. } => {
                let Some(next) = stream.get_mut(&(ticket.partition, ticket.grant)) else {
                    report.add(Rule::Unowned, entry);
                    continue;
                };
                if ticket.offset != *next {
                    report.add(Rule::PartitionOrder, ("expected", *next, entry));
                }
                *next = ticket.offset + 1;
            }
            _ => {}
        }
    }
}

pub(super) fn of_keys(facts: &Facts<'_>, report: &mut Report) {
    let mut last = BTreeMap::new();
    for delivery in &facts.deliveries {
        let Some(before) = last.insert((delivery.ticket.partition, delivery.key), delivery) else {
            continue;
        };
        let is_acked = facts
            .offered(before.ticket)
            .is_some_and(|moment| moment < delivery.moment);
        let step = delivery.ticket.offset - before.ticket.offset;
        if step < 0 || (step > 0 && !is_acked) {
            report.add(Rule::KeyOrder, (before, delivery));
        }
    }
}
