//! `kelda schema revert`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::UpdateSchemaRequest;
use kelda_schema::{Schema, diff::between, revert::with_additions};
use serde_json::json;

use super::{NEWEST, dependents, fetch, from_wire, versions, view};
use crate::{client::ClientOptions, failure::Failure, output::OutputOption};

/// Take a bad update back: add an earlier version again as the newest
///
/// Fields, enum values and reservations of later versions stay, without their rules, since stored records may need them. A repeat
/// changes nothing: if the newest version may be a revert itself, --to is required. Exits with 7 if filters would fail. JSON: as for
/// `kelda schema update`, and reverted_to, kept [{name, before, after}] with the differences from that version.
#[derive(Debug, Args)]
pub(crate) struct Revert {
    /// Name of the topic
    topic: String,
    /// The version to go back to [default: the one before the newest]
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(i32).range(1..))]
    to: Option<i32>,
    /// Revert although filters of consumer groups would fail
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Revert {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (client, topic) = (options.connect().await?, &self.topic);
        let listed = versions(&client, topic).await?;
        let numbers = Vec::from_iter(listed.versions.iter().map(|it| it.version));
        let to = match self.to {
            Some(to) => to,
            None => Box::pin(self.default_version(&client, &numbers)).await?,
        };
        let earlier = self.load(&client, to).await?;
        let request = UpdateSchemaRequest {
            topic: topic.clone(),
            topic_id: Some(listed.topic_id),
            revert_to_version: to,
            force: self.force,
            ..Default::default()
        };
        let updated = dependents::update(&client, request).await?;
        let mut json = view::updated_json(topic, &updated);
        let current = updated.current.unwrap_or_default();
        let kept = between(&earlier, &self.load(&client, current.version).await?);
        (json["reverted_to"], json["kept"]) = (json!(to), json!(kept));
        self.output.output.print(&json, |_| {
            let name = view::name(&current);
            let mut lines = vec![match updated.created {
                true => format!("topic {topic} now has {name}, a revert to version {to}"),
                false => format!("topic {topic} keeps {name}: a revert to version {to} changes nothing"),
            }];
            if !kept.is_empty() {
                lines.push(
                    "these stay for stored records; keep them in your file, or reserve their numbers and names:".into(),
                );
                lines.extend(kept.iter().map(ToString::to_string));
            }
            lines.join("\n")
        })
    }

    async fn load(&self, client: &Client, version: i32) -> Result<Schema, Failure> {
        from_wire(&fetch(client, &self.topic, version).await?)
    }

    /// The one before the newest. If the newest has taken that one back, only the user knows which of the two is the bad one.
    async fn default_version(&self, client: &Client, numbers: &[i32]) -> Result<i32, Failure> {
        // It fails for a topic without a schema.
        let newest = self.load(client, NEWEST).await?;
        match *numbers {
            [.., first, second, last] => {
                let earlier = self.load(client, first).await?;
                let reverted = with_additions(&earlier, &self.load(client, second).await?);
                if reverted.is_ok_and(|it| between(&it, &newest).is_empty()) {
                    return Err(Failure::failed(format!(
                        "version {last} repeats version {first}, so it may be a revert already: to take it back all the same, give --to {second}"
                    )));
                }
                Ok(second)
            }
            [first, _] => Ok(first),
            _ => Err(Failure::failed(format!(
                "the schema of topic {} has no earlier version: use kelda schema update --replace, or kelda schema delete",
                self.topic
            ))),
        }
    }
}
