//! One member has the right to a record, and only that member can settle it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Event, Facts, Mode, Report, Rule, Ticket};

pub(super) fn single(facts: &Facts<'_>, report: &mut Report) {
    let mut owners = BTreeMap::new();
    for entry in &facts.entries {
        for ticket in granted(&entry.event) {
            let first = owners
                .entry((ticket.partition, ticket.grant))
                .or_insert(entry);
            if first.member != entry.member {
                report.add(Rule::TwoOwners, (first, entry));
            }
        }
    }
}

pub(super) fn fenced(facts: &Facts<'_>, report: &mut Report) {
    // An epoch is for a whole partition, a lease for single records.
    let subject = |it: &Ticket| (it.partition, (facts.mode != Mode::Log).then_some(it.offset));
    let mut newest = BTreeMap::new();
    let (mut stale, mut committed) = (BTreeSet::new(), BTreeSet::new());
    for entry in &facts.entries {
        for ticket in granted(&entry.event) {
            let grant = newest.entry(subject(ticket)).or_insert(0);
            *grant = ticket.grant.max(*grant);
        }
        match &entry.event {
            Event::Sent(ticket) if newest.get(&subject(ticket)) > Some(&ticket.grant) => {
                stale.insert(ticket);
            }
            Event::Sent(ticket) => {
                committed.insert((ticket.partition, ticket.offset + 1));
            }
            Event::Answered(ticket, Answer::Taken) if stale.contains(ticket) => {
                report.add(Rule::StaleTaken, entry);
            }
            Event::Assigned(starts) => {
                let is_stray = |it: &&Ticket| it.offset > 0 && !committed.contains(&it.record());
                for start in starts.iter().filter(is_stray) {
                    report.add(Rule::StrayOffset, (start, entry));
                }
            }
            _ => {}
        }
    }
}

fn granted(event: &Event) -> &[Ticket] {
    match event {
        Event::Assigned(starts) => starts,
        Event::Delivered { ticket, .. } => std::slice::from_ref(ticket),
        _ => &[],
    }
}
