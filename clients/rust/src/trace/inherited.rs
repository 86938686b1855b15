//! The trace that outputs take over from their input, if no span has given them one. It needs no feature and no SDK.

use kelda_proto::batch::{self, Rules};
use kelda_proto::limits::RECORD_BYTES_MAX;
use kelda_proto::v1::{Header, LogRecord};
use prost::Message as _;

use super::{TRACEPARENT, TRACESTATE, fields, header, is_traced};
use crate::member::Job;

/// The key and the length before a field.
const FRAME_BYTES: usize = 4;

/// The headers of a job's trace; none if its records belong to several traces, or to none.
pub(crate) struct Inherited(Vec<Header>);

impl Inherited {
    pub(crate) fn of(job: &Job) -> Inherited {
        let mut records = job.records.iter().map(|it| &it.record);
        let first = records.next().filter(|first| {
            trace_id(first).is_some_and(|id| records.all(|it| trace_id(it) == Some(id)))
        });
        let headers = first.into_iter().flat_map(|it| &it.headers);
        let headers = headers.filter(|it| it.key == TRACEPARENT || it.key == TRACESTATE);
        Inherited(headers.cloned().collect())
    }

    /// Whether these outputs would still make one batch with the headers. A trace must not turn a job into a dead letter.
    pub(crate) fn fits<'a>(&self, outputs: impl Iterator<Item = &'a LogRecord>) -> bool {
        let added: usize = self.0.iter().map(|it| it.encoded_len() + FRAME_BYTES).sum();
        let sizes = outputs.map(|it| it.encoded_len() + FRAME_BYTES + added);
        added > 0 && sizes.sum::<usize>() <= RECORD_BYTES_MAX
    }

    pub(crate) fn pass_to(&self, output: &mut LogRecord) {
        if self.0.is_empty() || is_traced(output) {
            return;
        }
        let (count, has_state) = (output.headers.len(), header(output, TRACESTATE).is_some());
        let lacking = self
            .0
            .iter()
            .filter(|it| !has_state || it.key != TRACESTATE);
        output.headers.extend(lacking.cloned());
        // A trace must not make a record break a limit.
        if batch::check_record(0, output, &Rules::default()).is_err() {
            output.headers.truncate(count);
        }
    }
}

fn trace_id(record: &LogRecord) -> Option<&str> {
    let [trace, ..] = fields(header(record, TRACEPARENT)?)?;
    Some(trace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JobRecord;

    fn traced(digit: &str) -> LogRecord {
        let parent = format!("00-{}-{}-01", digit.repeat(32), digit.repeat(16));
        let headers = vec![
            Header::new(TRACEPARENT, parent),
            Header::new(TRACESTATE, format!("v={digit}")),
        ];
        LogRecord {
            headers,
            ..LogRecord::default()
        }
    }

    fn output_of(inputs: &[LogRecord], mut output: LogRecord) -> LogRecord {
        let records = inputs.iter().map(|it| JobRecord::new(0, it.clone()));
        Inherited::of(&Job::new("orders", 0, records.collect())).pass_to(&mut output);
        output
    }

    #[test]
    fn outputs_that_would_outgrow_a_batch_get_no_trace() {
        let job = Job::new("orders", 0, vec![JobRecord::new(0, traced("a"))]);
        let (trace, output) = (Inherited::of(&job), LogRecord::default());
        assert!(trace.fits(std::iter::repeat_n(&output, 1000)));
        assert!(!trace.fits(std::iter::repeat_n(&output, 20_000)));
    }

    #[test]
    fn an_output_without_a_trace_gets_the_one_that_all_its_inputs_share() {
        let none = LogRecord::default;
        assert_eq!(output_of(&[traced("a"), traced("a")], none()), traced("a"));
        assert_eq!(output_of(&[traced("a")], traced("b")), traced("b"));
        assert_eq!(output_of(&[traced("a"), traced("b")], none()), none());
        assert_eq!(output_of(&[traced("0")], none()), none());
    }
}
