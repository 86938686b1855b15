//! A history, indexed for the rules. A moment is the index of an entry.

use std::{
    collections::BTreeMap,
    ops::{Range, RangeInclusive},
};

use super::{Answer, Entry, Event, Mode, Ticket};

/// The history of one consumer group.
pub(super) struct Facts<'a> {
    pub(super) mode: Mode,
    pub(super) entries: Vec<&'a Entry>,
    /// By grant, then by moment.
    pub(super) deliveries: Vec<Delivery<'a>>,
    sent: BTreeMap<Ticket, usize>,
    answers: BTreeMap<Ticket, (usize, Answer)>,
    /// By member: when its newest stream began.
    streams: BTreeMap<u32, usize>,
    /// By member.
    strikes: BTreeMap<u32, Vec<Range<usize>>>,
}

/// An [`Event::Delivered`].
#[derive(Debug)]
pub(super) struct Delivery<'a> {
    pub(super) moment: usize,
    /// When its stream began.
    pub(super) joined: usize,
    pub(super) member: u32,
    pub(super) ticket: Ticket,
    pub(super) key: &'a str,
    pub(super) value: &'a str,
}

impl<'a> Facts<'a> {
    pub(super) fn of(mode: Mode, entries: &'a [Entry]) -> Self {
        let mut facts = Self {
            mode,
            entries: Vec::new(),
            deliveries: Vec::new(),
            sent: BTreeMap::new(),
            answers: BTreeMap::new(),
            streams: BTreeMap::new(),
            strikes: BTreeMap::new(),
        };
        for entry in entries.iter().filter(|entry| entry.mode == mode) {
            facts.add(entry);
        }
        facts.deliveries.sort_by_key(|it| it.ticket.grant);
        facts
    }

    fn add(&mut self, entry: &'a Entry) {
        let (moment, member) = (self.entries.len(), entry.member);
        self.entries.push(entry);
        let strikes = self.strikes.entry(member).or_default();
        match &entry.event {
            Event::Delivered { ticket, key, value } => {
                self.deliveries.push(Delivery {
                    moment,
                    joined: self.streams.get(&member).copied().unwrap_or_default(),
                    member,
                    ticket: *ticket,
                    key,
                    value,
                });
            }
            Event::Sent(ticket) => _ = self.sent.entry(*ticket).or_insert(moment),
            Event::Answered(ticket, answer) => {
                self.answers.entry(*ticket).or_insert((moment, *answer));
            }
            Event::Joined { .. } => _ = self.streams.insert(member, moment),
            Event::Struck => strikes.push(moment..usize::MAX),
            Event::Recovered => strikes.last_mut().expect("it was struck").end = moment,
            _ => {}
        }
    }

    /// The acks or commits that settle a ticket.
    fn covering(&self, ticket: Ticket) -> RangeInclusive<Ticket> {
        match self.mode {
            Mode::Log => {
                ticket..=Ticket {
                    offset: i64::MAX,
                    ..ticket
                }
            }
            Mode::Queue | Mode::QueueByKey => ticket..=ticket,
        }
    }

    /// When an ack or commit for it was first sent that may have been taken. A refused commit may have been taken before, if
    /// the member or its node has repeated it; a repeated ack is not refused then.
    pub(super) fn offered(&self, ticket: Ticket) -> Option<usize> {
        let (sent, moment) = self.sent.range(self.covering(ticket)).next()?;
        let is_refused = matches!(self.answers.get(sent), Some((_, Answer::Refused)));
        (!is_refused || self.mode == Mode::Log).then_some(*moment)
    }

    /// When an ack or commit for it was first confirmed as taken.
    pub(super) fn taken(&self, ticket: Ticket) -> Option<usize> {
        let mut answers = self.answers.range(self.covering(ticket));
        answers.find_map(|(_, (moment, answer))| (*answer == Answer::Taken).then_some(*moment))
    }

    /// Whether its member was struck while it was in flight.
    pub(super) fn is_struck(&self, delivery: &Delivery<'_>) -> bool {
        let answer = self.answers.range(self.covering(delivery.ticket)).next();
        let answered = answer.map_or(usize::MAX, |(_, (moment, _))| *moment);
        let mut strikes = self.strikes[&delivery.member].iter();
        strikes.any(|strike| strike.start < answered && delivery.moment < strike.end)
    }
}
