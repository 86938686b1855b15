//! Compiles `proto/` with protox, so a fresh machine needs no protoc.

use std::{
    collections::BTreeSet,
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

const FILES: [&str; 37] = [
    "kelda/v1/record.proto",
    "kelda/v1/position.proto",
    "kelda/v1/limits.proto",
    "kelda/v1/topic.proto",
    "kelda/v1/quota.proto",
    "kelda/v1/errors.proto",
    "kelda/v1/group.proto",
    "kelda/v1/subscribe.proto",
    "kelda/v1/dead_letter.proto",
    "kelda/v1/group_service.proto",
    "kelda/v1/produce_service.proto",
    "kelda/v1/consume_service.proto",
    "kelda/v1/topic_service.proto",
    "kelda/v1/cluster_service.proto",
    "kelda/internal/v1/catalog.proto",
    "kelda/internal/v1/coordinator.proto",
    "kelda/internal/v1/group.proto",
    "kelda/internal/v1/membership.proto",
    "kelda/internal/v1/partition.proto",
    "kelda/internal/v1/peer_service.proto",
    "kelda/internal/v1/storage.proto",
    "kelda/v1/group_export.proto",
    "kelda/v1/backup_service.proto",
    "kelda/v1/auth.proto",
    "kelda/v1/auth_service.proto",
    "kelda/v1/stats_service.proto",
    "kelda/internal/v1/stats.proto",
    "kelda/v1/schema.proto",
    "kelda/v1/schema_service.proto",
    "kelda/v1/table_service.proto",
    "kelda/internal/v1/table.proto",
    "kelda/internal/v1/share.proto",
    "kelda/v1/transaction_service.proto",
    "kelda/internal/v1/home.proto",
    "kelda/v1/job_service.proto",
    "kelda/internal/v1/schedule.proto",
    "kelda/internal/v1/unique_job.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto/kelda");
    println!("cargo:rerun-if-changed=proto/google");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut compiler = protox::Compiler::new([tomorrow(&out)?, "proto".into()])?;
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(FILES)?;
    let descriptors = compiler.file_descriptor_set();
    // With the options, which the types of the set drop.
    let encoded = compiler.encode_file_descriptor_set();
    fs::write(out.join("descriptors.bin"), encoded)?;
    fs::write(out.join("guards.rs"), guards(&descriptors))?;
    fs::write(out.join("requests.rs"), requests(&descriptors))?;
    fs::write(out.join("methods.rs"), methods(&compiler.descriptor_pool()))?;
    let errors = errors(&compiler.descriptor_pool());
    fs::write(
        out.join("errors.rs"),
        errors.ok_or("ErrorReason lacks options")?,
    )?;
    // `Bytes` fields are slices of the received buffer: no copy of the payload.
    let mut config = tonic_prost_build::configure();
    for message in JSON {
        config = config.message_attribute(message, "#[derive(::serde::Serialize)]");
    }
    for (field, function) in JSON_FIELDS {
        let attribute = format!("#[serde(serialize_with = \"crate::json::{function}\")]");
        config = config.field_attribute(field, attribute);
    }
    for field in JSON_IF_SET {
        let attribute = r#"#[serde(skip_serializing_if = "Option::is_none")]"#;
        config = config.field_attribute(field, attribute);
    }
    for message in HASHABLE {
        config = config.message_attribute(message, "#[derive(Eq, Hash)]");
    }
    for field in JSON_RENAMED {
        let (_, name) = field.rsplit_once('.').ok_or("a field has a message")?;
        let function = format!("crate::json::renamed::{name}");
        let attribute = format!("#[serde(flatten, serialize_with = \"{function}\")]");
        config = config.field_attribute(field, attribute);
    }
    config
        .field_attribute(
            ".kelda.v1.Topic.restore",
            r#"#[serde(rename = "restore_state", serialize_with = "crate::json::restore")]"#,
        )
        .field_attribute(
            ".kelda.v1.Topic.stale_nodes",
            r#"#[serde(skip_serializing_if = "Vec::is_empty")]"#,
        )
        .message_attribute(
            ".kelda.internal.v1.TransactionId",
            "#[derive(PartialOrd, Ord)]",
        )
        // Only streams have them.
        .field_attribute(".kelda.v1.Limits.requires_keys", "#[serde(skip)]")
        .field_attribute(".kelda.v1.Limits.validates_records", "#[serde(skip)]")
        // It has a secret: see proto/v1.rs.
        .skip_debug([".kelda.v1.CreateTokenResponse"])
        .bytes(".")
        // Maps that are stored have one byte form, whatever the order of insertion.
        .btree_map(".kelda.internal")
        .codec_path("crate::codec::GuardedCodec")
        // A copy for builds that lack group.proto. A test of the contract keeps the two equal.
        .extern_path(".kelda.v1.GroupStatsStall", "crate::v1::GroupStall")
        // See proto/header.rs.
        .extern_path(".kelda.v1.Header", "crate::v1::Header")
        .extern_path(".google.rpc", "::tonic_types::pb")
        .compile_fds(descriptors)?;
    // See proto/codec/untyped.rs.
    for package in ["kelda.v1.rs", "kelda.internal.v1.rs"] {
        let code = fs::read_to_string(out.join(package))?.replace(
            "self.inner.unary(req, path, codec)",
            "codec.unary(&mut self.inner, req, path)",
        );
        fs::write(out.join(package), code)?;
    }
    Ok(())
}

/// Released Rust programs may rely on `Eq` and `Hash` of these, which prost does not derive for a list of messages.
const HASHABLE: [&str; 4] = [
    ".kelda.v1.ConsumerGroup",
    ".kelda.v1.QueuePriorities",
    ".kelda.v1.UpdateGroupRequest",
    ".kelda.v1.UpdateGroupResponse",
];

/// Fields that JSON leaves out while they are absent.
const JSON_IF_SET: [&str; 8] = [
    ".kelda.v1.ConsumerGroup.kafka",
    ".kelda.v1.ConsumerGroup.key_interval_ms",
    ".kelda.v1.ConsumerGroup.priorities",
    ".kelda.v1.GetStatusResponse.tier",
    ".kelda.v1.GroupThrottle.tier_outage_topic",
    ".kelda.v1.PartitionInfo.tier",
    ".kelda.v1.TierStatus.damage",
    ".kelda.v1.Topic.schema",
];

/// Messages that programs read as JSON: a node's pages and the command line show the same.
const JSON: &[&str] = &[
    ".kelda.v1.AssignmentMove",
    ".kelda.v1.ConsumerGroup",
    ".kelda.v1.DescribeGroupResponse",
    ".kelda.v1.GetAssignmentPlanResponse",
    ".kelda.v1.GetStatusResponse",
    ".kelda.v1.GroupCounts",
    ".kelda.v1.GroupGap",
    ".kelda.v1.GroupMember",
    ".kelda.v1.GroupPartition",
    ".kelda.v1.GroupPosition",
    ".kelda.v1.GroupStall",
    ".kelda.v1.GroupThrottle",
    ".kelda.v1.GroupTopics",
    ".kelda.v1.KafkaGroup",
    ".kelda.v1.Limits",
    ".kelda.v1.LostPartition",
    ".kelda.v1.Node",
    ".kelda.v1.OffsetReset",
    ".kelda.v1.PartitionAssignment",
    ".kelda.v1.PartitionInfo",
    ".kelda.v1.PartitionTier",
    ".kelda.v1.QueueConfig",
    ".kelda.v1.QueuePriorities",
    ".kelda.v1.TopicPriority",
    ".kelda.v1.RebalanceResponse",
    ".kelda.v1.Replica",
    ".kelda.v1.RetentionHold",
    ".kelda.v1.StorageStatus",
    ".kelda.v1.TierDamage",
    ".kelda.v1.TierStatus",
    ".kelda.v1.Topic",
    ".kelda.v1.TopicConfig",
    ".kelda.v1.SchemaSummary",
];
/// Their fields that are no plain data, with the functions of `proto/json.rs` that write them.
const JSON_FIELDS: [(&str, &str); 11] = [
    (".kelda.v1.AssignmentMove.reason", "assignment_reason"),
    (".kelda.v1.ConsumerGroup.mode", "group_mode"),
    (".kelda.v1.GroupMember.state", "member_state"),
    (".kelda.v1.GroupPartition.stall", "stall"),
    (".kelda.v1.GroupStall.reason", "stall_reason"),
    (".kelda.v1.GroupThrottle.reason", "throttle_reason"),
    (".kelda.v1.GroupThrottle.stall", "stall"),
    (".kelda.v1.Replica.state", "replica_state"),
    (".kelda.v1.TierStatus.state", "tier_state"),
    (".kelda.v1.Topic.create_time", "time"),
    (".kelda.v1.SchemaSummary.validation", "validation_mode"),
];
/// Their fields that had another name in a release. `proto/json.rs` writes them under both.
const JSON_RENAMED: [&str; 10] = [
    ".kelda.v1.AssignmentMove.new_leader_id",
    ".kelda.v1.AssignmentMove.new_replica_ids",
    ".kelda.v1.AssignmentMove.old_leader_id",
    ".kelda.v1.AssignmentMove.old_replica_ids",
    ".kelda.v1.GetStatusResponse.catalog_leader_id",
    ".kelda.v1.GetStatusResponse.start_time",
    ".kelda.v1.Node.peer_address",
    ".kelda.v1.PartitionAssignment.leader_id",
    ".kelda.v1.PartitionAssignment.replica_ids",
    ".kelda.v1.PartitionInfo.leader_id",
];

/// A directory with the protos that the next version changes. It is empty unless this build stands for that version.
fn tomorrow(out: &Path) -> Result<PathBuf, Box<dyn Error>> {
    const STORED: &str = "kelda/internal/v1";
    const COMMANDS: &str = "  oneof command {\n";
    const NOTE: &str = "    // Leaves a note.\n    string note = 1000;\n";
    let directory = out.join("tomorrow");
    fs::create_dir_all(directory.join(STORED))?;
    if env::var_os("CARGO_FEATURE_TOMORROW").is_some() {
        for machine in ["catalog.proto", "partition.proto"] {
            let path = Path::new(STORED).join(machine);
            let today = fs::read_to_string(Path::new("proto").join(&path))?;
            let tomorrow = today.replacen(COMMANDS, &format!("{COMMANDS}{NOTE}"), 1);
            fs::write(directory.join(path), tomorrow)?;
        }
    }
    Ok(directory)
}

/// What the options of each `ErrorReason` say, as a function from the reason.
fn errors(pool: &DescriptorPool) -> Option<String> {
    let extension = pool.get_extension_by_name("kelda.v1.error")?;
    let reasons = pool.get_enum_by_name("kelda.v1.ErrorReason")?;
    let mut arms = String::new();
    for value in reasons.values() {
        let name = camel(value.name().strip_prefix("ERROR_REASON_")?);
        let options = value.options();
        let (code, retryable, advice, metadata) = if value.number() == 0 {
            ("Unknown".to_owned(), false, String::new(), Vec::new())
        } else {
            let options = options.get_extension(&extension);
            let options = options.as_message()?;
            let text = |name| Some(options.get_field_by_name(name)?.as_str()?.to_owned());
            let metadata = options.get_field_by_name("metadata")?;
            let keys = metadata.as_list()?.iter();
            let keys: Option<Vec<_>> = keys.map(|it| it.as_str().map(str::to_owned)).collect();
            let retryable = options.get_field_by_name("retryable")?.as_bool()?;
            (camel(&text("code")?), retryable, text("advice")?, keys?)
        };
        arms += &format!(
            "ErrorReason::{name} => Meaning {{ code: Code::{code}, retryable: {retryable}, advice: {advice:?}, metadata: &{metadata:?} }},\n"
        );
    }
    Some(format!(
        "#[allow(clippy::too_many_lines, reason = \"one arm a reason\")]\nfn meaning(reason: ErrorReason) -> Meaning {{ match reason {{\n{arms}}} }}\n"
    ))
}

/// `INVALID_FIELD` as `InvalidField`.
fn camel(name: &str) -> String {
    let word = |word: &str| word[..1].to_owned() + &word[1..].to_lowercase();
    name.split('_').map(word).collect()
}

/// `CreateTopic` as `create_topic`.
fn snake(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push('_');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}

/// A macro that is given the types of all requests of clients, for tests that must not forget one.
fn requests(descriptors: &prost_types::FileDescriptorSet) -> String {
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    let methods = services.flat_map(|service| &service.method);
    let inputs = methods.filter_map(|method| method.input_type().strip_prefix(".kelda.v1."));
    let types: Vec<_> = inputs.map(|name| format!("$crate::v1::{name}")).collect();
    format!(
        "#[macro_export]\nmacro_rules! client_requests {{ ($macro:ident) => {{ $macro!({}) }} }}\n",
        types.join(", ")
    )
}

/// The module `rpc` of `proto/methods/mod.rs`.
fn methods(pool: &DescriptorPool) -> String {
    let (mut types, mut peers) = (String::new(), String::new());
    for service in pool.services() {
        for method in service.methods() {
            let (name, input) = (method.name(), method.input());
            let path = format!("/{}/{name}", service.full_name());
            if service.package_name() == "kelda.v1" {
                let (request, shape) = (input.name(), shape(&input));
                let mut response = format!("crate::v1::{}", method.output().name());
                if method.is_server_streaming() {
                    response = format!("BoxStream<{response}>");
                }
                types += &format!(
                    "pub enum {name} {{}}\nimpl super::Rpc for {name} {{ type Request = crate::v1::{request}; \
                     type Response = {response}; const PATH: &str = {path:?}; const SHAPE: Shape = {shape}; }}\n"
                );
            } else if !method.is_server_streaming() {
                peers += &format!("{path:?} {} ", snake(name));
            }
        }
    }
    format!(
        "{types}#[doc(hidden)]\n#[macro_export]\nmacro_rules! peer_methods {{ ($macro:ident) => {{ $macro!({peers}) }} }}\n"
    )
}

fn shape(message: &MessageDescriptor) -> String {
    let entry = |field: FieldDescriptor| {
        let kind = match (field.kind(), field.is_list() || field.is_map()) {
            (Kind::Message(inner), true) => format!("Messages({})", shape(&inner)),
            (Kind::Message(inner), false) => format!("Message({})", shape(&inner)),
            (Kind::String, true) => "Texts".to_owned(),
            (Kind::String, false) => "Text".to_owned(),
            (Kind::Bytes, true) => "Slices".to_owned(),
            (_, true) => "Numbers".to_owned(),
            (_, false) => return None,
        };
        let (number, name) = (field.number(), field.name());
        Some(format!("({number}, {name:?}, Field::{kind})"))
    };
    let entries: Vec<_> = message.fields().filter_map(entry).collect();
    format!("Shape(&[{}])", entries.join(", "))
}

/// An empty guard for every message that a service takes or gives, but for the requests of clients.
fn guards(descriptors: &prost_types::FileDescriptorSet) -> String {
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    let methods = services.flat_map(|service| &service.method);
    let messages: BTreeSet<_> = methods
        .flat_map(|method| [method.input_type(), method.output_type()])
        .filter_map(|name| name.strip_prefix(".kelda."))
        .filter(|name| !(name.starts_with("v1.") && name.ends_with("Request")))
        .map(|name| name.replace('.', "::"))
        .collect();
    let guard = |name| format!("impl Guard for crate::{name} {{}}\n");
    messages.into_iter().map(guard).collect()
}
