//! Whether a Raft group counts as damaged, and until when.
//!
//! To forget damage too early costs little: the next read of it notes it again.

use kelda_types::LogIndex;

use super::Error;

/// The damage that was found in one group, and may still be there.
#[derive(Default)]
pub(super) struct KnownDamage {
    /// What was found first.
    error: Option<Error>,
    /// The last entry that is known to be damaged.
    last: Option<LogIndex>,
    /// Where the log ended when `error` was found. It bounds damage whose place is not known.
    end: Option<LogIndex>,
    /// Whether the scrub has found damage, too.
    is_confirmed: bool,
    /// Number of reads that have met damage. It never falls.
    count: u64,
    /// The last purged entry. A read that began before the purge may still meet damage up to there.
    purged: Option<LogIndex>,
}

impl KnownDamage {
    pub(super) fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn is_unconfirmed(&self) -> bool {
        self.error.is_some() && !self.is_confirmed
    }

    /// Notes a failed read of a log that has this `end`.
    pub(super) fn note(&mut self, error: &Error, end: Option<LogIndex>) {
        let index = match error {
            Error::Corrupt { index, .. } | Error::Missing { index, .. } => Some(*index),
            _ => None,
        };
        if index.is_some() && index <= self.purged {
            return;
        }
        self.count += 1;
        if self.error.is_none() {
            (self.error, self.end) = (Some(error.clone()), end);
        }
        self.last = self.last.max(index);
    }

    /// The scrub has found that the damage which it has just noted reaches up to this entry.
    pub(super) fn confirm(&mut self, last: LogIndex) {
        if self.error.is_some() {
            (self.last, self.is_confirmed) = (self.last.max(Some(last)), true);
            if self.last <= self.purged {
                self.forget();
            }
        }
    }

    /// Forgets the damage if it was among the entries up to and with `upto`.
    pub(super) fn purge(&mut self, upto: LogIndex) {
        self.purged = self.purged.max(Some(upto));
        let newest = self.end.map(|end| LogIndex(end.0.saturating_sub(1)));
        if self.last.or(newest).is_some_and(|last| last <= upto) {
            self.forget();
        }
    }

    pub(super) fn forget(&mut self) {
        *self = Self {
            count: self.count,
            purged: self.purged,
            ..Self::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use kelda_types::RaftGroupId;

    use super::*;

    const END: Option<LogIndex> = Some(LogIndex(9));

    #[test]
    fn damage_in_purged_entries_does_not_count_although_a_read_meets_it_later() {
        let missing = |index| Error::Missing {
            group: RaftGroupId(1),
            index: LogIndex(index),
        };
        let mut damage = KnownDamage::default();
        damage.note(&missing(3), END);
        damage.purge(LogIndex(3));
        damage.note(&missing(3), END);
        assert!(damage.error().is_none());
        // Only the scrub knows the place of this one.
        damage.note(&Error::damaged("a page"), END);
        damage.confirm(LogIndex(3));
        assert!(damage.error().is_none());
        damage.note(&missing(4), END);
        damage.confirm(LogIndex(4));
        assert!(damage.error().is_some());
    }
}
