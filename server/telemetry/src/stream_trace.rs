//! Where the spans of a stream's messages go. A stream may last for days, and no trace should: only its first messages go
//! into the caller's trace. Each later one begins a trace that is sampled by itself.

use super::{Span, Trace};

/// Messages of a stream that go into its caller's trace.
const MESSAGES_MAX: u64 = 100;

/// See the module.
#[derive(Debug)]
pub struct StreamTrace {
    trace: Trace,
    messages: u64,
}

impl StreamTrace {
    /// For the stream of the call that this thread works on.
    pub fn current() -> Self {
        Self {
            trace: Trace::current(),
            messages: 0,
        }
    }

    /// Where the spans of the next message go.
    pub fn next_message(&mut self) -> Trace {
        if self.messages == MESSAGES_MAX {
            self.trace = self.trace.to_root();
        }
        self.messages += 1;
        self.trace.clone()
    }

    /// Begins a span between messages, which is not worth a trace of its own.
    pub fn between(&self, name: &'static str) -> Span {
        if self.trace.is_sampled() {
            self.trace.span(name)
        } else {
            Span::default()
        }
    }
}
