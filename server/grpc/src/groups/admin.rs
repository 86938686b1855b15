//! The calls of operators whose fields need checks.

use kelda_broker::{ConsumerGroupCaller, ConsumerGroups, Error, Proof, Visibility, may};
use kelda_machine::consumer_group::{named_settings, setting_names};
use kelda_proto::{
    internal::v1::{GroupRecordsPage, GroupTerms},
    limits::GROUP_NAME_BYTES_MAX,
    v1::{
        CommitOffsetsRequest, CommitOffsetsResponse, CreateGroupRequest, CreateGroupResponse,
        GroupMode, ListGroupRecordsRequest, ListGroupRecordsResponse, ListGroupsRequest,
        ListGroupsResponse, PreviewTrimRequest, PreviewTrimResponse, RecordState,
        ResetOffsetsRequest, ResetOffsetsResponse, UpdateGroupRequest, UpdateGroupResponse,
        reset_offsets_request::Target,
    },
};
use kelda_types::TopicId;

use crate::{
    convert::{self, Checks},
    topics::{PAGE_SIZE_MAX, check_unique, name_in, page_token, trims},
};

const RECORDS_PAGE_SIZE_DEFAULT: i32 = 100;

pub(super) async fn list(
    consumer_groups: &ConsumerGroups,
    visible: &Visibility,
    request: ListGroupsRequest,
) -> Result<ListGroupsResponse, Error> {
    let mut checks = Checks::default();
    let page_size = checks.number("page_size", request.page_size, PAGE_SIZE_MAX, PAGE_SIZE_MAX);
    let is_name = |text: &&str| text.len() <= GROUP_NAME_BYTES_MAX;
    let after = name_in(&request.page_token).filter(is_name);
    if after.is_none() {
        checks.fail(
            "page_token",
            "must be the next_page_token of the page before",
        );
    }
    if !is_name(&&*request.prefix) {
        checks.fail(
            "prefix",
            "must be no longer than the name of a consumer group",
        );
    }
    checks.done()?;
    let list = ListGroupsRequest {
        page_size,
        page_token: after.unwrap_or_default().to_owned(),
        prefix: request.prefix,
    };
    let mut page = consumer_groups.list(visible, &list).await?;
    if !page.next_page_token.is_empty() {
        page.next_page_token = page_token(&page.next_page_token);
    }
    Ok(page)
}

pub(super) async fn list_records(
    caller: &ConsumerGroupCaller<may::DescribeGroup>,
    request: &ListGroupRecordsRequest,
) -> Result<ListGroupRecordsResponse, Error> {
    let mut checks = Checks::default();
    if matches!(
        RecordState::try_from(request.state),
        Err(_)
            | Ok(RecordState::Pending
                | RecordState::Done
                | RecordState::Passed
                | RecordState::Filtered)
    ) {
        checks.fail(
            "state",
            "must be a RecordState other than PENDING, DONE, PASSED and FILTERED",
        );
    }
    let size = checks.number(
        "page_size",
        request.page_size,
        RECORDS_PAGE_SIZE_DEFAULT,
        PAGE_SIZE_MAX,
    );
    let start = page_start(&request.page_token);
    if start.is_none() {
        checks.fail(
            "page_token",
            "must be the next_page_token of the page before",
        );
    }
    checks.done()?;
    let page = GroupRecordsPage {
        state: request.state,
        // One more, at which the next page starts.
        size: size.unsigned_abs() + 1,
        ..start.unwrap_or_default()
    };
    let mut records = caller.list_records(page).await?;
    let next = records.get(convert::size(size));
    let next =
        next.map(|it| page_token(&format!("{}.{}.{}", it.topic_id, it.partition, it.offset)));
    records.truncate(convert::size(size));
    Ok(ListGroupRecordsResponse {
        records,
        next_page_token: next.unwrap_or_default(),
    })
}

fn page_start(token: &str) -> Option<GroupRecordsPage> {
    if token.is_empty() {
        return Some(GroupRecordsPage::default());
    }
    let mut numbers = name_in(token)?.splitn(3, '.');
    Some(GroupRecordsPage {
        topic_id: numbers.next()?.parse().ok()?,
        partition: numbers.next()?.parse().ok()?,
        offset: numbers.next()?.parse().ok()?,
        ..GroupRecordsPage::default()
    })
}

pub(super) async fn create<P: may::Creating>(
    caller: &ConsumerGroupCaller<P>,
    mut request: CreateGroupRequest,
) -> Result<CreateGroupResponse, Error> {
    // First, since clients send an empty request to learn whether the cluster has this call.
    caller.check_declaring().await?;
    let mut checks = Checks::default();
    if request.topics.is_none() {
        checks.fail("topics", "must be given");
    }
    let mut terms = GroupTerms {
        topics: request.topics.take(),
        mode: request.mode,
        start: request.start,
        config: request.config,
        ..GroupTerms::default()
    };
    if terms.mode == i32::from(GroupMode::Unspecified) {
        terms.set_mode(GroupMode::Log);
    }
    request.topics = checks.terms(&request.group, terms).topics;
    checks.pacing(request.priorities.as_ref(), request.key_interval_ms);
    checks.done()?;
    Box::pin(caller.create(request)).await
}

pub(super) async fn update(
    caller: &ConsumerGroupCaller<may::ManageGroup>,
    mut request: UpdateGroupRequest,
) -> Result<UpdateGroupResponse, Error> {
    let mut checks = Checks::default();
    checks.topics(&request.group, &mut request.topics);
    checks.config(request.config);
    checks.pacing(request.priorities.as_ref(), request.key_interval_ms);
    let named = named_settings(request.config, request.filter.is_some());
    let mut names = request.undeclare.iter().map(String::as_str).enumerate();
    let is_wrong = |name: &str| named.contains(&name) || setting_names().all(|it| it != name);
    if let Some((index, name)) = names.find(|(_, name)| is_wrong(name)) {
        let rule = if named.contains(&name) {
            "must not name a setting that this request declares".to_owned()
        } else {
            format!(
                "must be one of {}",
                Vec::from_iter(setting_names()).join(", ")
            )
        };
        checks.fail(format!("undeclare[{index}]"), rule);
    }
    checks.done()?;
    caller.update(request).await
}

pub(super) async fn commit(
    caller: &ConsumerGroupCaller,
    request: CommitOffsetsRequest,
) -> Result<CommitOffsetsResponse, Error> {
    let mut checks = Checks::default();
    if request.offsets.is_empty() {
        checks.fail("offsets", "must be given");
    }
    checks.offsets("", &request.offsets);
    checks.done()?;
    caller.commit_offsets(request).await?;
    Ok(CommitOffsetsResponse {})
}

pub(super) async fn reset(
    caller: &ConsumerGroupCaller<may::ManageGroup>,
    request: ResetOffsetsRequest,
) -> Result<ResetOffsetsResponse, Error> {
    let mut checks = Checks::default();
    checks.few("partitions", request.partitions.len())?;
    check_unique(&mut checks, request.partitions.iter().copied());
    if request.topic.is_empty() && !request.partitions.is_empty() {
        checks.fail("topic", "must be given with partitions");
    }
    if request.topic.is_empty() && request.topic_id.is_some() {
        checks.fail("topic", "must be given with topic_id");
    }
    match request.target {
        Some(Target::Position(position)) => _ = checks.take(convert::start(Some(position))),
        Some(Target::AgoMs(ago_ms)) => checks.within("ago_ms", Some(ago_ms), 0..=i64::MAX),
        None => checks.fail("target", "must be a position or ago_ms"),
    }
    checks.done()?;
    caller.reset_offsets(request).await
}

pub(super) async fn preview_trim(
    consumer_groups: &ConsumerGroups,
    proof: &Proof<may::Manage>,
    request: PreviewTrimRequest,
) -> Result<PreviewTrimResponse, Error> {
    Checks::default().few("partitions", request.partitions.len())?;
    let partitions: Vec<_> = request.partitions.into_iter().map(Into::into).collect();
    let trims = trims(&partitions)?;
    let losses = consumer_groups
        .preview_trim(proof, request.topic_id.map(TopicId), &trims)
        .await?;
    Ok(PreviewTrimResponse { losses })
}
