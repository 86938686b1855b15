//! What a produce must not say, whatever its topic: all of it at once. Fields are named as in `kelda.v1.ProduceRequest`.

use kelda_proto::limits::{IDEMPOTENCY_KEY_BYTES_MAX, SESSION_ID_BYTES_MAX};

use crate::{Acks, Content, OpenStream, Produce, Violation};

/// Collects what does not hold.
#[derive(Default)]
struct Rules(Vec<Violation>);

impl Rules {
    fn require(&mut self, holds: bool, field: &str, message: &str) {
        if !holds {
            self.0.push(Violation::new(field, message));
        }
    }

    fn topic(&mut self, topic: &str) {
        self.require(!topic.is_empty(), "topic", "must be given");
    }

    fn session(&mut self, id: &str, epoch: i32, acks: Acks) {
        self.require(
            acks == Acks::Quorum,
            "acks",
            "must be ACKS_QUORUM with a session",
        );
        if !(1..=SESSION_ID_BYTES_MAX).contains(&id.len()) {
            let rule = format!("must have 1 to {SESSION_ID_BYTES_MAX} bytes");
            self.0.push(Violation::new("session.id", rule));
        }
        self.require(epoch >= 0, "session.epoch", "must not be negative");
    }
}

impl Produce {
    /// The fields at fault.
    pub fn violations(&self) -> Vec<Violation> {
        let mut rules = Rules::default();
        rules.topic(&self.topic);
        let places = self.session.is_some() || self.expected_offset.is_some();
        rules.require(
            self.partition.is_some() || !places,
            "partition",
            "is needed with a session or an expected_offset",
        );
        if let Some(session) = &self.session {
            rules.session(&session.id, session.epoch, self.acks);
            let is_number = session.sequence >= 0;
            rules.require(is_number, "session.sequence", "must not be negative");
        }
        let is_offset = self.expected_offset.is_none_or(|offset| offset >= 0);
        rules.require(is_offset, "expected_offset", "must not be negative");
        let is_packed = matches!(self.content, Content::Batch(_));
        rules.require(
            !(self.json_values && is_packed),
            "json_values",
            "needs a record_set",
        );
        rules.0
    }

    /// The fields at fault, if it has this idempotency key.
    pub(super) fn violations_with_key(&self, key: &[u8]) -> Vec<Violation> {
        let mut rules = Rules(self.violations());
        if !(1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) {
            let rule = format!("must have 1 to {IDEMPOTENCY_KEY_BYTES_MAX} bytes");
            rules.0.push(Violation::new("idempotency_key", rule));
        }
        let rule = "must be ACKS_QUORUM with an idempotency key";
        rules.require(self.acks == Acks::Quorum, "acks", rule);
        let rule = "must not be given with an idempotency key";
        rules.require(self.session.is_none(), "session", rule);
        rules.0
    }
}

impl OpenStream {
    /// The fields at fault.
    pub fn violations(&self) -> Vec<Violation> {
        let mut rules = Rules::default();
        rules.topic(&self.topic);
        if self.session_id.is_empty() {
            let is_unset = self.session_epoch == 0;
            rules.require(is_unset, "session.epoch", "needs a session id");
        } else {
            let acks = if self.defers_refusals {
                Acks::Quorum
            } else {
                self.acks
            };
            rules.session(&self.session_id, self.session_epoch, acks);
        }
        rules.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Session;

    fn fields(violations: &[Violation]) -> Vec<&str> {
        violations.iter().map(|found| &*found.field).collect()
    }

    #[test]
    fn everything_that_is_wrong_with_a_produce_is_said_at_once() {
        let mut call = Produce {
            topic: String::new(),
            partition: None,
            content: Content::default(),
            json_values: false,
            acks: Acks::None,
            session: Some(Session {
                id: "x".repeat(65),
                epoch: -1,
                sequence: -1,
            }),
            expected_offset: Some(-1),
            topic_id: None,
        };
        let all = [
            "topic",
            "partition",
            "acks",
            "session.id",
            "session.epoch",
            "session.sequence",
            "expected_offset",
        ];
        assert_eq!(fields(&call.violations()), all);
        call.topic = "orders".to_owned();
        call.session = None;
        call.expected_offset = None;
        assert_eq!(call.violations(), []);
    }

    #[test]
    fn a_stream_has_the_session_of_its_hello_or_none() {
        let open = |session_id: &str, session_epoch, acks| OpenStream {
            topic: "orders".to_owned(),
            topic_id: None,
            acks,
            session_id: session_id.to_owned(),
            session_epoch,
            with_sequences: true,
            wide_window: false,
            defers_refusals: false,
        };
        for (opened, expected) in [
            (open("", 0, Acks::None), &[][..]),
            (open("till 7", 1, Acks::Quorum), &[]),
            (open("", 1, Acks::Quorum), &["session.epoch"]),
            (open("till 7", -1, Acks::None), &["acks", "session.epoch"]),
        ] {
            assert_eq!(fields(&opened.violations()), expected, "{opened:?}");
        }
    }
}
