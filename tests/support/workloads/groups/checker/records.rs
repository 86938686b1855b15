//! Each record is processed once.

use std::collections::{BTreeMap, BTreeSet};

use super::{Facts, Log, Mode, Report, Rule};

pub(super) fn losses(facts: &Facts<'_>, log: &Log, report: &mut Report) {
    let mut done = BTreeSet::new();
    for delivery in &facts.deliveries {
        let record = delivery.ticket.record();
        if log
            .get(&record)
            .is_some_and(|value| value != delivery.value)
        {
            report.add(Rule::Altered, (facts.mode, delivery));
        }
        if facts.offered(delivery.ticket).is_some() {
            done.insert(record);
        }
    }
    for record in log.keys().filter(|record| !done.contains(*record)) {
        report.add(Rule::Lost, (facts.mode, record));
    }
}

pub(super) fn repeats(facts: &Facts<'_>, report: &mut Report) {
    let mut last = BTreeMap::new();
    for delivery in &facts.deliveries {
        let Some(before) = last.insert(delivery.ticket.record(), delivery) else {
            report.processed += 1;
            continue;
        };
        let is_later = before.ticket.grant < delivery.ticket.grant;
        let taken = facts.taken(before.ticket);
        // A LOG stream starts at the offsets that were committed when it began, whatever it confirms later.
        let chosen = match facts.mode {
            Mode::Log => delivery.joined,
            Mode::Queue | Mode::QueueByKey => delivery.moment,
        };
        if taken.is_some_and(|moment| is_later || moment < chosen) {
            report.add(Rule::Redelivered, (facts.mode, before, delivery));
        } else if is_later && facts.is_struck(before) {
            report.processed += 1;
            report.duplicates += 1;
        } else if is_later || facts.mode != Mode::Log {
            // A resumed LOG stream repeats records in the same epoch, and the member skips them.
            report.add(Rule::Duplicate, (facts.mode, before, delivery));
        }
    }
}
