//! Checks what the keys of the file mean together, and compiles its schemas.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::PathBuf,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    limits::GROUP_TOPIC_NAMES_MAX,
    v1::{self, GroupMode, GroupTopics, ValidationMode},
};
use kelda_schema::Schema;
use kelda_server::{
    config::quota,
    machine::topic_config::{Kind, SETTINGS, validate_name},
    types::{
        access::{Grant, Operation, Permission, Resource, is_internal_topic},
        quota::{KINDS, Key},
    },
};

use super::{
    spec::{self, Spec},
    values::{Names, Text},
};
use crate::{
    commands::{
        apply::model::{Group, Problem, ScheduleId, Setting, Topic, Typed, Wanted},
        auth::permissions,
        schema::{Source, rules},
    },
    failure::Failure,
};

/// The key that is wrong, below the entry at hand, and why. Empty: the entry itself.
pub(super) type Fault = (&'static str, String);

/// The keys that tell a schema: message, proto, include, descriptor-set and descriptor-set-base64.
type Origin = (
    String,
    Option<String>,
    Vec<String>,
    Option<String>,
    Option<String>,
);

struct Resolver {
    directory: PathBuf,
    /// Many topics may have one schema.
    compiled: HashMap<Origin, Result<Schema, Fault>>,
    /// The rules of each schema that stay unenforced.
    unenforced: HashMap<Origin, Result<rules::Unenforced, String>>,
    problems: Vec<Problem>,
}

pub(super) fn resolve(spec: Spec, directory: PathBuf) -> (Wanted, Vec<Problem>) {
    let mut resolver = Resolver {
        directory,
        compiled: HashMap::new(),
        unenforced: HashMap::new(),
        problems: Vec::new(),
    };
    let mut wanted = Wanted {
        has_topics: spec.topics.is_some(),
        has_groups: spec.groups.is_some(),
        ..Wanted::default()
    };
    for typed in spec.prefix.unwrap_or_default().0 {
        let prefix = prefix(&typed).map_err(|cause| ("", cause));
        wanted.prefixes.extend(resolver.keep(&["prefix"], prefix));
    }
    for (name, topic) in spec.topics.unwrap_or_default() {
        let topic = resolver.topic(&name, topic);
        let topic = resolver.keep(&["topics", &name], topic);
        wanted.topics.extend(topic.map(|it| (name, it)));
    }
    for (name, given) in spec.groups.unwrap_or_default() {
        let group = resolver.keep(&["groups", &name], group(&name, given));
        wanted.groups.extend(group.map(|it| (name, it)));
    }
    wanted.schedules = spec.schedules.map(|it| resolver.schedules(&it));
    wanted.grants = spec.grants.map(|it| resolver.grants(it));
    wanted.quotas = spec.quotas.map(|it| resolver.quotas(it));
    (wanted, resolver.problems)
}

impl Resolver {
    fn keep<T>(&mut self, path: &[&str], outcome: Result<T, Fault>) -> Option<T> {
        let note = |(key, cause): Fault| {
            let path = Vec::from_iter(path.iter().copied().chain(key.split('.')));
            self.problems
                .push(Problem::new(&path, Failure::usage(cause)));
        };
        outcome.map_err(note).ok()
    }

    fn topic(&mut self, name: &str, given: spec::Topic) -> Result<Topic, Fault> {
        validate_name(name).map_err(|rule| ("", rule.to_owned()))?;
        if is_internal_topic(name) {
            let cause = format!("{name} belongs to the broker: change it with kelda topic alter");
            return Err(("", cause));
        }
        if given.schema.is_some() && name.ends_with(DEAD_LETTER_SUFFIX) {
            return Err(("schema", "a dead-letter topic takes no schema".to_owned()));
        }
        let mut periods = SETTINGS.iter().filter(|it| it.kind == Kind::Period);
        if let Some(zero) = periods.find(|it| (it.get)(&given.config) == Some(0)) {
            return Err((zero.key, format!("{} must be more than 0", zero.key)));
        }
        Ok(Topic {
            partitions: given.partitions.map(|it| it.0),
            replicas: given.replication_factor.map(|it| it.0),
            config: given.config,
            typed: given.schema.map(|it| self.typed(it)).transpose()?,
        })
    }

    fn typed(&mut self, given: spec::TopicSchema) -> Result<Typed, Fault> {
        let text = |it: Option<Text>| it.map(|it| it.0);
        let origin = (
            text(given.message).unwrap_or_default(),
            text(given.proto),
            given.include.unwrap_or_default().0,
            text(given.descriptor_set),
            text(given.descriptor_set_base64),
        );
        if !self.compiled.contains_key(&origin) {
            self.compiled.insert(origin.clone(), self.compile(&origin));
        }
        let schema = self.compiled[&origin].clone()?;
        let validation = given.validation.map_or(ValidationMode::Enforce, |it| it.0);
        let is_accepted = given.allow_unenforced_rules.is_some_and(|it| it.0)
            || validation == ValidationMode::Count;
        let unenforced = self.unenforced.entry(origin);
        let unenforced = unenforced.or_insert_with(|| rules::unenforced(&schema));
        let unenforced = unenforced.clone().map_err(|cause| ("schema", cause))?;
        let as_key = |cause: String| {
            let key = "allow-unenforced-rules: true";
            cause.replacen("--allow-unenforced-rules", key, 1)
        };
        Ok(Typed {
            schema,
            validation,
            unenforced: unenforced.lines,
            refusal: unenforced.refusal.filter(|_| !is_accepted).map(as_key),
            allows_unknown: given.allow_unknown_fields.is_some_and(|it| it.0),
        })
    }

    fn compile(&self, (message, proto, includes, set, inline): &Origin) -> Result<Schema, Fault> {
        let (key, source) = match (proto, set, inline) {
            (Some(file), None, None) => {
                let includes = includes.iter().map(|it| self.path(it)).collect();
                ("schema.proto", Source::of_proto(self.path(file), includes))
            }
            (None, ..) if !includes.is_empty() => {
                return Err(("schema.include", "include is only for proto".to_owned()));
            }
            (None, Some(file), None) => {
                let source = Source::of_descriptor_set(self.path(file));
                ("schema.descriptor-set", source)
            }
            (None, None, Some(text)) => {
                return decode(text, message).map_err(|it| ("schema.descriptor-set-base64", it));
            }
            _ => {
                let cause =
                    "a schema needs exactly one of proto, descriptor-set and descriptor-set-base64";
                return Err(("schema", cause.to_owned()));
            }
        };
        match source.load(Some(message)) {
            Ok(schema) => Ok(schema.expect("the source names a file")),
            Err(failure) => {
                // Its advice names flags, whose place the keys take here.
                let flags = [
                    ("--message", "message"),
                    ("--proto", "proto"),
                    ("--descriptor-set", "descriptor-set"),
                    (" -I", " include"),
                ];
                let as_key = |text: String, (flag, key)| text.replace(flag, key);
                Err((key, flags.into_iter().fold(failure.to_string(), as_key)))
            }
        }
    }

    fn path(&self, typed: &str) -> PathBuf {
        // The file may have been written on Windows, and `-` must not mean standard input.
        let name = match typed {
            "-" => "./-".to_owned(),
            _ => typed.replace('\\', "/"),
        };
        kelda_server::config::path::from_home(&name).unwrap_or_else(|| self.directory.join(name))
    }

    fn grants(
        &mut self,
        given: BTreeMap<String, spec::Permissions>,
    ) -> BTreeMap<String, BTreeSet<Permission>> {
        let mut all = BTreeMap::new();
        for (principal, given) in given {
            let permissions = self.keep(&["grants", &principal], granted(&principal, given));
            all.extend(permissions.map(|it| (principal, it)));
        }
        all
    }

    fn schedules(
        &mut self,
        given: &BTreeMap<String, BTreeMap<String, spec::Schedule>>,
    ) -> BTreeMap<ScheduleId, v1::PutScheduleRequest> {
        let mut all = BTreeMap::new();
        for (topic, schedules) in given {
            for (name, schedule) in schedules {
                let named = validate_name(topic).map_err(|rule| ("", rule.to_owned()));
                let request = named.and_then(|()| schedule.request(topic, name));
                let request = self.keep(&["schedules", topic, name], request);
                all.extend(request.map(|it| ((topic.clone(), name.clone()), it)));
            }
        }
        all
    }

    fn quotas(&mut self, given: BTreeMap<String, spec::Rates>) -> BTreeMap<Key, i64> {
        let mut all = BTreeMap::new();
        for (typed, mut rates) in given {
            let path = ["quotas", &typed];
            let Some(subject) = self.keep(&path, quota::subject(&typed).map_err(|it| ("", it)))
            else {
                continue;
            };
            for ((kind, name), rate) in KINDS.into_iter().zip(rates.each()) {
                let Some(rate) = rate else { continue };
                let subject = subject.clone();
                let quota = quota::with_rate(Key { subject, kind }, &rate.0);
                let added = quota.and_then(|it| match all.insert(it.key, it.per_second) {
                    Some(_) => Err("another entry has this quota too: remove one".to_owned()),
                    None => Ok(()),
                });
                self.keep(&path, added.map_err(|cause| (name, cause)));
            }
        }
        all
    }
}

fn decode(text: &str, message: &str) -> Result<Schema, String> {
    let set = BASE64_STANDARD.decode(String::from_iter(text.split_whitespace()));
    let set = set.map_err(|error| format!("the descriptor set is no base64: {error}"))?;
    Schema::load(&set, message).map_err(|it| it.to_string())
}

/// A prefix with or without its star.
pub(in crate::commands::apply) fn prefix(typed: &str) -> Result<String, String> {
    let prefix = typed.strip_suffix('*').unwrap_or(typed);
    let permission = Permission::new(Operation::Describe, Resource::TopicPrefix(prefix));
    permission.check().map_err(|rule| rule.to_string())?;
    Ok(prefix.to_owned())
}

fn group(name: &str, given: spec::Group) -> Result<Group, Fault> {
    let permission = Permission::new(Operation::Describe, Resource::ConsumerGroup(name));
    permission.check().map_err(|rule| ("", rule.to_string()))?;
    let declared = given.settings();
    let initial = given.initial.unwrap_or_default().settings();
    let mode = given.mode.map_or(GroupMode::Log, |it| it.0);
    let mut settings = declared.0.keys().chain(initial.0.keys());
    if let Some(setting) = settings.find(|it| mode == GroupMode::Log && **it != Setting::Filter) {
        let key = setting.key();
        return Err((
            key,
            format!("{key} is a setting of queues: add mode: queue, or remove it"),
        ));
    }
    let priorities = crate::commands::group::priorities(
        given
            .ranks
            .into_iter()
            .flatten()
            .map(|(topic, it)| (topic, it.0)),
        given
            .weights
            .into_iter()
            .flatten()
            .map(|(topic, it)| (topic, it.0)),
    );
    if mode == GroupMode::Log && !priorities.topics.is_empty() {
        return Err(("", "ranks and weights need mode: queue".to_owned()));
    }
    let key_interval_ms = given.key_interval.map_or(0, |it| it.0);
    if mode != GroupMode::QueueByKey && key_interval_ms > 0 {
        return Err((
            "key-interval",
            "key-interval needs mode: queue-by-key".to_owned(),
        ));
    }
    Ok(Group {
        priorities,
        key_interval_ms,
        topics: topics(given.topics.unwrap_or_default(), given.topic_prefix)?,
        mode,
        start: given.from.and_then(|it| it.position()),
        skips_damaged: given.skip_damaged.is_some_and(|it| it.0),
        declared,
        initial,
    })
}

fn topics(Names(mut names): Names, typed: Option<Text>) -> Result<GroupTopics, Fault> {
    names.sort_unstable();
    names.dedup();
    for name in &names {
        let advice = if name.ends_with('*') {
            "; for a prefix, use topic-prefix"
        } else {
            ""
        };
        validate_name(name).map_err(|rule| ("topics", format!("{rule}{advice}")))?;
    }
    if names.len() > GROUP_TOPIC_NAMES_MAX {
        let cause =
            format!("a consumer group can name {GROUP_TOPIC_NAMES_MAX} topics: use topic-prefix");
        return Err(("topics", cause));
    }
    let prefix = match typed.map(|it| prefix(&it.0)).transpose() {
        Ok(Some(all)) if all.is_empty() => {
            Err("the prefix needs a character before the *".to_owned())
        }
        read => read,
    };
    let prefix = prefix.map_err(|cause| ("topic-prefix", cause))?;
    if names.is_empty() && prefix.is_none() {
        return Err((
            "topics",
            "a consumer group needs topics or topic-prefix".to_owned(),
        ));
    }
    let prefix = prefix.unwrap_or_default();
    Ok(GroupTopics { names, prefix })
}

fn granted(principal: &str, given: spec::Permissions) -> Result<BTreeSet<Permission>, Fault> {
    let mut all = BTreeSet::new();
    for (key, operation, patterns) in [
        ("produce", Operation::Produce, given.produce),
        ("consume", Operation::Consume, given.consume),
        ("create", Operation::Create, given.create),
        ("manage", Operation::Manage, given.manage),
        ("describe", Operation::Describe, given.describe),
        ("group", Operation::Consume, given.group),
        ("manage-group", Operation::Manage, given.manage_group),
        ("describe-group", Operation::Describe, given.describe_group),
    ] {
        for pattern in patterns.unwrap_or_default().0 {
            let named = permissions::named(key, operation, &pattern);
            all.insert(named.map_err(|cause| (key, format!("{key}: {cause}")))?);
        }
    }
    let admin = given.admin.filter(|it| it.0).map(|_| "admin".to_owned());
    for name in given.cluster.unwrap_or_default().0.into_iter().chain(admin) {
        let known = Operation::ALL
            .into_iter()
            .find(|it| name.eq_ignore_ascii_case(it.name()));
        // No operation on topics is one on the cluster, so the check names those that are.
        let permission = Permission::new(known.unwrap_or(Operation::Produce), Resource::Cluster);
        permission
            .check()
            .map_err(|rule| ("cluster", rule.to_string()))?;
        all.insert(permission);
    }
    if given.monitor.is_some_and(|it| it.0) {
        all.extend(permissions::monitor());
    }
    // Only the cluster knows whether an issuer may be left out.
    let issuers = ["https://issuer".to_owned()];
    let any = Permission::new(Operation::Describe, Resource::Cluster);
    for permission in all.iter().chain([&any]) {
        let grant = v1::Grant {
            principal: principal.to_owned(),
            permission: Some(permission.into()),
        };
        Grant::parse(&grant, &issuers).map_err(|rule| ("", rule.to_string()))?;
    }
    Ok(all)
}
