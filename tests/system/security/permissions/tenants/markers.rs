//! Makes markers, finds them in responses, and knows which of them the prober may read.

use std::collections::BTreeSet;

use kelda_proto::v1::{self, Operation, ResourceKind};
use prost::encoding::decode_varint;

use super::Round;

/// A marker is a number of 13 digits. Names and values have it after a letter.
const FIRST: u64 = 7_351_970_000_000;
const DIGITS: usize = 13;
const ROUND_MARKERS_MAX: u64 = 1000;
/// A topic's offsets begin at this multiple of a marker. A round produces fewer records, so they all begin with its digits.
pub(super) const OFFSETS_PER_MARKER: u64 = 1000;
/// Characters of a request or a response that a failure shows.
const SHOWN_MAX: usize = 260;

/// The thing that a marker is part of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Name,
    Schema,
    /// An offset, or the metadata of a commit.
    Position,
    /// A key, a value, a header, or a worker's words about them.
    Value,
    /// The name of a consumer group on which the prober never gets a grant.
    Group,
}

pub(super) struct Secret {
    kind: Kind,
    topic: String,
}

/// What the prober of a round may know.
#[derive(Default)]
pub(super) struct Knowledge {
    grants: Vec<v1::Permission>,
    made: Vec<u64>,
    readable: BTreeSet<u64>,
}

impl Secret {
    fn is_shown_by(&self, grant: &v1::Permission) -> bool {
        let names_it = match grant.prefix {
            true => self.topic.starts_with(&grant.name),
            false => self.topic == grant.name,
        };
        let is_enough = match self.kind {
            Kind::Name | Kind::Schema | Kind::Position => true,
            Kind::Value => grant.operation() == Operation::Consume,
            Kind::Group => false,
        };
        grant.resource_kind() == ResourceKind::Topic && names_it && is_enough
    }
}

impl Round<'_> {
    /// The number that [`Round::mark`] returns next.
    pub(super) fn next_marker(&self) -> u64 {
        let count = self.knowledge.made.len() as u64;
        assert!(count < ROUND_MARKERS_MAX);
        FIRST + self.number * ROUND_MARKERS_MAX + count
    }

    /// A new marker for something of this topic.
    pub(super) fn mark(&mut self, kind: Kind, topic: &str) -> u64 {
        let (marker, topic) = (self.next_marker(), topic.to_owned());
        let secret = Secret { kind, topic };
        self.world.secrets.borrow_mut().insert(marker, secret);
        self.knowledge.made.push(marker);
        self.learn();
        marker
    }

    pub(super) fn set_grant(&mut self, grant: v1::Permission, exists: bool) {
        self.knowledge.grants.retain(|it| *it != grant);
        self.knowledge.grants.extend(exists.then_some(grant));
        self.learn();
    }

    /// The prober could have copied all that a grant has shown, so a removal takes nothing back.
    fn learn(&mut self) {
        let (secrets, known) = (self.world.secrets.borrow(), &mut self.knowledge);
        let is_shown = |it: &&u64| known.grants.iter().any(|by| secrets[*it].is_shown_by(by));
        known.readable.extend(known.made.iter().filter(is_shown));
    }

    /// The readable markers of a kind, each with its topic.
    pub(super) fn readable(&self, kind: Kind) -> Vec<(u64, String)> {
        let secrets = self.world.secrets.borrow();
        let readable = self.knowledge.readable.iter().map(|it| (*it, &secrets[it]));
        readable
            .filter(|(_, it)| it.kind == kind)
            .map(|(marker, it)| (marker, it.topic.clone()))
            .collect()
    }

    /// Checks bytes that the prober has got for a request of the method or route `name`.
    pub(super) fn check(&self, name: &str, request: &str, response: &[u8]) {
        let secrets = self.world.secrets.borrow();
        for (at, marker) in candidates(response) {
            let Some(secret) = secrets.get(&marker) else {
                continue;
            };
            if self.knowledge.readable.contains(&marker) {
                self.world.findings.borrow_mut().read.insert(secret.kind);
                continue;
            }
            let sort = format!("{name} tells a {:?}", secret.kind);
            let around = String::from_utf8_lossy(&response[at.saturating_sub(SHOWN_MAX / 2)..]);
            let told = format!("{marker} of {} in {around:?}", secret.topic);
            self.report(sort, request, &told);
        }
    }

    pub(super) fn report(&self, sort: String, request: &str, told: &str) {
        let (number, step) = (self.number, self.step);
        let text =
            format!("  round {number}, step {step}: {request:.SHOWN_MAX$}\n  {told:.SHOWN_MAX$}");
        let leaks = &mut self.world.findings.borrow_mut().leaks;
        leaks.entry(sort).or_insert(text);
    }
}

/// All numbers that may be markers, with their places: as text, and as an offset in protobuf. It needs no types, so it also
/// searches the details of errors, and messages within bytes.
fn candidates(bytes: &[u8]) -> impl Iterator<Item = (usize, u64)> {
    (0..bytes.len()).flat_map(|at| {
        let mut rest = &bytes[at..];
        let digits = rest.get(..DIGITS).filter(|it| it[0].is_ascii_digit());
        let text = digits.and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok());
        let offset = decode_varint(&mut rest).ok();
        let numbers = [text, offset.map(|it| it / OFFSETS_PER_MARKER)];
        let markers = numbers.into_iter().flatten().filter(|it| *it >= FIRST);
        markers.map(move |marker| (at, marker))
    })
}
