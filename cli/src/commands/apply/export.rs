//! `kelda export`.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::Args;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{self, ValidationMode},
};
use kelda_schema::Schema;
use kelda_server::{
    machine::topic_config::{Effective, Kind, SETTINGS},
    types::{
        access::{Operation, Permission, Resource, Scope, is_internal_topic},
        quota::Subject,
    },
};
use kelda_validate::Validator;

use super::{
    file::{
        resolve,
        spec::{self, Spec},
        values::{self, Flag, Names, Text},
    },
    model::{Cluster, HIDDEN, Settings, Wanted, effective},
    plan::{is_declarable, rate, stalls},
    remote::{Remote, each},
};
use crate::{
    client::ClientOptions,
    failure::Failure,
    files::unwritable,
    output::{counted, write_line, write_stderr, write_stdout},
    parse::path::new_file,
    printable::printable_lines,
};

/// The folder for descriptor sets, beside the file.
const SCHEMAS: &str = "schemas";

/// Write the file for `kelda apply` that describes the cluster
///
/// It has the topics, schemas, consumer groups and schedules that you may see, and the grants and quotas if you may change them. It
/// never has a token, an offset or a record of a topic.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Only the names that begin with this; may be repeated
    #[arg(long, value_name = "PREFIX", value_parser = prefix)]
    prefix: Vec<String>,
    /// Create this file instead of printing it, with the descriptor sets in the folder schemas beside it
    #[arg(long, short, value_name = "FILE", value_parser = new_file())]
    file: Option<PathBuf>,
}

fn prefix(typed: &str) -> Result<String, String> {
    match typed {
        "" => Err("the prefix is blank: for everything, give '*'".to_owned()),
        _ => resolve::prefix(typed),
    }
}

impl Export {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let file = self.file.as_deref().filter(|it| *it != Path::new("-"));
        if let Some(file) = file.filter(|it| it.symlink_metadata().is_ok()) {
            return Err(Failure::failed(format!(
                "{} exists, and is never overwritten: remove it, or choose another name",
                file.display()
            )));
        }
        let remote = Remote::new(options.connect().await?).await?;
        let mut cluster = Box::pin(self.read(&remote)).await?;
        let typed = cluster.topics.values().filter(|it| it.schema.is_some());
        let schemas = Box::pin(remote.schemas(typed.map(|it| &it.name))).await?;
        let (mut sources, mut unenforced) = (BTreeMap::new(), BTreeMap::new());
        for (topic, (version, schema)) in schemas {
            let source = match file {
                Some(file) => beside(file, &version, &schema)?,
                None => inline(&schema),
            };
            // Many topics may have one schema.
            let key = (version.sha256, schema.message_name().to_owned());
            let has_unenforced = *unenforced.entry(key).or_insert_with(|| {
                Validator::new(&schema).is_ok_and(|it| !it.unenforced().is_empty())
            });
            let source = spec::TopicSchema {
                allow_unenforced_rules: has_unenforced.then_some(Flag(true)),
                ..source
            };
            sources.insert(topic.clone(), source);
            cluster.schemas.insert(topic, schema);
        }
        for stall in stalls(&cluster) {
            write_stderr(&format!(
                "note: {stall}: an empty cluster refuses the file until you change the filter or the schema"
            ));
        }
        let spec = describe(&cluster, &self.prefix, sources);
        let text = yaml(&spec)?;
        let Some(file) = file else {
            // YAML leaves some characters as they are that a terminal obeys.
            return match io::stdout().is_terminal() {
                true => write_stdout(printable_lines(&text).as_bytes()),
                false => write_stdout(text.as_bytes()),
            };
        };
        write(file, text.as_bytes())?;
        let topics = counted(spec.topics.unwrap_or_default().len(), "topic");
        let groups = counted(spec.groups.unwrap_or_default().len(), "consumer group");
        write_line(&format!(
            "wrote {topics} and {groups} to {}",
            file.display()
        ))
    }

    /// The part of the cluster that the file is to have.
    async fn read(&self, remote: &Remote) -> Result<Cluster, Failure> {
        let mut scope = Wanted::default();
        scope.prefixes.extend(
            self.prefix
                .iter()
                .cloned()
                .chain(self.prefix.is_empty().then(String::new)),
        );
        let first = self.prefix.first().map_or("", String::as_str);
        let only = if self.prefix.len() == 1 { first } else { "" };
        let mut cluster = Box::pin(remote.list(only, first)).await?;
        cluster.topics.retain(|name, _| scope.owns(name));
        cluster.groups.retain(|name, _| scope.owns(name));
        Box::pin(leave_out_groups(remote, &mut cluster)).await?;
        cluster.schedules = Box::pin(remote.schedules()).await?;
        cluster
            .schedules
            .retain(|(topic, _), it| cluster.topics.contains_key(topic) && fits_file(it));
        if remote.has_access_control() && remote.may(Operation::Admin, Resource::Cluster).await? {
            let mut grants = remote.grants().await?;
            grants.retain(|_, permissions| {
                permissions.retain(|it| scope.owns_permission(it));
                !permissions.is_empty()
            });
            cluster.grants = Some(grants);
        } else if remote.has_access_control() {
            write_stderr("note: the file has no grants, since only an administrator sees them");
        }
        if remote.may(Operation::Manage, Resource::Cluster).await? {
            cluster.quotas = remote.quotas().await?;
            cluster.quotas.retain(|key, _| scope.owns_quota(key));
        } else {
            write_stderr("note: the file has no quotas, since they need manage on the cluster");
        }
        Ok(cluster)
    }
}

/// A file with only a part of a consumer group would take the rest from it.
async fn leave_out_groups(remote: &Remote, cluster: &mut Cluster) -> Result<(), Failure> {
    let sees_all = remote
        .may(Operation::Describe, Resource::TopicPrefix(""))
        .await?;
    let (names, groups) = (
        Vec::from_iter(cluster.groups.keys().cloned()),
        remote.client.groups(),
    );
    let has_hidden = async |name: &String| match sees_all {
        true => Ok(false),
        false => groups.describe(name).await.map(|it| it.has_hidden_topics),
    };
    for (name, has_hidden) in names.iter().zip(each(&names, &has_hidden).await?) {
        let group = &cluster.groups[name];
        let why = if !is_declarable(group) {
            "has only committed offsets"
        } else if has_hidden || group.filter == HIDDEN || group.topics == Some(Default::default()) {
            "has topics that you may not see"
        } else {
            for prefix in &group.added_prefixes {
                write_stderr(&format!(
                    "note: the file lacks the prefix {prefix}, which members have added to consumer group {name}"
                ));
            }
            continue;
        };
        write_stderr(&format!(
            "note: the file lacks consumer group {name}, which {why}"
        ));
        cluster.groups.remove(name);
    }
    Ok(())
}

/// Says so if the file cannot have a schedule as it is.
fn fits_file(stored: &v1::Schedule) -> bool {
    let v1::Schedule {
        topic,
        name,
        config,
        ..
    } = stored;
    let read = spec::Schedule::of(config.as_ref(), stored.paused).request(topic, name);
    let fits = read.is_ok_and(|it| it.config == *config);
    if !fits {
        write_stderr(&format!(
            "note: the file lacks schedule {topic}/{name}, whose job you may not see, or the file's keys cannot describe"
        ));
    }
    fits
}

pub(super) fn inline(schema: &Schema) -> spec::TopicSchema {
    spec::TopicSchema {
        descriptor_set_base64: Some(Text(BASE64_STANDARD.encode(schema.descriptor_set()))),
        ..Default::default()
    }
}

/// Its name has its hash, so it replaces no other schema.
fn beside(
    file: &Path,
    version: &v1::SchemaVersion,
    schema: &Schema,
) -> Result<spec::TopicSchema, Failure> {
    let short = schema.message_name().rsplit('.').next().unwrap_or_default();
    let hash = String::from_iter(version.sha256.chars().filter(char::is_ascii_hexdigit));
    let name = format!("{SCHEMAS}/{short:.100}-{hash:.16}.binpb");
    write(&file.with_file_name(&name), schema.descriptor_set())?;
    Ok(spec::TopicSchema {
        descriptor_set: Some(Text(name)),
        ..Default::default()
    })
}

fn write(path: &Path, content: &[u8]) -> Result<(), Failure> {
    let directory = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = directory.and_then(|()| fs::write(path, content));
    written.map_err(|error| unwritable(path, &error))
}

pub(super) fn yaml(spec: &Spec) -> Result<String, Failure> {
    let options =
        serde_saphyr::ser_options! { prefer_block_scalars: false, compact_list_indent: false };
    serde_saphyr::to_string_with_options(spec, options)
        .map_err(|error| Failure::failed(format!("cannot write YAML: {error}")))
}

/// The file for a cluster. `sources` says for each typed topic where its descriptor set is.
pub(super) fn describe(
    cluster: &Cluster,
    prefixes: &[String],
    mut sources: BTreeMap<String, spec::TopicSchema>,
) -> Spec {
    let topics = cluster
        .topics
        .iter()
        .filter(|(_, it)| is_worth_writing(it, cluster));
    let topics = topics.map(|(name, it)| (name.clone(), topic(it, sources.remove(name))));
    let groups = cluster
        .groups
        .iter()
        .map(|(name, it)| (name.clone(), group(it)));
    let mut schedules = BTreeMap::<_, BTreeMap<_, _>>::new();
    for ((topic, name), it) in &cluster.schedules {
        let own = schedules.entry(topic.clone()).or_default();
        own.insert(
            name.clone(),
            spec::Schedule::of(it.config.as_ref(), it.paused),
        );
    }
    let mut grants = BTreeMap::new();
    for (principal, permissions) in cluster.grants.iter().flatten() {
        let own = grants.entry(principal.clone()).or_default();
        permissions.iter().for_each(|it| add(own, it));
    }
    let mut quotas = BTreeMap::<_, spec::Rates>::new();
    for (key, per_second) in &cluster.quotas {
        let rates = quotas.entry(key.subject.to_string()).or_default();
        *rates.each()[key.kind as usize] = Some(values::Rate(rate(key, *per_second)));
    }
    let prefixes = prefixes
        .iter()
        .map(|it| if it.is_empty() { "*" } else { it });
    Spec {
        prefix: Some(Names(prefixes.map(str::to_owned).collect())).filter(|it| !it.0.is_empty()),
        topics: Some(topics.collect()),
        groups: Some(groups.collect()),
        schedules: Some(schedules).filter(|it| !it.is_empty()),
        grants: Some(grants).filter(|it| !it.is_empty()),
        quotas: Some(quotas).filter(|it| !it.is_empty()),
    }
}

/// The broker makes a dead-letter topic by itself, so that counts only once somebody has changed it, or a quota needs it.
fn is_worth_writing(topic: &v1::Topic, cluster: &Cluster) -> bool {
    let name = &topic.name;
    let is_as_made = name
        .strip_suffix(DEAD_LETTER_SUFFIX)
        .is_some_and(|it| cluster.groups.contains_key(it))
        && Effective::of(&topic.config.unwrap_or_default()) == effective(name, Default::default());
    let subject = Subject::Topic(Some(name.clone()));
    let has_quota = || cluster.quotas.keys().any(|it| it.subject == subject);
    !is_internal_topic(name) && (!is_as_made || has_quota())
}

fn topic(stored: &v1::Topic, source: Option<spec::TopicSchema>) -> spec::Topic {
    let mut config = v1::TopicConfig::from(Effective::of(&stored.config.unwrap_or_default()));
    // The default of the retention depends on these two.
    let kind = v1::TopicConfig {
        compact: config.compact,
        key_index: config.key_index,
        ..Default::default()
    };
    let default = v1::TopicConfig::from(effective(&stored.name, kind));
    for setting in SETTINGS.iter().filter(|it| it.kind != Kind::Switch) {
        if setting.value(&config) == setting.value(&default) {
            (setting.set)(&mut config, None);
        }
    }
    let schema = stored
        .schema
        .as_ref()
        .zip(source)
        .map(|(summary, source)| spec::TopicSchema {
            message: Some(Text(summary.message_name.clone())),
            validation: (summary.validation() != ValidationMode::Enforce)
                .then(|| values::Validation(summary.validation())),
            allow_unknown_fields: summary.allow_unknown_fields.then_some(Flag(true)),
            ..source
        });
    spec::Topic {
        partitions: Some(values::Partitions(stored.partition_count)),
        replication_factor: Some(values::Replicas(stored.replication_factor))
            .filter(|it| [1, 3, 5].contains(&it.0)),
        config,
        schema,
    }
}

fn group(stored: &v1::ConsumerGroup) -> spec::Group {
    let (mut declared, mut initial) = (Settings::default(), Settings::default());
    for (setting, value) in Settings::of(stored).0 {
        if setting.is_declared_in(stored) {
            declared.0.insert(setting, value);
        } else if value != setting.default_value() {
            initial.0.insert(setting, value);
        }
    }
    let topics = stored.topics.clone().unwrap_or_default();
    let mut group = spec::Group {
        topics: Some(Names(topics.names)).filter(|it| !it.0.is_empty()),
        topic_prefix: Some(Text(topics.prefix)).filter(|it| !it.0.is_empty()),
        mode: Some(values::Mode(stored.mode())),
        skip_damaged: stored.skip_damaged.then_some(Flag(true)),
        ..Default::default()
    };
    group.set(&declared);
    group.key_interval = stored.key_interval_ms.map(values::KeyInterval);
    for it in stored.priorities.iter().flat_map(|it| &it.topics) {
        if let Some(weight) = it.weight {
            let weights = group.weights.get_or_insert_default();
            weights.insert(it.topic.clone(), values::Weight(weight));
        }
        if it.rank != 0 || it.weight.is_none() {
            let ranks = group.ranks.get_or_insert_default();
            ranks.insert(it.topic.clone(), values::Rank(it.rank));
        }
    }
    if !initial.0.is_empty() {
        group.initial.get_or_insert_default().set(&initial);
    }
    group
}

fn add(all: &mut spec::Permissions, permission: &Permission) {
    let (operation, is_topic) = (
        permission.operation,
        matches!(permission.scope, Scope::Topic | Scope::TopicPrefix),
    );
    let (names, name) = match (operation, is_topic) {
        _ if permission.scope == Scope::Cluster => (&mut all.cluster, operation.name().to_owned()),
        (Operation::Produce, _) => (&mut all.produce, permission.pattern()),
        (Operation::Create, _) => (&mut all.create, permission.pattern()),
        (Operation::Consume, true) => (&mut all.consume, permission.pattern()),
        (Operation::Consume, false) => (&mut all.group, permission.pattern()),
        (Operation::Manage, true) => (&mut all.manage, permission.pattern()),
        (Operation::Manage, false) => (&mut all.manage_group, permission.pattern()),
        (_, true) => (&mut all.describe, permission.pattern()),
        (_, false) => (&mut all.describe_group, permission.pattern()),
    };
    names.get_or_insert_default().0.push(name);
}
