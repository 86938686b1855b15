//! `--output`: a format, or the topic for the lines that the command of `--exec` prints.

use bytes::Bytes;
use clap::{Args, ValueEnum as _};
use kelda_client::{Client, Job, Output, Verdict};
use kelda_proto::{
    limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX},
    v1::{ErrorReason, LogRecord},
};

use super::group::{Ack, GroupOptions};
use crate::{
    failure::Failure,
    output::{Output as Format, write_stderr},
};

/// Most that one run of a command may print.
pub(super) const PRINTED_BYTES_MAX: usize = BATCH_BYTES_MAX;

#[derive(Debug, Args)]
pub(super) struct OutputOptions {
    /// Output format, text or json; or with --exec, a topic for the lines that the command prints [default: text]
    ///
    /// The lines are stored exactly once, in one transaction with the ack or the commit of their input. Each line that is not empty
    /// becomes a record, with the key of the input unless --batch is given. On a topic with a schema, a line is a message in
    /// ProtoJSON. One run may print 8 MiB and 65,536 lines; nothing of a failed run is stored. Repeat the option to give both a
    /// format and a topic, and write topic:json for a topic that is named like a format.
    #[arg(short, long, value_name = "FORMAT|TOPIC")]
    output: Vec<String>,
}

/// Makes records of what a command has printed.
pub(super) struct OutputTopic {
    name: String,
    keeps_key: bool,
}

impl OutputOptions {
    pub(super) fn resolve(
        &self,
        member: &GroupOptions,
    ) -> Result<(Format, Option<OutputTopic>), Failure> {
        let (mut format, mut topic) = (None, None);
        for value in &self.output {
            let is_repeated = match Format::from_str(value, true) {
                Ok(named) => format.replace(named).is_some(),
                Err(_) => topic.replace(OutputTopic::new(value, member)?).is_some(),
            };
            if is_repeated {
                return Err(Failure::usage(
                    "--output takes one format and one topic: leave out the others",
                ));
            }
        }
        Ok((format.unwrap_or(Format::Text), topic))
    }
}

impl OutputTopic {
    fn new(value: &str, member: &GroupOptions) -> Result<Self, Failure> {
        if member.exec.is_none() {
            return Err(Failure::usage(format!(
                "invalid value '{value}' for --output: use text or json; a topic needs --group and --exec"
            )));
        }
        if member.ack == Some(Ack::Auto) {
            return Err(Failure::usage(
                "--ack auto would store the output of a failed command: leave it out with --output TOPIC",
            ));
        }
        let name = value.strip_prefix("topic:").unwrap_or(value);
        Ok(Self {
            name: name.to_owned(),
            keeps_key: member.batch.is_none(),
        })
    }

    /// Finds the mistakes that would make dead letters of all records, or never end.
    pub(super) async fn check(&self, client: &Client, input: Option<&str>) -> Result<(), Failure> {
        let name = &self.name;
        if input == Some(name.as_str()) {
            write_stderr(&format!(
                "warning: {name} is both input and output, so the command also runs for each line that it prints"
            ));
        }
        let config = match client.topics().get(name).await {
            Ok(topic) => topic.config.unwrap_or_default(),
            // The first transaction waits for these, or reports them.
            Err(error)
                if error.retryable() || error.reason() == Some(ErrorReason::PermissionDenied) =>
            {
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        if config.compact() || config.key_index() {
            if !self.keeps_key {
                return Err(Failure::usage(format!(
                    "{name} needs keys, and the outputs of a batch have none: leave out --batch"
                )));
            }
            write_stderr(&format!(
                "note: {name} needs keys, and an output gets that of its input: an input without a key fails"
            ));
        }
        Ok(())
    }

    pub(super) fn records(&self, job: &Job, printed: &Bytes) -> Result<Vec<Output>, Verdict> {
        let lines = printed.split(|byte| *byte == b'\n');
        let lines = lines.filter(|line| !line.is_empty());
        if printed.len() > PRINTED_BYTES_MAX || lines.clone().count() > BATCH_RECORDS_MAX {
            return Err(Verdict::nack("more than 8 MiB or 65,536 lines of output"));
        }
        let key = job.records[0].record.key.as_ref();
        let outputs = lines.map(|line| {
            let record = LogRecord {
                key: key.filter(|_| self.keeps_key).cloned(),
                value: Some(printed.slice_ref(line)),
                ..LogRecord::default()
            };
            Output::new(&self.name, record).json_value(true)
        });
        Ok(outputs.collect())
    }
}
