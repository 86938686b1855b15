//! Lines of one kind, from one place of the code, are limited: a client that resets connections all day, or a disk that
//! fails at each read, must not fill the log with what it said already.

use std::{
    collections::HashMap,
    io::Write as _,
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_types::lock::Locked as _;
use tracing::{Level, Metadata, callsite::Identifier};
use tracing_appender::non_blocking::NonBlocking;
use tracing_subscriber::fmt::{MakeWriter, writer::OptionalWriter};

use super::logging::Format;

/// Lines of a kind in a time.
const LINES_MAX: u64 = 50;
const TIME: Duration = Duration::from_secs(60);

/// Writes lines, but not all of a kind. Of debug logging, which somebody asked for, all.
pub(super) struct LineLimit {
    lines: NonBlocking,
    format: Format,
    kinds: Kinds,
}

/// Counts the lines of each kind.
#[derive(Default)]
pub(super) struct Kinds(Mutex<HashMap<Identifier, Kind>>);

struct Kind {
    since: Instant,
    lines: u64,
}

impl LineLimit {
    pub(super) fn new(lines: NonBlocking, format: Format) -> Self {
        Self {
            lines,
            format,
            kinds: Kinds::default(),
        }
    }

    fn tell(&self, left_out: u64, level: &Level) {
        let message = format!("{left_out} lines like the next one were left out");
        let line = match self.format {
            Format::Text => format!("{message}\n"),
            Format::Json => {
                let line = serde_json::json!({ "level": level.as_str(), "message": message });
                format!("{line}\n")
            }
        };
        // It never fails: what does not fit the queue is counted there.
        let _ = self.lines.clone().write_all(line.as_bytes());
    }
}

impl Kinds {
    /// Whether a line may be written, and how many like it were left out lately.
    pub(super) fn admit(&self, kind: Identifier, now: Instant) -> Option<u64> {
        let mut kinds = self.0.locked();
        let kind = kinds.entry(kind).or_insert(Kind {
            since: now,
            lines: 0,
        });
        let mut left_out = 0;
        if now.saturating_duration_since(kind.since) >= TIME {
            left_out = kind.lines.saturating_sub(LINES_MAX);
            *kind = Kind {
                since: now,
                lines: 0,
            };
        }
        kind.lines += 1;
        (kind.lines <= LINES_MAX).then_some(left_out)
    }
}

impl<'a> MakeWriter<'a> for LineLimit {
    type Writer = OptionalWriter<NonBlocking>;

    fn make_writer(&'a self) -> Self::Writer {
        OptionalWriter::some(self.lines.clone())
    }

    fn make_writer_for(&'a self, metadata: &Metadata<'_>) -> Self::Writer {
        if *metadata.level() > Level::INFO {
            return self.make_writer();
        }
        match self.kinds.admit(metadata.callsite(), Instant::now()) {
            None => OptionalWriter::none(),
            Some(left_out) => {
                if left_out > 0 {
                    self.tell(left_out, metadata.level());
                }
                self.make_writer()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use tracing_appender::non_blocking::NonBlockingBuilder;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_flood_of_one_kind_leaves_other_lines_alone_and_is_told_later() {
        let written = Written::default();
        let (lines, guard) = NonBlockingBuilder::default().finish(written.clone());
        let limit = LineLimit::new(lines, Format::Text);
        let subscriber = tracing_subscriber::fmt().with_writer(limit).finish();
        tracing::subscriber::with_default(subscriber, || {
            for number in 0..1000 {
                tracing::warn!(number, "the same again");
            }
            tracing::warn!("something else");
        });
        drop(guard);
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        let count = |part| text.matches(part).count();
        assert_eq!(count("the same again"), 50, "{text}");
        assert_eq!(count("something else"), 1);
    }

    #[test]
    fn what_was_left_out_is_told_with_the_next_line() {
        let (lines, _guard) = NonBlockingBuilder::default().finish(Written::default());
        let limit = LineLimit::new(lines, Format::Text);
        let span = tracing::subscriber::with_default(tracing_subscriber::registry(), || {
            tracing::warn_span!("a place in the code")
        });
        let kind = || span.metadata().unwrap().callsite();
        let began = Instant::now();
        let admitted = (0..LINES_MAX + 7).filter(|_| limit.kinds.admit(kind(), began).is_some());
        assert_eq!(admitted.count() as u64, LINES_MAX);
        assert_eq!(limit.kinds.admit(kind(), began + TIME), Some(7));
        assert_eq!(limit.kinds.admit(kind(), began + TIME), Some(0));
    }
}
