//! The trace that outputs take over from their input, if no span has given them one. It needs no feature and no SDK.

use kelda_proto::batch::{self, Rules};
use kelda_proto::v1::{Header, LogRecord};

use super::{TRACEPARENT, TRACESTATE, fields, header, is_traced};
use crate::member::Job;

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

    /// Returns the number of headers that it has added.
    pub(crate) fn pass_to(&self, output: &mut LogRecord) -> usize {
        if self.0.is_empty() || is_traced(output) {
            return 0;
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
        output.headers.len() - count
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
    fn an_output_without_a_trace_gets_the_one_that_all_its_inputs_share() {
        let none = LogRecord::default;
        assert_eq!(output_of(&[traced("a"), traced("a")], none()), traced("a"));
        assert_eq!(output_of(&[traced("a")], traced("b")), traced("b"));
        assert_eq!(output_of(&[traced("a"), traced("b")], none()), none());
        assert_eq!(output_of(&[traced("0")], none()), none());
    }
}
