//! The verbs of `SchemaService`.

use std::sync::Arc;

use bytes::Bytes;
use kelda_admission::Client;
use kelda_cel::SchemaChange;
use kelda_machine::{catalog::Topic, protocol::SECOND};
use kelda_proto::{
    batch::framed_len,
    internal::v1::{
        CatalogSchema, CatalogSchemaVersion,
        catalog_command::{Command, SetSchema},
    },
    v1::{self, decoded_value::Outcome},
};
use kelda_schema::{Schema, json};
use kelda_types::{
    TopicId,
    access::{Operation, Resource},
};

use super::{
    dependents::Search,
    versions::{self, Plan},
};
use crate::{
    ConsumerGroups, Error, Proof, SchemaError, Stats, TopicAdmin,
    blocking::{Abandoned, Decompression},
    contract::count,
    directory::lookup::TopicLookup,
    may,
    readiness::Readiness,
    validation::checker::cut,
};

/// A list of decoded values is closed at this size.
const DECODED_LIST_BYTES: usize = 1 << 20;
/// It is closed after so many steps of searches, too.
const DECODED_LIST_STEPS: usize = 16_000_000;
const DECODED_VALUE_BYTES_MAX: usize = 3 << 20;
/// Most bytes of a list of decoded values.
pub const DECODED_BYTES_MAX: usize = DECODED_LIST_BYTES + DECODED_VALUE_BYTES_MAX;
/// Attempts of a change. Each failure means that another change of the topic has succeeded.
const ATTEMPTS_MAX: usize = 16;

/// Changes and shows the schemas of topics.
pub struct SchemaAdmin {
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    groups: Arc<ConsumerGroups>,
    stats: Arc<Stats>,
    readiness: Arc<Readiness>,
    /// Bounds the work on schemas. Nothing else shares it, since a comparison of many versions can take seconds.
    work: Decompression,
    /// Bounds the conversion of values, on which reads over HTTP depend.
    conversions: Decompression,
}

impl SchemaAdmin {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        topics: Arc<TopicAdmin>,
        groups: Arc<ConsumerGroups>,
        stats: Arc<Stats>,
        readiness: Arc<Readiness>,
    ) -> Self {
        Self {
            lookup,
            topics,
            groups,
            stats,
            readiness,
            work: Decompression::for_schemas(),
            conversions: Decompression::new(&crate::Budgets::default()),
        }
    }

    /// The type of a topic's values, if it has a schema. It needs no proof, so the result must not reach a caller.
    pub fn message_name(&self, topic: &str) -> Option<String> {
        let directory = self.lookup.directory();
        let current = directory.topics.get(topic)?.topic.current_schema()?;
        Some(current.message_name.clone())
    }

    /// Creates a topic, with the schema of the request if it has one.
    pub async fn create_topic(
        &self,
        proof: &Proof<may::Create>,
        request: v1::CreateTopicRequest,
        client: &Client,
    ) -> Result<v1::Topic, Error> {
        let schema = match (request.schema.clone(), request.schema_config) {
            (None, None) => None,
            (None, Some(_)) => return Err(Error::invalid("schema_config", "needs a schema")),
            (Some(given), config) => {
                let (name, config) = (proof.name().to_owned(), config.unwrap_or_default());
                let first = move || versions::first(&name, &given, config);
                let (schema, protocol) = self.work.run(client, first).await??;
                self.check_upgraded(protocol).await?;
                Some(schema)
            }
        };
        self.topics
            .create_with_schema(proof, &request, schema)
            .await
    }

    /// Begins the restore of a topic, with the versions of its schema if it has one.
    pub async fn begin_restore(
        &self,
        proof: &Proof<may::Manage>,
        mut request: v1::BeginRestoreRequest,
        client: &Client,
    ) -> Result<v1::Topic, Error> {
        let given = std::mem::take(&mut request.schema_versions);
        let schema = match request.source.as_ref().and_then(|it| it.schema.clone()) {
            None if given.is_empty() => None,
            current => {
                let (name, current) = (proof.name().to_owned(), current.unwrap_or_default());
                let restored =
                    move |it: &Abandoned| versions::restored(&name, &current, &given, it);
                let (schema, protocol) = self.work.run_in_steps(client, restored).await?;
                self.check_upgraded(protocol).await?;
                Some(schema)
            }
        };
        self.topics.begin_restore(proof, request, schema).await
    }

    /// Says what [`SchemaAdmin::update`] would do.
    pub async fn check(
        &self,
        proof: &Proof<may::Describe>,
        request: &v1::UpdateSchemaRequest,
        client: &Client,
    ) -> Result<v1::UpdateSchemaResponse, Error> {
        let topic = self.find_current(proof.name(), request.topic_id).await?;
        let (plan, mut response) = self.plan(&topic, request, client).await?;
        if let Some(search) = self.search(proof, client, plan.change.as_ref(), request.replace) {
            if request.force {
                response.dependents = Some(search.list(true).await);
            } else if response.incompatibilities.is_empty() {
                search.require_none().await?;
            }
        }
        Ok(response)
    }

    /// Adds a version to a topic's schema, or changes its configuration.
    pub async fn update(
        &self,
        proof: &Proof<may::Manage>,
        request: &v1::UpdateSchemaRequest,
        client: &Client,
    ) -> Result<v1::UpdateSchemaResponse, Error> {
        if request.list_incompatibilities {
            return Err(Error::invalid(
                "list_incompatibilities",
                "needs validate_only",
            ));
        }
        for _ in 0..ATTEMPTS_MAX {
            let topic = self.find_current(proof.name(), request.topic_id).await?;
            let (plan, mut response) = self.plan(&topic, request, client).await?;
            let search = self.search(proof, client, plan.change.as_ref(), request.replace);
            let committed = self.commit_checked(&topic, plan.next, search, request.force);
            if let Some(dependents) = committed.await? {
                response.dependents = unless_empty(dependents);
                return Ok(response);
            }
        }
        Err(SchemaError::Changed.into())
    }

    /// Deletes a topic's schema.
    pub async fn delete(
        &self,
        proof: &Proof<may::Manage>,
        request: &v1::DeleteSchemaRequest,
        client: &Client,
    ) -> Result<v1::DeleteSchemaResponse, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let topic = self.find_current(proof.name(), request.topic_id).await?;
            if topic.current_schema().is_none() {
                return Ok(v1::DeleteSchemaResponse::default());
            }
            let old = Arc::clone(&topic);
            let change = move || versions::change_to(&old, None);
            let change = self.work.run(client, change).await?;
            let search = self.search(proof, client, change.as_ref(), true);
            let search = search.map(|it| Search {
                protects_queues: request.protect_queues,
                ..it
            });
            let next = versions::deleted(&topic);
            let committed = self.commit_checked(&topic, next, search, request.force);
            if let Some(dependents) = committed.await? {
                return Ok(v1::DeleteSchemaResponse {
                    deleted: true,
                    dependents: unless_empty(dependents),
                });
            }
        }
        Err(SchemaError::Changed.into())
    }

    /// One version of a topic's schema.
    pub async fn get(
        &self,
        proof: &Proof<may::Describe>,
        request: &v1::GetSchemaRequest,
        client: &Client,
    ) -> Result<v1::GetSchemaResponse, Error> {
        let (name, version) = (proof.name(), request.version);
        let mut topic = self.find(name, request.topic_id).await?;
        if version > topic.schema_version() {
            // Another node may have told the client of it.
            topic = self.find_current(name, request.topic_id).await?;
        }
        let stored = topic
            .schema_versions()
            .iter()
            .rfind(|it| [0, it.version].contains(&version));
        let found = stored.zip(topic.current_schema());
        let (stored, current) = found.ok_or_else(|| SchemaError::not_found(name, version))?;
        let mut response = v1::GetSchemaResponse {
            version: Some(describe(stored, current, stored.descriptor_set.clone())),
            current: Some(current.clone()),
            topic_id: topic.id.0,
            ..v1::GetSchemaResponse::default()
        };
        let (with_text, with_template) = (request.with_text, request.with_template);
        if with_text || with_template {
            let (stored, message_name) = (stored.clone(), current.message_name.clone());
            let show = move || {
                let schema = versions::load(&stored, &message_name)?;
                let text = with_text.then(|| schema.to_proto());
                let template = with_template.then(|| json::template(&schema));
                Ok::<_, Error>((text.unwrap_or_default(), template.unwrap_or_default()))
            };
            (response.text, response.json_template) = self.work.run(client, show).await??;
        }
        if request.with_stats {
            let mut stats = self.stats.validation(name).await;
            let may_read = proof
                .authorizer()
                .allows(Operation::Consume, Resource::Topic(name));
            if !may_read && let Some(last) = &mut stats.last_violation {
                (last.field, last.cause) = Default::default();
            }
            response.stats = Some(stats);
        }
        Ok(response)
    }

    /// The versions of a topic's schema.
    pub async fn list(
        &self,
        proof: &Proof<may::Describe>,
        topic_id: Option<u64>,
    ) -> Result<v1::ListSchemaVersionsResponse, Error> {
        let topic = self.find(proof.name(), topic_id).await?;
        let (stored, current) = (topic.schema_versions().iter(), topic.current_schema());
        let versions = stored.filter_map(|it| Some(describe(it, current?, Bytes::new())));
        Ok(v1::ListSchemaVersionsResponse {
            versions: versions.collect(),
            current: current.cloned(),
            topic_id: topic.id.0,
        })
    }

    /// Converts values to ProtoJSON, as many as fit into a response.
    pub async fn decode(
        &self,
        proof: &Proof<may::Describe>,
        request: v1::DecodeValuesRequest,
        client: &Client,
    ) -> Result<v1::DecodeValuesResponse, Error> {
        let topic = self.find(proof.name(), request.topic_id).await?;
        let schema = self.lookup.schemas().schema(&topic).await?;
        let schema = schema.ok_or_else(|| SchemaError::not_found(&topic.name, 0))?;
        let allows_unknown = topic
            .current_schema()
            .is_some_and(|it| it.allow_unknown_fields);
        let options = json::DecodeOptions {
            bytes_max: DECODED_VALUE_BYTES_MAX,
            allows_unknown,
            emits_defaults: request.emit_defaults,
        };
        let decode = move |it: &Abandoned| decode(&schema, &request.values, options, it);
        Ok(v1::DecodeValuesResponse {
            values: self.conversions.run_in_steps(client, decode).await?,
            version: topic.schema_version(),
        })
    }

    async fn plan(
        &self,
        topic: &Arc<Topic>,
        request: &v1::UpdateSchemaRequest,
        client: &Client,
    ) -> Result<(Plan, v1::UpdateSchemaResponse), Error> {
        if request.revert_to_version != 0 {
            if request.revert_to_version < 0 || request.schema.is_some() || request.replace {
                let rule = "must be the number of a version, and excludes schema and replace";
                return Err(Error::invalid("revert_to_version", rule));
            }
        } else if request.schema.is_none() && (request.replace || request.config.is_none()) {
            return Err(Error::invalid("schema", "must be given"));
        }
        self.check_upgraded(SECOND).await?;
        let (old, update) = (Arc::clone(topic), request.clone());
        let updated = move |it: &Abandoned| versions::updated(&old, &update, it);
        let mut plan = self.work.run_in_steps(client, updated).await?;
        self.check_upgraded(plan.protocol).await?;
        let (reasons, earlier_version) = (std::mem::take(&mut plan.reasons), plan.earlier_version);
        if !reasons.is_empty() && !request.list_incompatibilities {
            return Err(Error::Schema(SchemaError::Incompatible {
                topic: topic.name.clone(),
                reasons,
                earlier_version,
            }));
        }
        let version = plan.next.versions.last().map(|it| it.version);
        let response = v1::UpdateSchemaResponse {
            current: plan.next.current.clone(),
            created: version != Some(topic.schema_version()),
            topic_id: topic.id.0,
            incompatibilities: reasons,
            dependents: None,
            warnings: std::mem::take(&mut plan.warnings),
            earlier_version,
        };
        Ok((plan, response))
    }

    fn search<'a, P: may::OnName>(
        &'a self,
        proof: &'a Proof<P>,
        client: &'a Client,
        change: Option<&'a SchemaChange>,
        drops_versions: bool,
    ) -> Option<Search<'a>> {
        Some(Search {
            groups: &self.groups,
            work: &self.work,
            client,
            visible: proof.visibility(),
            topic: proof.name(),
            change: change?,
            drops_versions,
            protects_queues: false,
        })
    }

    /// Returns `None` if another change came first, and otherwise the filters that now fail.
    ///
    /// No log orders a change of a schema and a change of a filter. So it looks again after the commit, from which on the
    /// coordinators refuse such filters. A forced change looks only then: no consumer group can delay it.
    async fn commit_checked(
        &self,
        topic: &Topic,
        next: CatalogSchema,
        search: Option<Search<'_>>,
        force: bool,
    ) -> Result<Option<v1::SchemaDependents>, Error> {
        if let Some(search) = search.as_ref().filter(|_| !force) {
            search.require_none().await?;
        }
        if !self.commit(topic, next).await? {
            return Ok(None);
        }
        Ok(Some(match search {
            // After a check that found no backlog, any lag is of new records.
            Some(search) => search.list(force).await,
            None => v1::SchemaDependents::default(),
        }))
    }

    /// Returns false if another change came first.
    async fn commit(&self, topic: &Topic, mut next: CatalogSchema) -> Result<bool, Error> {
        if topic.schema_state().as_ref() != Some(&next) {
            next.revision += 1;
            let set = SetSchema {
                name: topic.name.clone(),
                topic_id: topic.id.0,
                schema: Some(next),
            };
            match self
                .topics
                .change(&topic.name, Command::SetSchema(set))
                .await
            {
                Err(Error::Schema(SchemaError::Changed)) => return Ok(false),
                changed => changed?,
            }
        }
        // Also for a repeat: the first call may have ended before this.
        self.stats.wait_for_all_nodes().await;
        Ok(true)
    }

    /// A node that is not upgraded would take any record, or fail to compile the schema.
    async fn check_upgraded(&self, protocol: u32) -> Result<(), Error> {
        let is_behind = || self.lookup.catalog().protocol() < protocol;
        if is_behind() {
            self.lookup.catch_up_soon().await?;
        }
        if is_behind() {
            return Err(Error::NotUpgraded { protocol });
        }
        Ok(())
    }

    /// The topic with all changes that were acknowledged before.
    async fn find_current(&self, name: &str, id: Option<u64>) -> Result<Arc<Topic>, Error> {
        self.readiness.check()?;
        let caught_up = self.lookup.catch_up_soon().await;
        caught_up.map_err(|_| Error::NoCatalogLeader)?;
        self.find(name, id).await
    }

    async fn find(&self, name: &str, id: Option<u64>) -> Result<Arc<Topic>, Error> {
        let found = self.lookup.find(name, id.map(TopicId)).await?;
        Ok(Arc::clone(&found.topic))
    }
}

fn unless_empty(dependents: v1::SchemaDependents) -> Option<v1::SchemaDependents> {
    Some(dependents).filter(|it| *it != v1::SchemaDependents::default())
}

fn describe(
    stored: &CatalogSchemaVersion,
    current: &v1::SchemaSummary,
    descriptor_set: Bytes,
) -> v1::SchemaVersion {
    v1::SchemaVersion {
        version: stored.version,
        schema: Some(v1::Schema {
            descriptor_set,
            message_name: current.message_name.clone(),
            ..Default::default()
        }),
        create_time_ms: stored.create_time_ms,
        sha256: format!("{:x}", stored.sha256),
        size_bytes: count(stored.descriptor_set.len()),
    }
}

fn decode(
    schema: &Schema,
    values: &[Bytes],
    options: json::DecodeOptions,
    abandoned: &Abandoned,
) -> Result<Vec<v1::DecodedValue>, Error> {
    let (mut decoded, mut bytes, mut steps) = (Vec::new(), 0, 0);
    for value in values {
        abandoned.check()?;
        // A valid record always has a JSON form, even if that lacks some of its fields.
        let (text, spent) = json::decode_counted(schema, value, options);
        steps += spent;
        let outcome = match text {
            Ok(text) => Outcome::Json(text),
            Err(error) => Outcome::Error(cut(&error.to_string())),
        };
        // A value that fails has cost time, too.
        bytes += framed_len(outcome.encoded_len()).max(value.len());
        decoded.push(v1::DecodedValue {
            outcome: Some(outcome),
        });
        if bytes >= DECODED_LIST_BYTES || steps >= DECODED_LIST_STEPS {
            break;
        }
    }
    Ok(decoded)
}
