//! Prints entries as text or JSON.

use std::io::{self, IsTerminal as _};

use clap::Args;
use futures::{FutureExt as _, StreamExt as _, stream::BoxStream};
use kelda_client::{Client, Entry, Error};
use serde::Serialize;

use crate::{
    commands::consume::{
        decoder::{Decoder, ValueOptions, Version},
        form::Form,
        view::Content,
        writer::Writer,
    },
    failure::Failure,
    output::{OutputOption, write_stderr},
    parse::format::{Format, Located},
    printable::{make_printable, printable_json},
};

#[derive(Debug, Args)]
pub(super) struct PrintOptions {
    /// Format of each entry: %k key, %v value, %o revision, %h headers, %T timestamp in ms, %V length of the value or -1 for a
    /// deletion, and the rest as for kelda consume
    #[arg(long, value_name = "FORMAT", value_parser = Format::parse)]
    format: Option<Format>,
    #[command(flatten)]
    values: ValueOptions,
    #[command(flatten)]
    output: OutputOption,
}

pub(super) struct Printer {
    topic: String,
    form: Form,
    has_default_format: bool,
    decoder: Decoder,
    writer: Writer,
}

#[derive(Serialize)]
struct Json<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a str>,
    topic: &'a str,
    topic_id: u64,
    partition: u32,
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_time_ms: Option<i64>,
    #[serde(flatten)]
    content: Content<'a>,
}

impl PrintOptions {
    pub(super) fn printer(
        &self,
        client: &Client,
        topic: &str,
        default: &str,
    ) -> Result<Printer, Failure> {
        let default = Format::parse(default).expect("the formats of the commands are valid");
        let for_terminal = io::stdout().is_terminal();
        Ok(Printer {
            topic: topic.to_owned(),
            form: Form::new(
                self.output.output,
                self.format.clone(),
                default,
                for_terminal,
            )?,
            has_default_format: self.format.is_none(),
            decoder: Decoder::new(client, self.values),
            writer: Writer::new(),
        })
    }
}

impl Printer {
    /// The next item, or nothing once nobody reads the output. It writes the output before a wait, an error and the end.
    pub(super) async fn next<T>(
        &mut self,
        items: &mut BoxStream<'_, Result<T, Error>>,
    ) -> Result<Option<T>, Failure> {
        let ready = items.next().now_or_never();
        if !matches!(ready, Some(Some(Ok(_)))) {
            self.flush().await?;
        }
        let item = match ready {
            _ if self.writer.is_closed() => None,
            Some(item) => item,
            None => items.next().await,
        };
        Ok(item.transpose()?)
    }

    /// `event` is the kind of change, in a watch.
    pub(super) async fn print(
        &mut self,
        entry: &Entry,
        event: Option<&str>,
    ) -> Result<(), Failure> {
        let version = Version {
            topic_id: Some(entry.topic_id),
            number: entry.schema_version,
        };
        let (topic, record) = (self.topic.as_str(), &entry.record);
        let decoded = self.decoder.batch(topic, version).decode(record).await?;
        let out = self.writer.buffer();
        if let Form::Json { for_terminal } = self.form {
            let json = Json {
                event,
                topic,
                topic_id: entry.topic_id,
                partition: entry.partition,
                revision: entry.revision,
                expire_time_ms: entry.expire_time_ms,
                content: Content::from(record).decoded(decoded.as_ref()),
            };
            let start = out.len();
            serde_json::to_writer(&mut *out, &json).expect("a Vec takes all bytes");
            out.push(b'\n');
            if for_terminal {
                make_printable(out, start, printable_json);
            }
        } else {
            if let Some(event) = event.filter(|_| self.has_default_format) {
                out.extend(event.bytes().chain(*b"\t"));
            }
            let located = Located {
                topic,
                partition: entry.partition,
                offset: entry.revision,
                record,
            };
            self.form.write(&located, decoded.as_ref(), None, out);
        }
        self.writer.step().await
    }

    /// Marks the end of the present values in a watch.
    pub(super) async fn print_current(&mut self) -> Result<(), Failure> {
        self.flush().await?;
        match self.form {
            Form::Json { .. } => self.writer.buffer().extend(b"{\"event\":\"current\"}\n"),
            Form::Text { .. } => write_stderr("note: the watch is current, and waits for changes"),
        }
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<(), Failure> {
        self.writer.flush().await
    }
}
