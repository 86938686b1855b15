//! The `tracestates` of messages to other nodes, which belong to protocol version 2.

use kelda_machine::protocol::SECOND;
use kelda_telemetry::Span;

use super::{Groups, inbox::Inbox};

impl Inbox {
    /// `None` until all nodes know the field.
    pub(super) fn tracestate(&self, span: &Span) -> Option<String> {
        let state = span.trace().tracestate()?;
        self.check_protocol(SECOND).is_ok().then_some(state)
    }
}

impl Groups {
    /// The tracestate of a span, if it may be sent to other nodes.
    pub fn tracestate(&self, span: &Span) -> Option<String> {
        self.home.inbox.tracestate(span)
    }
}

#[cfg(test)]
mod tests {
    use kelda_telemetry::Trace;

    use super::*;

    #[test]
    fn a_cluster_of_the_first_version_gets_no_tracestate() {
        let span = Trace::sampled_with("ot=th:8").span("replicate");
        assert!(span.trace().tracestate().is_some());
        assert_eq!(Inbox::default().tracestate(&span), None);
    }
}
