//! `kelda schema check`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use kelda_proto::v1::{SchemaDependents, UpdateSchemaRequest, ValidationMode};
use kelda_schema::evolution;
use serde::{Serialize, Serializer};

use super::{
    Source, dependents,
    source::{Descriptors, compile, is_proto},
    update_request,
    warnings::{self, Warning},
};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, counted},
    printable::printable,
};

/// Check that a schema is valid, reads all earlier versions, and breaks no filter; changes nothing
///
/// Without a topic it needs no broker. Exits with 7 after breaking changes or if filters of consumer groups would fail, with 3 if not
/// all filters could be checked, and with 1 if the schema is invalid. JSON: compatible, changed (null with nothing to compare),
/// incompatibilities [{version, file, path, rule, cause}], where either version or file is null, dependents {groups [{group, filter,
/// cause}], other_count, incomplete}, and warnings [{path, rule, cause}] if values or senders notice an allowed change.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("checked").args(["proto", "descriptor_set"]).required(true))]
pub(crate) struct Check {
    /// Compare with all versions of this topic
    topic: Option<String>,
    #[command(flatten)]
    source: Source,
    /// Compare with this earlier version: a descriptor set, unless its name ends with .proto; may be repeated
    #[arg(long, value_name = "FILE", conflicts_with = "topic")]
    against: Vec<PathBuf>,
    /// As --include, for the imports of --against
    #[arg(
        long,
        value_name = "DIR",
        requires = "against",
        conflicts_with = "topic"
    )]
    against_include: Vec<PathBuf>,
    /// List the filters that would fail, but pass all the same
    #[arg(long, requires = "topic")]
    force: bool,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Serialize)]
struct Verdict {
    compatible: bool,
    changed: Option<bool>,
    incompatibilities: Vec<Incompatibility>,
    #[serde(serialize_with = "serialize_dependents")]
    dependents: SchemaDependents,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<Warning>,
    /// The text if it is compatible.
    #[serde(skip)]
    success: String,
    /// The command that goes back to the earlier version that it equals.
    #[serde(skip)]
    way_back: Option<String>,
}

#[derive(Serialize)]
struct Incompatibility {
    version: Option<i32>,
    file: Option<String>,
    path: String,
    rule: String,
    cause: String,
}

impl Check {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let verdict = match &self.topic {
            Some(topic) => self.against_topic(topic, options).await?,
            // A forgotten topic must not pass for a check against the broker.
            None if options.is_typed("server") || options.is_typed("context") => {
                return Err(Failure::usage(
                    "name the topic: without one, the check asks no broker",
                ));
            }
            None => self.against_files()?,
        };
        self.output.output.print(&verdict, Verdict::text)?;
        warnings::print(&verdict.warnings);
        if verdict.compatible {
            return Ok(());
        }
        Err(verdict.failure())
    }

    async fn against_topic(
        &self,
        topic: &str,
        options: &ClientOptions,
    ) -> Result<Verdict, Failure> {
        let client = options.connect().await?;
        let request = UpdateSchemaRequest {
            validate_only: true,
            list_incompatibilities: true,
            force: true,
            ..update_request(&client, topic, &self.source, None).await?
        };
        let checked = client.schemas().update(request).await?;
        let warnings = warnings::of_response(&checked);
        let reads_earlier = checked.incompatibilities.is_empty();
        let dependents = checked.dependents.unwrap_or_default();
        let keeps_filters = dependents::count(&dependents) == 0 && !dependents.incomplete;
        let earlier = checked.earlier_version;
        let found = checked
            .incompatibilities
            .into_iter()
            .map(|it| Incompatibility {
                version: Some(it.version),
                file: None,
                path: it.path,
                rule: it.rule,
                cause: it.cause,
            });
        let version = checked.current.unwrap_or_default().version;
        Ok(Verdict {
            compatible: reads_earlier && (keeps_filters || self.force),
            changed: Some(checked.created || !reads_earlier),
            incompatibilities: found.collect(),
            dependents,
            warnings,
            way_back: (earlier != 0).then(|| format!("kelda schema revert {topic} --to {earlier}")),
            success: match checked.created {
                true => format!("compatible: it would be version {version} of topic {topic}"),
                false => format!("unchanged: it is version {version} of topic {topic}"),
            },
        })
    }

    fn against_files(&self) -> Result<Verdict, Failure> {
        let new = self
            .source
            .descriptors()?
            .expect("the parser requires files");
        let schema = self.source.choose(&new, None)?;
        self.source.admit(&schema, ValidationMode::Enforce)?;
        let (mut incompatibilities, mut changed) = (Vec::new(), None);
        let mut warnings = Vec::new();
        for path in &self.against {
            let descriptors = match is_proto(path) {
                true => compile(path, &self.against_include)?,
                false => Descriptors::read(path)?,
            };
            descriptors.check_apart(&new, &self.against_include)?;
            let earlier = descriptors.schema(schema.message_name())?;
            let (schema, kept) = warnings::carried(&earlier, &schema);
            changed = Some(earlier != schema);
            // As `changed`, they are about the last file, which is the newest version.
            warnings = Vec::from_iter(kept);
            warnings.extend(warnings::between(&earlier, &schema, Default::default()));
            let breaches = evolution::check(&earlier, &schema).into_iter();
            incompatibilities.extend(breaches.map(|it| Incompatibility {
                version: None,
                file: Some(path.display().to_string()),
                path: it.field,
                rule: it.rule.to_owned(),
                cause: it.message,
            }));
        }
        Ok(Verdict {
            compatible: incompatibilities.is_empty(),
            changed,
            incompatibilities,
            dependents: SchemaDependents::default(),
            warnings,
            way_back: None,
            success: match self.against.len() {
                0 => "valid, but not compared: for that, name a topic or --against".to_owned(),
                count => format!("compatible with {}", counted(count, "earlier version")),
            },
        })
    }
}

impl Verdict {
    fn text(&self) -> String {
        let lines = self.incompatibilities.iter().map(|it| {
            let version = it.version.map(|it| format!("version {it}"));
            let earlier = version.or_else(|| it.file.clone()).unwrap_or_default();
            format!("{}: {} [{}, against {earlier}]", it.path, it.cause, it.rule)
        });
        let mut lines = Vec::from_iter(lines);
        lines.extend(dependents::lines(&self.dependents, "would fail"));
        lines.extend(self.compatible.then(|| self.success.clone()));
        // A cause may quote the filter of a consumer group.
        Vec::from_iter(lines.iter().map(|it| printable(it))).join("\n")
    }

    fn failure(&self) -> Failure {
        let changes = counted(self.incompatibilities.len(), "breaking change");
        let message = match (&self.way_back, dependents::count(&self.dependents)) {
            (Some(command), _) => {
                format!(
                    "the schema has {changes}, but is an earlier version: go back with {command}"
                )
            }
            _ if !self.incompatibilities.is_empty() => format!("the schema has {changes}"),
            (_, 0) => {
                let message = "not all filters could be checked: try again, or give --force";
                return Failure::new(Exit::Unreachable, message);
            }
            _ => return dependents::refusal(&self.dependents),
        };
        Failure::new(Exit::Incompatible, message)
    }
}

fn serialize_dependents<S: Serializer>(found: &SchemaDependents, to: S) -> Result<S::Ok, S::Error> {
    dependents::to_json(found).serialize(to)
}
