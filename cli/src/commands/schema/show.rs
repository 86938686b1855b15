//! `kelda schema show`.

use std::io::{self, IsTerminal as _};

use clap::Args;
use kelda_schema::json::template;

use super::{NEWEST, fetch, from_wire, view};
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{OutputOption, write_stdout},
};

/// Show the types of a topic's schema, with their rules
///
/// JSON: topic, version, message_name, create_time_ms, sha256, size_bytes, text, json_template.
#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Name of the topic
    topic: String,
    /// Number of the version [default: the newest]
    #[arg(value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    number: Option<i32>,
    /// Show a message in JSON instead, to fill in for `kelda produce`
    #[arg(long, conflicts_with = "output")]
    template: bool,
    /// Write the binary descriptor set instead, for buf, protoc or `kelda schema check --against`
    #[arg(long, conflicts_with_all = ["output", "template"])]
    descriptor_set: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Show {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        if self.descriptor_set && io::stdout().is_terminal() {
            return Err(Failure::usage(
                "a descriptor set is binary: redirect the output to a file",
            ));
        }
        let client = options.connect().await?;
        let fetched = fetch(&client, &self.topic, self.number.unwrap_or(NEWEST)).await?;
        let schema = from_wire(&fetched)?;
        if self.descriptor_set {
            return write_stdout(schema.descriptor_set());
        }
        let (text, template) = (schema.to_proto(), template(&schema));
        let mut json = view::version_json(&self.topic, &fetched.version.unwrap_or_default());
        json["text"] = text.as_str().into();
        json["json_template"] = template.as_str().into();
        let shown = if self.template { template } else { text };
        self.output.output.print(&json, |_| shown)
    }
}
