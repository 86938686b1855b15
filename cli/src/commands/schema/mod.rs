//! `kelda schema`: shows, checks and changes the schemas of topics. `source` reads them from the user's files.

mod check;
mod config;
mod delete;
mod dependents;
mod diff;
mod list;
mod revert;
pub(super) mod rules;
mod show;
mod source;
mod update;
mod validate_proto;
pub(super) mod view;
pub(super) mod warnings;

use clap::Subcommand;
use kelda_client::{Client, Error};
use kelda_proto::v1::{
    self, GetSchemaRequest, GetSchemaResponse, ListSchemaVersionsRequest,
    ListSchemaVersionsResponse, SchemaConfig, ValidationMode,
};
use kelda_schema::Schema;

pub(super) use self::{config::ValidationOptions, source::Source};
use crate::{client::ClientOptions, failure::Failure};

/// Stands for the newest version in a request.
pub(super) const NEWEST: i32 = 0;

/// Commands about schemas.
#[derive(Debug, Subcommand)]
pub(crate) enum Schemas {
    List(list::List),
    Show(show::Show),
    Diff(diff::Diff),
    Check(check::Check),
    Update(update::Update),
    Revert(revert::Revert),
    Delete(delete::Delete),
    ValidateProto(validate_proto::ValidateProto),
}

impl Schemas {
    /// Runs the command.
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run(options).await,
            Self::Show(command) => command.run(options).await,
            Self::Diff(command) => command.run(options).await,
            Self::Check(command) => command.run(options).await,
            Self::Update(command) => command.run(options).await,
            Self::Revert(command) => command.run(options).await,
            Self::Delete(command) => command.run(options).await,
            Self::ValidateProto(command) => command.run(),
        }
    }
}

pub(super) async fn fetch(
    client: &Client,
    topic: &str,
    version: i32,
) -> Result<GetSchemaResponse, Error> {
    let request = GetSchemaRequest {
        topic: topic.to_owned(),
        version,
        ..Default::default()
    };
    Box::pin(client.schemas().get(request)).await
}

pub(super) fn from_wire(response: &GetSchemaResponse) -> Result<Schema, Failure> {
    let stored = response
        .version
        .clone()
        .and_then(|it| it.schema)
        .unwrap_or_default();
    Schema::load(&stored.descriptor_set, &stored.message_name).map_err(|error| {
        Failure::failed(format!(
            "this version of kelda cannot read the topic's schema: {error}"
        ))
    })
}

pub(super) fn to_wire(schema: &Schema, allow_unenforced_rules: bool) -> v1::Schema {
    v1::Schema {
        descriptor_set: schema.descriptor_set().clone(),
        message_name: schema.message_name().to_owned(),
        allow_unenforced_rules,
    }
}

async fn versions(client: &Client, topic: &str) -> Result<ListSchemaVersionsResponse, Error> {
    let request = ListSchemaVersionsRequest {
        topic: topic.to_owned(),
        topic_id: None,
    };
    client.schemas().list(request).await
}

/// Whether an update to this schema adds no version.
async fn is_stored(client: &Client, topic: &str, schema: &Schema) -> Result<bool, Failure> {
    let stored = from_wire(&fetch(client, topic, NEWEST).await?)?;
    Ok(warnings::carried(&stored, schema).0 == stored)
}

/// The request that gives a topic the schema in these files, if any are named, and this `config`.
async fn update_request(
    client: &Client,
    topic: &str,
    source: &Source,
    config: Option<SchemaConfig>,
) -> Result<v1::UpdateSchemaRequest, Failure> {
    let listed = versions(client, topic).await?;
    let before = listed.current.as_ref().map(v1::SchemaSummary::validation);
    let mode = match config.unwrap_or_default().validation() {
        ValidationMode::Unspecified => before.unwrap_or(ValidationMode::Enforce),
        asked => asked,
    };
    let begins_to_enforce =
        (before, mode) == (Some(ValidationMode::Count), ValidationMode::Enforce);
    let known = listed.current.map(|it| it.message_name);
    let schema = match source.load(known.as_deref())? {
        Some(schema) => Some(match source.admit(&schema, mode) {
            // The topic enforces it already, so its rules were accepted before, and are only listed.
            Err(_) if before == Some(mode) && is_stored(client, topic, &schema).await? => {
                source.admit(&schema, ValidationMode::Count)?
            }
            admitted => admitted?,
        }),
        None if begins_to_enforce && source.allow_unenforced_rules => {
            source.admit(&from_wire(&fetch(client, topic, NEWEST).await?)?, mode)?;
            Some(rules::consent())
        }
        None => None,
    };
    Ok(v1::UpdateSchemaRequest {
        topic: topic.to_owned(),
        topic_id: Some(listed.topic_id),
        schema,
        config,
        ..Default::default()
    })
}
