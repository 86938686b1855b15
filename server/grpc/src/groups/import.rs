//! Checks a page that is to be imported. Offsets need no check, since the coordinator cuts them to their logs.

use kelda_broker::Error;
use kelda_machine::{
    consumer_group::{
        CLASSIC_METADATA_BYTES_MAX, DETAIL_BYTES_MAX, METADATA_BYTES_MAX, are_counters,
        is_classic_name,
    },
    topic_config::validate_name,
};
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::GroupTerms,
    limits::GROUP_TOPIC_NAMES_MAX,
    v1::{
        ExportedPartition, GroupExport, GroupMode, GroupTopics, ImportGroupRequest, RecordState,
        ThrottleReason,
    },
};

use crate::convert::Checks;

/// Epochs and ids of leases count on from the imported ones, and must stay below 2^53.
const COUNTER_MAX: u64 = 1 << 52;
/// Size of a SHA-256.
const KEY_HASH_BYTES: usize = 32;
const PAUSES: [ThrottleReason; 3] = [
    ThrottleReason::Unspecified,
    ThrottleReason::Paused,
    ThrottleReason::Breaker,
];
const UNSETTLED: [RecordState; 7] = [
    RecordState::Pending,
    RecordState::Scheduled,
    RecordState::Blocked,
    RecordState::Ready,
    RecordState::Delayed,
    RecordState::DeadLetter,
    RecordState::Cancelled,
];

pub(crate) fn check_import(request: &ImportGroupRequest) -> Result<(), Error> {
    let page = request
        .page
        .as_ref()
        .ok_or_else(|| Error::invalid("page", "must be given"))?;
    let mut checks = Checks::default();
    checks.terms(&page.group, terms(page));
    for prefix in page.added_prefixes.iter().cloned() {
        checks.topics(
            &page.group,
            &mut Some(GroupTopics {
                names: Vec::new(),
                prefix,
            }),
        );
    }
    let names = [&request.renamed_from, &request.renamed_to];
    let has_valid_names =
        names.iter().all(|it| it.is_empty()) || names.iter().all(|it| validate_name(it).is_ok());
    let needs_topics = page.mode() != GroupMode::Log || !page.added_prefixes.is_empty();
    let mut require = |holds: bool, field: &str, rule: &str| {
        if !holds {
            checks.fail(field, rule);
        }
    };
    require(
        has_valid_names,
        "renamed_to",
        "must name a topic if renamed_from does",
    );
    require(page.mode != 0, "page.mode", "must be given");
    require(
        page.topics.is_some() || !needs_topics,
        "page.topics",
        "must be given",
    );
    require(
        page.added_prefixes.len() < GROUP_TOPIC_NAMES_MAX,
        "page.added_prefixes",
        "must be fewer than 100",
    );
    require(
        PAUSES.map(i32::from).contains(&page.paused),
        "page.paused",
        "must be UNSPECIFIED, PAUSED or BREAKER",
    );
    require(page.epoch < COUNTER_MAX, "page.epoch", "must be below 2^52");
    require(
        page.lease_id < COUNTER_MAX,
        "page.lease_id",
        "must be below 2^52",
    );
    require(
        page.counts.is_none_or(are_counters),
        "page.counts",
        "must be 0 to 2^62",
    );
    require(
        page.kafka_protocol_type
            .as_deref()
            .is_none_or(|it| page.mode() == GroupMode::Log && is_classic_name(it)),
        "page.kafka_protocol_type",
        "must have at most 249 bytes and no control characters, and needs the mode LOG",
    );
    check_partitions(page, &mut checks);
    checks.pacing(page.priorities.as_ref(), Some(page.key_interval_ms));
    checks.done()
}

fn check_partitions(page: &GroupExport, checks: &mut Checks) {
    for (index, partition) in page.partitions.iter().enumerate() {
        if let Some(rule) = broken_rule(partition, page.mode()) {
            checks.fail(format!("page.partitions[{index}]"), rule);
        }
    }
}

fn terms(page: &GroupExport) -> GroupTerms {
    let mut terms = GroupTerms {
        topics: page.topics.clone(),
        mode: page.mode,
        config: page.config,
        ..GroupTerms::default()
    };
    // Kafka's clients may read the topic that would hold the dead letters of a queue of this name.
    if let Some(topics) = terms
        .topics
        .as_mut()
        .filter(|_| page.mode() == GroupMode::Log)
    {
        topics
            .names
            .retain(|it| it.strip_suffix(DEAD_LETTER_SUFFIX) != Some(&page.group));
    }
    terms
}

fn broken_rule(partition: &ExportedPartition, mode: GroupMode) -> Option<String> {
    let records = || partition.records.iter();
    let bytes_max = match mode {
        GroupMode::Log => CLASSIC_METADATA_BYTES_MAX,
        _ => METADATA_BYTES_MAX,
    };
    if partition.metadata.len() > bytes_max {
        Some(format!("must have at most {bytes_max} bytes of metadata"))
    } else if records().any(|it| it.detail.len() > DETAIL_BYTES_MAX) {
        Some(format!(
            "must have details of at most {DETAIL_BYTES_MAX} bytes"
        ))
    } else if records().any(|it| !UNSETTLED.contains(&it.state())) {
        Some("must have only records in the states that ExportedRecord names".to_owned())
    } else if partition
        .unique_jobs
        .iter()
        .any(|it| it.key_hash.len() != KEY_HASH_BYTES)
    {
        Some(format!(
            "must have a key_hash of {KEY_HASH_BYTES} bytes in each unique job"
        ))
    } else {
        None
    }
}
