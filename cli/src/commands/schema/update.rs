//! `kelda schema update`.

use clap::Args;
use kelda_proto::v1::UpdateSchemaRequest;

use super::{Source, ValidationOptions, dependents, update_request, view};
use crate::{
    client::ClientOptions, commands::confirm::confirmed, failure::Failure, output::OutputOption,
};

/// Give a topic its first schema or a new version, or change how its records are validated
///
/// The same schema again is no new version. Exits with 7 after breaking changes, or if filters of consumer groups would fail. JSON:
/// topic, version, message_name, validation, allow_unknown_fields, created (whether the version is new), warnings and dependents (as
/// for `kelda schema check`).
#[derive(Debug, Args)]
pub(crate) struct Update {
    /// Name of the topic
    topic: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    validation: ValidationOptions,
    /// Delete all earlier versions instead of comparing with them; asks for confirmation in a terminal
    #[arg(long, requires = "schema")]
    replace: bool,
    /// Make the change although filters of consumer groups would fail
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Update {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (client, topic) = (options.connect().await?, &self.topic);
        let request = UpdateSchemaRequest {
            replace: self.replace,
            force: self.force,
            ..update_request(&client, topic, &self.source, self.validation.config()).await?
        };
        if request.schema.is_none() && request.config.is_none() {
            return Err(Failure::usage(
                "nothing to change: see kelda schema update --help",
            ));
        }
        // The broker refuses a replacement only for consumer groups with members.
        if self.replace && !self.force {
            dependents::require_none(&client, &request).await?;
        }
        let question = format!(
            "Replace the schema of topic {topic}? Its records may then be unreadable, or be read wrongly."
        );
        if self.replace && !self.yes && !confirmed(&question)? {
            return Err(Failure::failed(format!(
                "the schema of topic {topic} was not replaced"
            )));
        }
        let updated = dependents::update(&client, request).await?;
        let json = view::updated_json(topic, &updated);
        let current = updated.current.unwrap_or_default();
        self.output.output.print(&json, |_| {
            format!(
                "topic {topic} {} {} (validation {}, unknown fields {})",
                if updated.created { "now has" } else { "keeps" },
                view::name(&current),
                current.validation(),
                view::unknown_fields(&current)
            )
        })
    }
}
