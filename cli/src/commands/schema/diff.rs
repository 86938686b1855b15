//! `kelda schema diff`.

use clap::Args;
use kelda_proto::v1::ValidationMode;
use kelda_schema::diff::between;
use serde_json::json;

use super::{NEWEST, Source, fetch, from_wire, versions, warnings};
use crate::{client::ClientOptions, failure::Failure, output::OutputOption};

/// Show the declarations that differ between two versions of a schema, or between a version and your files
///
/// Exits with 0 whatever differs; `kelda schema check` judges a change. JSON: old_version, new_version (null for files), changes
/// [{name, before, after}] with null for a declaration that is absent, warnings [{path, rule, cause}].
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// Name of the topic
    topic: String,
    /// The old version [default: the one before the newest; with files, the newest]
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    old: Option<i32>,
    /// The new version [default: the newest]
    #[arg(value_parser = clap::value_parser!(i32).range(1..), conflicts_with = "schema")]
    new: Option<i32>,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    output: OutputOption,
}

impl Diff {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let fetched = fetch(&client, &self.topic, self.new.unwrap_or(NEWEST)).await?;
        let stored = from_wire(&fetched)?;
        let number = fetched.version.unwrap_or_default().version;
        let local = self.source.load(Some(stored.message_name()))?;
        if let Some(local) = &local {
            // It judges nothing, so it only lists the rules that would stay unenforced.
            self.source.admit(local, ValidationMode::Count)?;
        }
        let old_version = match (self.old, &local) {
            (Some(old), _) => old,
            (None, Some(_)) => number,
            (None, None) => {
                let all = versions(&client, &self.topic).await?.versions;
                let earlier = all.iter().map(|it| it.version).rfind(|it| *it < number);
                earlier.unwrap_or(number)
            }
        };
        let old = from_wire(&fetch(&client, &self.topic, old_version).await?)?;
        let (new, kept) = match &local {
            Some(local) => warnings::carried(&old, local),
            None => (stored, None),
        };
        let leniency = warnings::leniency(&fetched.current.unwrap_or_default());
        let (changes, mut warnings) = (between(&old, &new), Vec::from_iter(kept));
        warnings.extend(warnings::between(&old, &new, [leniency; 2]));
        let new_version = local.is_none().then_some(number);
        let json = json!({
            "old_version": old_version,
            "new_version": new_version,
            "changes": changes,
            "warnings": warnings,
        });
        self.output.output.print(&json, |_| {
            if changes.is_empty() {
                return format!("no differences from version {old_version}");
            }
            Vec::from_iter(changes.iter().map(ToString::to_string)).join("\n")
        })?;
        warnings::print(&warnings);
        Ok(())
    }
}
