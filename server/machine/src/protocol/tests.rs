use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::catalog_command::{
    Command as Catalog, CreateTopic, FoundCluster, UpdateTopic,
};
use kelda_proto::internal::v1::{
    GroupCounters, GroupRow, GroupSettings, StoredMember, TableRow, group_row::Row,
};
use kelda_proto::v1::{GroupCounts, GroupMember, GroupMode, QueueConfig, TopicConfig};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

use super::schema::{Item, PATH_IN};
use super::*;

/// The files whose messages are stored.
const STORED: [&str; 5] = [
    "kelda/internal/v1/catalog.proto",
    "kelda/internal/v1/group.proto",
    "kelda/internal/v1/partition.proto",
    "kelda/internal/v1/storage.proto",
    "kelda/internal/v1/tier.proto",
];

/// The checksum of the lines of each version that is final. Stored data and older nodes depend on them, so no line may come, go or
/// change there.
const RELEASED: [(u32, u32); 4] = [
    (0, 0x269c7672),
    (1, 0x2ac8be5b),
    (2, 0xbe49f185),
    (3, 0x653ba664),
];

/// The lines that the list must have, without their versions.
#[derive(Default)]
struct Reached<'a> {
    messages: BTreeMap<String, &'a DescriptorProto>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
    lines: BTreeSet<String>,
}

fn short(name: &str) -> &str {
    let name = name.trim_start_matches('.');
    name.trim_start_matches("kelda.internal.v1.")
}

/// The type of a field, also where the proto has only bytes or a string.
fn kind(parent: &str, field: &FieldDescriptorProto) -> String {
    match (parent, field.name(), &field.type_name) {
        ("TableRow", "value", _) => "GroupRow".to_owned(),
        ("CatalogCommand.UpdateTopic", "update_mask", _) => {
            format!("{PATH_IN}kelda.v1.TopicConfig")
        }
        (_, _, Some(name)) => short(name).to_owned(),
        _ => field.r#type().as_str_name()["TYPE_".len()..].to_lowercase(),
    }
}

impl<'a> Reached<'a> {
    fn of(all: &'a FileDescriptorSet) -> BTreeSet<String> {
        let mut reached = Self::default();
        for file in &all.file {
            reached.index(file.package(), &file.message_type, &file.enum_type);
        }
        for file in all.file.iter().filter(|it| STORED.contains(&it.name())) {
            for message in &file.message_type {
                reached.follow(message.name());
            }
        }
        for (_, message) in ROW_MESSAGES {
            reached.follow(message);
        }
        reached.lines
    }

    fn index(
        &mut self,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &'a [EnumDescriptorProto],
    ) {
        let name = |name: &str| short(&format!("{scope}.{name}")).to_owned();
        for message in messages {
            self.messages.insert(name(message.name()), message);
            self.index(
                &name(message.name()),
                &message.nested_type,
                &message.enum_type,
            );
        }
        self.enums
            .extend(enums.iter().map(|it| (name(it.name()), it)));
    }

    fn follow(&mut self, name: &str) {
        for value in self.enums.remove(name).iter().flat_map(|it| &it.value) {
            let line = format!("{name}.{} = {}", value.name(), value.number());
            self.lines.insert(line);
        }
        for field in self.messages.remove(name).iter().flat_map(|it| &it.field) {
            let kind = kind(name, field);
            let line = format!("{name}.{} = {} {kind}", field.name(), field.number());
            self.lines.insert(line);
            self.follow(&kind);
        }
    }
}

fn descriptors() -> FileDescriptorSet {
    FileDescriptorSet::decode(kelda_proto::DESCRIPTORS).unwrap()
}

fn lines() -> impl Iterator<Item = &'static str> {
    FIELDS.lines().filter(|line| !line.starts_with('#'))
}

/// The lines that the list lacks, and those that it has too many.
fn differences(all: &FileDescriptorSet) -> (Vec<String>, Vec<String>) {
    let listed = lines().map(|line| line.split_once(' ').unwrap().1.to_owned());
    let (listed, found) = (listed.collect(), Reached::of(all));
    let new = found.difference(&listed).cloned().collect();
    (new, listed.difference(&found).cloned().collect())
}

#[test]
fn every_field_that_is_stored_has_its_version() {
    let (new, gone) = differences(&descriptors());
    assert!(
        new.is_empty() && gone.is_empty(),
        "a new field gets a line with its version in protocol/fields.txt, and none ever goes or changes\nnew:\n{}\ngone:\n{}",
        new.join("\n"),
        gone.join("\n"),
    );
}

#[test]
fn the_rows_of_a_home_can_be_written_during_the_next_upgrade() {
    let outcome = kelda_proto::internal::v1::StoredOutcome {
        end_time_ms: 1,
        ..Default::default()
    };
    let write = TableWrite {
        group: ROWS.to_owned(),
        rows: vec![TableRow {
            key: crate::transaction::outcome_key(b"hash"),
            value: Some(outcome.encode_to_vec().into()),
        }],
    };
    let next = Schema::parse(FIELDS, PROTOCOL + 1);
    assert_eq!(write.needs(|name, encoded| next.since(name, encoded)), 3);
}

#[test]
fn the_fields_of_a_released_version_never_change() {
    let version_of = |line: &str| Item::parse(line).unwrap().version;
    for (version, checksum) in RELEASED {
        let lines: Vec<_> = lines().filter(|it| version_of(it) == version).collect();
        let found = kelda_proto::batch::crc32c(lines.join("\n").as_bytes());
        assert_eq!(
            found, checksum,
            "a new field needs a new version, and version {version} stays as it is"
        );
    }
    assert!(
        lines().all(|it| version_of(it) <= PROTOCOL),
        "raise PROTOCOL"
    );
}

#[test]
fn a_field_that_is_planted_in_a_public_message_is_noticed() {
    for name in ["TopicConfig", "QueueConfig", "GroupCounts", "GroupMember"] {
        let mut all = descriptors();
        let mut messages = all.file.iter_mut().flat_map(|file| &mut file.message_type);
        let message = messages.find(|it| it.name() == name).unwrap();
        let removed = message.field.remove(0);
        message.field.push(FieldDescriptorProto {
            name: Some("planted".to_owned()),
            number: Some(99),
            ..removed.clone()
        });
        let (new, gone) = differences(&all);
        assert!(new[0].starts_with(&format!("kelda.v1.{name}.planted = 99")));
        assert!(gone[0].starts_with(&format!("kelda.v1.{name}.{}", removed.name())));
    }
}

/// The version of a command, if version 2 had brought this item and 3 were the latest.
fn since_with_new<C: Command>(item: &str, command: &C) -> u32 {
    let list = FIELDS.replace(&format!("\n1 {item} ="), &format!("\n2 {item} ="));
    assert_ne!(list, FIELDS, "{item} is not listed");
    Schema::parse(&list, 3).since(C::NAME, &command.encode_to_vec())
}

fn catalog(command: Catalog) -> CatalogCommand {
    CatalogCommand {
        time_ms: -1,
        command: Some(command),
    }
}

fn table(row: Row) -> TableWrite {
    let value = Some(GroupRow { row: Some(row) }.encode_to_vec().into());
    let key = vec![1].into();
    TableWrite {
        group: "billing".to_owned(),
        rows: vec![TableRow { key, value }],
    }
}

#[test]
fn a_new_setting_of_a_topic_needs_its_version_where_it_is_set_or_named() {
    let since = |command| since_with_new("kelda.v1.TopicConfig.retention_bytes", &catalog(command));
    let create = |retention_bytes| {
        let config = TopicConfig {
            retention_ms: Some(1),
            retention_bytes,
            ..TopicConfig::default()
        };
        Catalog::CreateTopic(CreateTopic {
            config: Some(config),
            ..CreateTopic::default()
        })
    };
    assert_eq!([None, Some(0)].map(create).map(since), [1, 2]);
    let update = |path: &str| {
        Catalog::UpdateTopic(UpdateTopic {
            update_mask: vec!["retention_ms".to_owned(), path.to_owned()],
            ..UpdateTopic::default()
        })
    };
    let paths = ["record_bytes_max", "no_such_field", "retention_bytes"];
    assert_eq!(paths.map(update).map(since), [1, 1, 2]);
}

#[test]
fn a_new_field_or_value_in_a_row_of_a_consumer_group_needs_its_version() {
    let settings = table(Row::Settings(GroupSettings {
        mode: GroupMode::Queue.into(),
        config: Some(QueueConfig {
            attempts_max: Some(3),
            ..QueueConfig::default()
        }),
        topic_ids: [("orders".to_owned(), 7)].into(),
        ..GroupSettings::default()
    }));
    for (item, version) in [
        ("kelda.v1.QueueConfig.attempts_max", 2),
        ("kelda.v1.QueueConfig.lease_ms", 1),
        ("kelda.v1.GroupMode.GROUP_MODE_QUEUE", 2),
        ("kelda.v1.GroupMode.GROUP_MODE_LOG", 1),
    ] {
        assert_eq!(since_with_new(item, &settings), version, "{item}");
    }
    let counts = GroupCounts {
        acked: 1,
        ..GroupCounts::default()
    };
    let counters = table(Row::Counters(GroupCounters {
        counts: Some(counts),
        ..GroupCounters::default()
    }));
    assert_eq!(since_with_new("kelda.v1.GroupCounts.acked", &counters), 2);
    let member = table(Row::Member(StoredMember {
        description: Some(GroupMember {
            is_static: true,
            ..GroupMember::default()
        }),
        ..StoredMember::default()
    }));
    assert_eq!(since_with_new("kelda.v1.GroupMember.is_static", &member), 2);
}

#[test]
fn what_the_list_lacks_needs_the_latest_version() {
    let cluster_id = "c".to_owned();
    let found = catalog(Catalog::FoundCluster(FoundCluster { cluster_id })).encode_to_vec();
    let since =
        |list: &str, encoded: &[u8]| Schema::parse(list, 3).since("CatalogCommand", encoded);
    assert_eq!(since(FIELDS, &found), 1);
    assert_eq!(since(FIELDS, &found[..found.len() - 1]), 3);
    let without = FIELDS.replace("\n1 CatalogCommand.FoundCluster.cluster_id", "\n#");
    assert_eq!(since(&without, &found), 3);
}

#[test]
fn a_command_is_refused_while_the_cluster_speaks_an_earlier_version() {
    let command = catalog(Catalog::FoundCluster(FoundCluster::default()));
    assert_eq!(check(&command, FIRST), Ok(()));
    assert_eq!(check(&command, 0), Err(FIRST));
}
