//! Plans run against a model of a cluster, which insists that no filter ever stalls.

use std::{collections::BTreeMap, fs, sync::LazyLock};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use kelda_cel::Filter;
use kelda_proto::v1::{self, GroupMode};
use kelda_schema::{Schema, evolution};
use kelda_server::machine::topic_config;
use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::{Action, Phase, Plan, plan};
use crate::commands::{
    apply::{
        export, file,
        model::{Cluster, Setting, Settings, Wanted, reads},
    },
    schema::Source,
};

/// Each may follow those before it.
const FIELDS: [&str; 3] = [
    "int32 total = 1;",
    "int32 total = 1; optional int32 amount = 2;",
    "reserved 1; reserved \"total\"; optional int32 amount = 2;",
];
const FILTERS: [[&str; 2]; 3] = [
    ["value.total > 1", "1<value.total"],
    ["value.total > 2", "value.amount > 1"],
    ["value.amount > 1", "value.amount > 2"],
];

static SCHEMAS: LazyLock<[String; 3]> = LazyLock::new(|| {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("order.proto");
    FIELDS.map(|fields| {
        fs::write(
            &path,
            format!("syntax = \"proto3\"; message Order {{ {fields} }}"),
        )
        .unwrap();
        let schema = Source::of_proto(path.clone(), Vec::new()).load(Some("Order"));
        let set = BASE64_STANDARD.encode(schema.unwrap().unwrap().descriptor_set());
        format!("schema: {{message: Order, descriptor-set-base64: {set}}}")
    })
});

fn wanted(text: &str) -> Wanted {
    let parsed = file::parse("k.yaml".to_owned(), text.as_bytes(), Default::default());
    parsed
        .unwrap_or_else(|failure| panic!("{failure}\n{text}"))
        .1
}

fn set_schema(
    cluster: &mut Cluster,
    name: &str,
    schema: Option<v1::Schema>,
    config: Option<v1::SchemaConfig>,
) {
    if let Some(given) = schema {
        let schema = Schema::load(&given.descriptor_set, &given.message_name).unwrap();
        if let Some(old) = cluster.schemas.insert(name.to_owned(), schema.clone()) {
            assert_eq!(evolution::check(&old, &schema).len(), 0);
        }
    }
    if let Some(config) = config {
        cluster.topics.get_mut(name).unwrap().schema = Some(v1::SchemaSummary {
            message_name: "Order".to_owned(),
            validation: config.validation,
            allow_unknown_fields: config.allow_unknown_fields(),
            version: 1,
        });
    }
}

fn declare(group: &mut v1::ConsumerGroup, given: Settings, released: &[String]) {
    group
        .declared
        .extend(given.0.keys().map(|it| it.field().to_owned()));
    group.declared.retain(|it| !released.contains(it));
    let mut values = Settings::of(group);
    values.0.extend(given.0);
    group.filter = values.filter().unwrap();
    group.config = (group.mode() != GroupMode::Log).then(|| values.config());
}

fn take_for_topic(cluster: &mut Cluster, action: Action) {
    match action {
        Action::CreateTopic(it) => {
            let topic = v1::Topic {
                name: it.name.clone(),
                partition_count: it.partition_count,
                replication_factor: it.replication_factor.max(1),
                config: it.config,
                ..Default::default()
            };
            assert!(cluster.topics.insert(it.name.clone(), topic).is_none());
            set_schema(cluster, &it.name, it.schema, it.schema_config);
        }
        Action::UpdateTopic(it, _) => {
            let topic = cluster.topics.get_mut(&it.name).unwrap();
            let (config, mask) = (it.config.unwrap_or_default(), it.update_mask.unwrap());
            topic.config = topic_config::merge(&topic.config.unwrap(), &config, &mask.paths).ok();
            topic.partition_count = topic.partition_count.max(it.partition_count);
        }
        Action::UpdateSchema(it) => set_schema(cluster, &it.topic, it.schema, it.config),
        Action::DeleteTopic(name, _) => {
            cluster.topics.remove(&name).unwrap();
            cluster.schemas.remove(&name);
        }
        other => panic!("{other:?}"),
    }
}

fn take(cluster: &mut Cluster, action: &Action) {
    let grants = cluster.grants.get_or_insert_default();
    match action.clone() {
        Action::Grant(name, added) => grants.entry(name).or_default().extend(added),
        Action::Revoke(name, removed) => grants
            .entry(name)
            .or_default()
            .retain(|it| !removed.contains(it)),
        Action::CreateGroup(it) => {
            let defaults = Settings(Setting::ALL.map(|it| (it, it.default_value())).into());
            let mut group = v1::ConsumerGroup {
                name: it.group.clone(),
                mode: it.mode,
                topics: it.topics,
                config: Some(defaults.config()),
                skip_damaged: it.skip_damaged,
                ..Default::default()
            };
            declare(
                &mut group,
                Settings::new(it.config.unwrap_or_default(), it.filter),
                &[],
            );
            assert!(cluster.groups.insert(it.group, group).is_none());
        }
        Action::UpdateGroup(it) => {
            let group = cluster.groups.get_mut(&it.group).unwrap();
            group.topics = it.topics.or(group.topics.take());
            group.skip_damaged = it.skip_damaged.unwrap_or(group.skip_damaged);
            declare(
                group,
                Settings::new(it.config.unwrap_or_default(), it.filter),
                &it.undeclare,
            );
        }
        Action::DeleteGroup(name) => assert!(cluster.groups.remove(&name).is_some()),
        Action::PutSchedule { request: it, .. } => {
            let stored = cluster.schedules.entry((it.topic, it.name)).or_default();
            (stored.config, stored.paused) = (it.config, it.paused.unwrap_or(stored.paused));
        }
        Action::DeleteSchedule(topic, name) => {
            assert!(cluster.schedules.remove(&(topic, name)).is_some());
        }
        Action::SetQuota(it) => cluster.quotas.extend([(it.key, it.per_second)]),
        Action::DeleteQuota(key) => assert!(cluster.quotas.remove(&key).is_some()),
        other => take_for_topic(cluster, other),
    }
    for group in cluster.groups.values().filter(|it| !it.filter.is_empty()) {
        for topic in cluster.topics.keys().filter(|it| reads(group, it)) {
            let compiled = Filter::compile(&group.filter, cluster.schemas.get(topic));
            assert!(
                compiled.is_ok(),
                "{} stalls after {}",
                group.name,
                action.title()
            );
        }
    }
}

fn titles(plan: &Plan) -> Vec<String> {
    plan.steps.iter().map(|it| it.action.title()).collect()
}

fn finish(cluster: &mut Cluster, wanted: &Wanted) {
    let planned = plan(wanted, cluster, true);
    assert!(planned.problems.is_empty(), "{:?}", planned.problems);
    planned
        .steps
        .iter()
        .for_each(|it| take(cluster, &it.action));
    assert_eq!(titles(&plan(wanted, cluster, true)), [""; 0]);
}

fn cluster(text: &str) -> Cluster {
    let mut cluster = Cluster {
        grants: Some(BTreeMap::new()),
        ..Cluster::default()
    };
    finish(&mut cluster, &wanted(text));
    cluster
}

/// A file whose typed topics have this schema.
fn any_file(version: usize) -> impl Strategy<Value = String> {
    let topic = select(vec![
        "",
        "retention: 30d, record-bytes-max: 1000,",
        "retention: forever, retention-bytes: 1GB,",
        "keep-until-settled: true, idempotency-window: 90m,",
    ]);
    let [a, b] = FILTERS[version];
    let filters = [a, b, "none"].map(|it| format!("filter: {it},"));
    let group = (
        select(vec!["topics: no", "topics: [no, 1e3]", "topic-prefix: '0'"]),
        select(filters.to_vec()),
        select(vec![
            "",
            "lease: 90s, attempts-max: 5,",
            "initial: {attempts-max: 3}, skip-damaged: on",
        ]),
    );
    let rest = select(vec![
        "grants:\nquotas:",
        "grants: {'token:a': {produce: [no, '0*']}}\nquotas: {topic/no: {bytes-in: 1.5KB}}",
        "grants: {'token:a': {group: null, monitor: yes}}\nquotas: {node: {requests: 9}}",
    ]);
    let topics = (topic.clone(), prop::option::of(topic));
    (topics, prop::array::uniform2(prop::option::of(group)), rest).prop_map(
        move |((first, second), groups, rest)| {
            let schema = &SCHEMAS[version];
            let mut text =
                format!("prefix: '*'\n{rest}\ntopics:\n  no: {{{first} {schema}}}\n  1e3:\n");
            text.extend(second.map(|it| format!("  007: {{{it} {schema}}}\n")));
            text.push_str("groups:\n");
            for (name, group) in ["null", "1.10"].into_iter().zip(groups) {
                text.extend(group.map(|(topics, filter, rest)| {
                    format!("  {name}: {{mode: queue, {topics}, {filter} {rest}}}\n")
                }));
            }
            text
        },
    )
}

fn any_change() -> impl Strategy<Value = (String, String)> {
    select(vec![(0, 0), (0, 1), (0, 2), (1, 2)])
        .prop_flat_map(|(old, new)| (any_file(old), any_file(new)))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_next_plan_finishes_a_run_that_is_killed_after_any_step((old, new) in any_change(), is_reversed: bool) {
        let (mut cluster, wanted) = (cluster(&old), wanted(&new));
        let mut steps = plan(&wanted, &cluster, true).steps;
        if is_reversed {
            steps.reverse();
            steps.sort_by_key(|it| it.phase);
        }
        finish(&mut cluster.clone(), &wanted);
        for step in steps {
            take(&mut cluster, &step.action);
            finish(&mut cluster.clone(), &wanted);
        }
    }

    #[test]
    fn an_export_changes_nothing_and_makes_the_same_cluster_again(text in any_file(1), is_declared: bool) {
        let exported = |cluster: &Cluster| {
            let sources = cluster.schemas.iter().map(|(name, it)| (name.clone(), export::inline(it)));
            export::yaml(&export::describe(cluster, &[String::new()], sources.collect())).unwrap()
        };
        let mut first = cluster(&text);
        for group in first.groups.values_mut().filter(|_| !is_declared) {
            group.declared.clear();
        }
        let text = exported(&first);
        let planned = plan(&wanted(&text), &first, true);
        prop_assert!(planned.steps.is_empty() && planned.notes.is_empty(), "{planned:?}\n{text}");
        let second = cluster(&text);
        prop_assert_eq!(exported(&second), text);
        for (a, b) in first.groups.values().zip(second.groups.values()) {
            prop_assert_eq!((&a.filter, a.config), (&b.filter, b.config));
        }
    }
}

#[test]
fn an_absent_key_resets_its_value_but_never_deletes_sooner() {
    let mut cluster = cluster(&format!(
        "topics: {{t: {{retention: 30d, keep-until-settled: true, record-bytes-max: 9, partitions: 2, {}}}}}
groups: {{g: {{topics: t, mode: queue, lease: 1m, filter: value.total > 1}}}}",
        SCHEMAS[0]
    ));
    let bare = wanted("topics: {t: }\ngroups: {g: {topics: t, mode: queue}}");
    assert_eq!(plan(&bare, &cluster, false).notes.len(), 3);
    finish(&mut cluster, &bare);
    let (topic, group) = (&cluster.topics["t"], &cluster.groups["g"]);
    let config = topic.config.unwrap();
    assert_eq!(
        (config.retention_ms(), config.keep_until_settled()),
        (30 * 86_400_000, true)
    );
    assert_eq!(
        (config.record_bytes_max(), topic.partition_count),
        (1 << 20, 2)
    );
    assert!(topic.schema.is_some() && group.declared.is_empty() && group.filter.is_empty());
    assert_eq!(group.config.unwrap().lease_ms(), 30_000);
}

#[test]
fn only_names_below_the_prefix_are_deleted_and_only_when_asked() {
    let mut cluster = cluster(
        "topics: {a.t: , a.old: , a.g.dlq: , a.gone.dlq: , b.t: , b.dlq: }
groups: {a.g: {topics: a.t}, a.gone: {topics: a.t}, a.offsets: {topics: a.t}, b: {topics: b.t}}
grants: {'token:x': {produce: [a.t, b.t, 'a*'], admin: true}}
quotas: {topic/a.t: {requests: 1}, topic/b.t: {requests: 1}, topic: {requests: 1}}",
    );
    cluster.groups.get_mut("a.offsets").unwrap().topics = None;
    let text = "prefix: a.\ntopics: {a.t: }\ngroups: {a.g: {topics: a.t}}\n";
    let deleted = ["consumer group a.gone", "topic a.gone.dlq", "topic a.old"]
        .map(|it| format!("delete {it}"));
    assert_eq!(titles(&plan(&wanted(text), &cluster, true)), deleted);
    let with_access = wanted(&format!("{text}grants:\nquotas:"));
    assert_eq!(titles(&plan(&with_access, &cluster, false)), [""; 0]);
    finish(&mut cluster, &with_access);
    assert_eq!(
        (
            cluster.grants.as_ref().unwrap()["token:x"].len(),
            cluster.quotas.len()
        ),
        (3, 2)
    );
    cluster.caller = vec!["token:x".to_owned()];
    let problems = plan(&wanted("prefix: '*'\ngrants:"), &cluster, true).problems;
    assert!(
        problems[0]
            .failure
            .to_string()
            .contains("would take admin from token:x")
    );
}

#[test]
fn a_kind_is_pruned_only_if_the_file_has_its_section() {
    let cluster = cluster("topics: {a.t: , a.g.dlq: }\ngroups: {a.g: {topics: a.t}}");
    let pruned = |section: &str| {
        let wanted = wanted(&format!("prefix: a.\n{section}"));
        titles(&plan(&wanted, &cluster, true))
    };
    assert_eq!(pruned("quotas:"), [""; 0]);
    assert_eq!(pruned("topics:"), ["delete topic a.t"]);
    assert_eq!(pruned("groups:"), ["delete consumer group a.g"]);
}

#[test]
fn steps_that_exceed_a_limit_only_together_are_refused() {
    let many = |count: usize, entry: &str| {
        let entries = Vec::from_iter((0..count).map(|it| entry.replace('#', &it.to_string())));
        entries.join(", ")
    };
    let mut cluster = cluster("topics: {old: {partitions: 9999}, one: }");
    let big = many(9, "t#: {partitions: 10000}");
    let mut held = wanted("grants: {'token:a': {produce: x}}").grants.unwrap();
    let permissions = held.remove("token:a").unwrap();
    let holders = (0..49_999).map(|it| (format!("token:{it}"), permissions.clone()));
    cluster.grants = Some(holders.collect());
    let quotas = |count| format!("quotas: {{{}}}", many(count, "principal/p#: {requests: 1}"));
    for (fitting, exceeding, cause) in [
        (
            format!("topics: {{{big}}}"),
            format!("topics: {{{big}, one: {{partitions: 2}}}}"),
            "100000 partitions, and the file adds 90001 to 10000",
        ),
        (
            "grants: {'token:a': {produce: x}}".to_owned(),
            "grants: {'token:a': {produce: [x, y]}}".to_owned(),
            "50000 grants",
        ),
        (quotas(2000), quotas(2001), "2000 quotas"),
    ] {
        assert!(plan(&wanted(&fitting), &cluster, false).problems.is_empty());
        let problems = plan(&wanted(&exceeding), &cluster, false).problems;
        assert!(problems[0].failure.to_string().contains(cause), "{cause}");
    }
}

#[test]
fn a_pruned_topic_names_the_readers_that_stay() {
    let cluster = cluster("topics: {a.t: }\ngroups: {a.g: {topics: a.t}, b.g: {topics: a.t}}");
    let notes = plan(&wanted("prefix: a.\ntopics:\ngroups:"), &cluster, true).notes;
    assert!(
        notes[0].ends_with("outside the file read: b.g"),
        "{notes:?}"
    );
}

#[test]
fn an_export_has_the_dead_letter_topic_that_a_quota_needs() {
    let first = cluster(
        "topics: {t: , g.dlq: }
groups: {g: {topics: t, mode: queue}}
quotas: {topic/g.dlq: {requests: 1}}",
    );
    let text = export::yaml(&export::describe(&first, &[], BTreeMap::new())).unwrap();
    assert_eq!(cluster(&text).quotas, first.quotas);
}

#[test]
fn consumer_groups_exist_before_a_topic_that_keeps_records_for_them() {
    let text = "topics: {t: {keep-until-settled: true}}\ngroups: {a: {topics: t}, b: {topics: t}}";
    let steps = plan(&wanted(text), &Cluster::default(), false).steps;
    let phases = Vec::from_iter(steps.iter().map(|it| it.phase));
    assert_eq!(
        phases,
        [Phase::CreateGroups, Phase::CreateGroups, Phase::AfterGroups]
    );
}
