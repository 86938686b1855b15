//! Works out the schema that a request gives a topic. It compiles schemas, so it belongs on the blocking pool.

use bytes::Bytes;
use kelda_cel::SchemaChange;
use kelda_machine::catalog::Topic;
use kelda_proto::{
    CLAIMS_TOPIC, DEAD_LETTER_SUFFIX, GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    internal::v1::{CatalogSchema, CatalogSchemaVersion},
    v1::{self, SchemaIncompatibility, ValidationMode},
};
use kelda_schema::{
    Schema, diff,
    evolution::{self, Breach, Leniency},
    revert,
};
use kelda_telemetry::clock;
use kelda_types::access::AUDIT_TOPIC;
use sha2::{Digest as _, Sha256};

use crate::{Error, SchemaError, blocking::Abandoned, validation::cache::Compiled};

/// Highest number of a restored version, so that counting on from it cannot overflow.
const RESTORED_VERSION_MAX: i32 = 1 << 30;

/// What a request would do.
#[derive(Default)]
pub(super) struct Plan {
    /// Still with its old revision.
    pub(super) next: CatalogSchema,
    /// Those that speak against it.
    pub(super) reasons: Vec<SchemaIncompatibility>,
    /// The parts of it that stored values or running senders notice.
    pub(super) warnings: Vec<SchemaIncompatibility>,
    /// With `reasons`: the stored version that the given schema equals, or 0.
    pub(super) earlier_version: i32,
    /// The protocol that the cluster needs for it.
    pub(super) protocol: u32,
    /// Only if it may harm filters.
    pub(super) change: Option<SchemaChange>,
}

/// The schema of a new topic, and the protocol that it needs.
pub(super) fn first(
    topic: &str,
    given: &v1::Schema,
    config: v1::SchemaConfig,
) -> Result<(CatalogSchema, u32), Error> {
    check_takes_schema(topic)?;
    let mut next = CatalogSchema {
        revision: 1,
        ..CatalogSchema::default()
    };
    configure(&mut next, config, "schema_config")?;
    let compiled = Compiled::new(&given.descriptor_set, &given.message_name)?;
    if enforces(&next) && !given.allow_unenforced_rules {
        compiled.require_enforced()?;
    }
    push(&mut next, &compiled.schema, 1, clock::now_ms());
    Ok((next, compiled.protocol()))
}

/// As [`first`], for a restored topic. Its versions are not compared again: the rules may have changed since the backup.
pub(super) fn restored(
    topic: &str,
    current: &v1::SchemaSummary,
    versions: &[v1::SchemaVersion],
    abandoned: &Abandoned,
) -> Result<(CatalogSchema, u32), Error> {
    check_takes_schema(topic)?;
    let are_whole = versions.is_sorted_by(|a, b| a.version < b.version)
        && versions
            .iter()
            .all(|it| (1..=RESTORED_VERSION_MAX).contains(&it.version))
        && versions.last().map(|it| it.version) == Some(current.version);
    if !are_whole {
        let rule = "must rise, and end with the version of source.schema";
        return Err(Error::invalid("schema_versions", rule));
    }
    let mut next = CatalogSchema {
        revision: 1,
        ..CatalogSchema::default()
    };
    let config = v1::SchemaConfig {
        validation: current.validation,
        allow_unknown_fields: Some(current.allow_unknown_fields),
    };
    configure(&mut next, config, "source.schema")?;
    let mut protocol = 0;
    for given in versions {
        abandoned.check()?;
        let set = given.schema.clone().unwrap_or_default().descriptor_set;
        let schema = if given.version == current.version {
            let compiled = Compiled::new(&set, &current.message_name)?;
            protocol = protocol.max(compiled.protocol());
            compiled.schema
        } else {
            Schema::load(&set, &current.message_name).map_err(SchemaError::invalid)?
        };
        if !schema.is_known_to_0_3() {
            protocol = protocol.max(kelda_machine::protocol::THIRD);
        }
        push(&mut next, &schema, given.version, given.create_time_ms);
    }
    Ok((next, protocol))
}

/// The schema of `topic` after an update.
pub(super) fn updated(
    topic: &Topic,
    update: &v1::UpdateSchemaRequest,
    abandoned: &Abandoned,
) -> Result<Plan, Error> {
    check_takes_schema(&topic.name)?;
    let mut plan = Plan {
        next: topic.schema_state().unwrap_or_default(),
        ..Plan::default()
    };
    let old = plan.next.current.clone().unwrap_or_default();
    configure(&mut plan.next, update.config.unwrap_or_default(), "config")?;
    let earlier = topic.schema_versions();
    let leniency = [&old, plan.next.current.as_ref().unwrap_or(&old)].map(leniency);
    let listed =
        |found: Vec<Breach>| Vec::from_iter(found.into_iter().map(|it| reason(old.version, it)));
    plan.warnings = listed(evolution::leniency_warnings(&old.message_name, leniency));
    let Some(mut compiled) = requested(topic, update, enforces(&plan.next), abandoned)? else {
        return Ok(plan);
    };
    let given = compiled.schema.clone();
    let mut of_payloads = Vec::from_iter(given.left_out().map(|message| Breach {
        field: given.message_name().to_owned(),
        rule: "ANY_TYPES_KEPT",
        message,
    }));
    let is_stored = |schema: &Schema| version_of(topic, schema) == Some(old.version);
    let is_compared = !update.replace && !is_stored(&given);
    let newest = earlier.last().filter(|_| is_compared);
    let newest = newest.map(|it| load(it, &old.message_name)).transpose()?;
    let is_revert = update.revert_to_version != 0;
    if let Some(newest) = newest.as_ref().filter(|_| !is_revert) {
        let (carried, warning) = revert::with_payloads(&given, newest);
        of_payloads.extend(warning);
        if carried != given {
            compiled = Compiled::new(carried.descriptor_set(), carried.message_name())?;
        }
    }
    let is_new = !is_stored(&compiled.schema);
    let needs_consent = is_new || old.validation() == ValidationMode::Count;
    let lacks_consent = (update.schema.as_ref()).is_some_and(|it| !it.allow_unenforced_rules);
    if enforces(&plan.next) && needs_consent && lacks_consent {
        compiled.require_enforced()?;
    }
    plan.protocol = compiled.protocol();
    let schema = compiled.schema;
    if is_new {
        if !update.replace {
            plan.reasons = compare(earlier, &old.message_name, &schema, is_revert, abandoned)?;
        }
        if !plan.reasons.is_empty() && !is_revert {
            let bare = || version_of(topic, &given.without_supplied_files().ok()?);
            let found = version_of(topic, &schema).or_else(|| version_of(topic, &given));
            plan.earlier_version = found.or_else(bare).unwrap_or(0);
        }
        if let Some(newest) = &newest {
            plan.warnings = listed(evolution::warnings(newest, &schema, leniency));
        }
        let version = old.version.saturating_add(1);
        push(&mut plan.next, &schema, version, clock::now_ms());
        plan.change = change_to(topic, Some(schema));
    }
    plan.warnings.splice(..0, listed(of_payloads));
    plan.warnings.truncate(evolution::BREACHES_MAX);
    if update.replace {
        plan.next.versions = Vec::from_iter(plan.next.versions.pop());
    }
    Ok(plan)
}

/// The schema that an update brings or reverts to. Nothing if it only changes the configuration.
fn requested(
    topic: &Topic,
    update: &v1::UpdateSchemaRequest,
    will_enforce: bool,
    abandoned: &Abandoned,
) -> Result<Option<Compiled>, Error> {
    let old = topic.current_schema().cloned().unwrap_or_default();
    let given = update.schema.as_ref();
    let accepts = given.is_some_and(|it| it.allow_unenforced_rules);
    // Without a descriptor set, it only accepts the rules of the stored schema.
    if let Some(given) =
        given.filter(|it| !accepts || update.replace || !it.descriptor_set.is_empty())
    {
        let message_name = match given.message_name.as_str() {
            "" => old.message_name.as_str(),
            given => given,
        };
        return Ok(Some(Compiled::new(&given.descriptor_set, message_name)?));
    }
    let newest = topic.schema_versions().last();
    let newest = newest.ok_or_else(|| SchemaError::not_found(&topic.name, 0))?;
    let (version, name) = (update.revert_to_version, &old.message_name);
    if version != 0 {
        let schema = reverted(topic, version, name, abandoned)?;
        return Ok(Some(Compiled::new(schema.descriptor_set(), name)?));
    }
    // A topic that only counted may have got its rules without the user's consent.
    if will_enforce && !accepts && old.validation() == ValidationMode::Count {
        Compiled::new(&newest.descriptor_set, name)?.require_enforced()?;
    }
    Ok(None)
}

fn enforces(schema: &CatalogSchema) -> bool {
    let mode = schema.current.as_ref().map(v1::SchemaSummary::validation);
    mode != Some(ValidationMode::Count)
}

/// The newest stored version that equals `schema`.
fn version_of(topic: &Topic, schema: &Schema) -> Option<i32> {
    let has_name = topic.current_schema()?.message_name == schema.message_name();
    let mut stored = topic.schema_versions().iter();
    let found = stored.rfind(|it| has_name && it.descriptor_set == schema.descriptor_set());
    found.map(|it| it.version)
}

fn leniency(summary: &v1::SchemaSummary) -> Leniency {
    Leniency {
        allows_unknown: summary.allow_unknown_fields,
        only_counts: summary.validation() == ValidationMode::Count,
    }
}

fn reason(version: i32, breach: Breach) -> SchemaIncompatibility {
    SchemaIncompatibility {
        version,
        path: breach.field,
        rule: breach.rule.to_owned(),
        cause: breach.message,
    }
}

/// An earlier version with the additions of all later ones; the newest version if that declares the same.
fn reverted(
    topic: &Topic,
    version: i32,
    message_name: &str,
    abandoned: &Abandoned,
) -> Result<Schema, Error> {
    let mut stored = topic.schema_versions().iter();
    let target = stored.find(|it| it.version == version);
    let target = target.ok_or_else(|| SchemaError::not_found(&topic.name, version))?;
    let (mut schema, mut newest) = (load(target, message_name)?, None);
    for later in stored.rev() {
        abandoned.check()?;
        let loaded = load(later, message_name)?;
        schema = revert::with_additions(&schema, &loaded).map_err(|error| {
            SchemaError::Invalid(format!(
                "version {version} cannot take the additions of version {}: {error}",
                later.version
            ))
        })?;
        newest.get_or_insert(loaded);
    }
    let same = newest.filter(|it| diff::between(it, &schema).is_empty());
    Ok(same.unwrap_or(schema))
}

/// The change that filters would see. With a stored schema that does not load, none of them works now.
pub(super) fn change_to(topic: &Topic, new: Option<Schema>) -> Option<SchemaChange> {
    let stored = topic.schema_versions().last().zip(topic.current_schema());
    let old = stored.map(|(newest, current)| load(newest, &current.message_name));
    SchemaChange::between(old.transpose().ok()?, new)
}

/// Only the last number stays, so that it is not used again.
pub(super) fn deleted(topic: &Topic) -> CatalogSchema {
    CatalogSchema {
        revision: topic.schema_revision(),
        current: Some(v1::SchemaSummary {
            version: topic.schema_version(),
            ..v1::SchemaSummary::default()
        }),
        versions: Vec::new(),
    }
}

/// Loads one earlier version at a time: all of them could take hundreds of megabytes.
fn compare(
    earlier: &[CatalogSchemaVersion],
    message_name: &str,
    new: &Schema,
    is_revert: bool,
    abandoned: &Abandoned,
) -> Result<Vec<SchemaIncompatibility>, Error> {
    let mut failure = None;
    let loaded = earlier.iter().rev().map_while(|it| {
        let schema = abandoned.check().and_then(|()| load(it, message_name));
        let schema = schema.map_err(|error| failure = Some(error));
        Some((it.version, schema.ok()?))
    });
    let breaches = match is_revert {
        true => evolution::check_revert(loaded, new),
        false => evolution::check_all(loaded, new),
    };
    let reasons = breaches.into_iter().map(|(at, it)| reason(at, it));
    failure.map_or_else(|| Ok(reasons.collect()), Err)
}

pub(super) fn load(stored: &CatalogSchemaVersion, message_name: &str) -> Result<Schema, Error> {
    Schema::load(&stored.descriptor_set, message_name).map_err(|error| Error::Internal {
        detail: format!("version {} does not load: {error}", stored.version),
    })
}

fn push(next: &mut CatalogSchema, schema: &Schema, version: i32, create_time_ms: i64) {
    let current = next.current.get_or_insert_default();
    current.version = version;
    schema.message_name().clone_into(&mut current.message_name);
    next.versions.push(CatalogSchemaVersion {
        version,
        create_time_ms,
        sha256: Bytes::copy_from_slice(&Sha256::digest(schema.descriptor_set())),
        descriptor_set: schema.descriptor_set().clone(),
    });
}

/// `field` is the place of `config` in its request.
fn configure(next: &mut CatalogSchema, config: v1::SchemaConfig, field: &str) -> Result<(), Error> {
    let current = next.current.get_or_insert_default();
    let mode = match (
        ValidationMode::try_from(config.validation),
        current.validation(),
    ) {
        (Ok(ValidationMode::Unspecified), ValidationMode::Unspecified) => ValidationMode::Enforce,
        (Ok(ValidationMode::Unspecified), mode) | (Ok(mode), _) => mode,
        (Err(_), _) => {
            let rule = "must be VALIDATION_MODE_ENFORCE or VALIDATION_MODE_COUNT";
            return Err(Error::invalid(format!("{field}.validation"), rule));
        }
    };
    current.set_validation(mode);
    if let Some(allowed) = config.allow_unknown_fields {
        current.allow_unknown_fields = allowed;
    }
    Ok(())
}

/// The broker writes these topics itself, and a refusal would stop a queue or the audit log.
fn check_takes_schema(topic: &str) -> Result<(), Error> {
    let is_internal =
        [GROUPS_TOPIC, AUDIT_TOPIC, CLAIMS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic);
    if is_internal || topic.ends_with(DEAD_LETTER_SUFFIX) {
        let rule = "must not be given to a dead-letter topic or a topic of the broker";
        return Err(Error::invalid("schema", rule));
    }
    Ok(())
}
