//! Ties each call to a coordinator to the type of its response, and converts both to the messages between nodes.
//!
//! A call to a coordinator on the same node is never converted.

use std::time::Duration;

use kelda_proto::{
    internal::v1::{
        ClassicRequest, ClassicResponse, CoordinateRequest, Deletions, GroupConsumer, GroupCreate,
        GroupFindStaged, GroupFoundStaged, GroupImport, GroupJoin, GroupLeases, GroupLeave,
        GroupNews, GroupRecordsPage, GroupResolve, GroupRetry, GroupStage, GroupStaged,
        GroupSubmit, GroupSubmitted, GroupTake, GroupTerms, GroupWatch, Holds, MemberStream,
        Redriven, TableWrite, classic_request::Action, coordinate_request::Call,
        coordinate_response::Answer,
    },
    v1,
};

use super::{partition_of, release::Release};

/// A call to a coordinator. It may be carried out twice.
pub(super) trait CoordinatorCall: Sync {
    type Response: Send;

    /// Whether it creates a consumer group that does not exist.
    fn creates_consumer_group(&self) -> bool {
        false
    }

    fn to_wire(&self) -> Call;

    fn response_to_wire(response: Self::Response) -> Option<Answer>;

    /// `None` if the other node has sent the response of another call.
    fn response_from_wire(response: Option<Answer>) -> Option<Self::Response>;
}

/// The fields that every call has; `CoordinateRequest` documents them.
#[derive(Clone, Copy, Default)]
pub(super) struct Header<'a> {
    pub(super) partition: i32,
    pub(super) consumer_group: &'a str,
    pub(super) catalog_version: u64,
    pub(super) member: Option<&'a MemberStream>,
    pub(super) consumer: Option<&'a GroupConsumer>,
    pub(super) wait_ms_max: u32,
}

/// Implements [`CoordinatorCall`] for a message of the `oneof`, whose response has the same name there or is absent.
/// `creates` overrides [`CoordinatorCall::creates_consumer_group`].
macro_rules! coordinator_call {
    ($variant:ident: $call:ty => $response:ty $(, creates: $creates:expr)?) => {
        impl CoordinatorCall for $call {
            type Response = $response;

            $(fn creates_consumer_group(&self) -> bool {
                let creates: fn(&Self) -> bool = $creates;
                creates(self)
            })?

            fn to_wire(&self) -> Call {
                Call::$variant(self.to_owned())
            }

            fn response_to_wire(response: $response) -> Option<Answer> {
                Some(Answer::$variant(response))
            }

            fn response_from_wire(response: Option<Answer>) -> Option<$response> {
                match response? {
                    Answer::$variant(response) => Some(response),
                    _ => None,
                }
            }
        }
    };
    ($variant:ident: $call:ty $(, creates: $creates:expr)?) => {
        impl CoordinatorCall for $call {
            type Response = ();

            $(fn creates_consumer_group(&self) -> bool {
                let creates: fn(&Self) -> bool = $creates;
                creates(self)
            })?

            fn to_wire(&self) -> Call {
                Call::$variant(self.to_owned())
            }

            fn response_to_wire((): ()) -> Option<Answer> {
                None
            }

            fn response_from_wire(_: Option<Answer>) -> Option<()> {
                Some(())
            }
        }
    };
}

coordinator_call!(Join: GroupJoin => v1::SubscribeWelcome, creates: |it| names_topics(it.terms.as_ref()));
coordinator_call!(Watch: GroupWatch => GroupNews);
coordinator_call!(Take: GroupTake => GroupLeases, creates: |it| names_topics(it.terms.as_ref()));
coordinator_call!(Submit: GroupSubmit => GroupSubmitted);
coordinator_call!(Leave: GroupLeave);
coordinator_call!(List: v1::ListGroupsRequest => v1::ListGroupsResponse);
coordinator_call!(Describe: v1::DescribeGroupRequest => v1::DescribeGroupResponse);
coordinator_call!(Create: GroupCreate => v1::CreateGroupResponse, creates: |it| it.request.as_ref().is_some_and(|it| !it.validate_only));
coordinator_call!(Update: v1::UpdateGroupRequest => v1::UpdateGroupResponse);
coordinator_call!(Delete: v1::DeleteGroupRequest);
coordinator_call!(Commit: v1::CommitOffsetsRequest, creates: |_| true);
coordinator_call!(Fetch: v1::FetchOffsetsRequest => v1::FetchOffsetsResponse);
coordinator_call!(Reset: v1::ResetOffsetsRequest => v1::ResetOffsetsResponse);
coordinator_call!(Cancel: v1::CancelScheduledRequest);
coordinator_call!(Redriven: Redriven => Redriven);
coordinator_call!(Retry: GroupRetry => Redriven);
coordinator_call!(Record: v1::DescribeRecordRequest => v1::DescribeRecordResponse);
coordinator_call!(Records: GroupRecordsPage => v1::ListGroupRecordsResponse);
coordinator_call!(Deletions: Deletions => Holds);
coordinator_call!(ExportRows: v1::ExportGroupRequest => TableWrite);
coordinator_call!(ImportPage: GroupImport => v1::ImportGroupResponse, creates: |_| true);
coordinator_call!(Classic: ClassicRequest => ClassicResponse, creates: |it| matches!(it.action, Some(Action::Join(_) | Action::Commit(_))));
coordinator_call!(Stage: GroupStage => GroupStaged, creates: |it| it.share.iter().any(|it| it.member.is_none() && !it.commits.is_empty()));
coordinator_call!(Resolve: GroupResolve);
coordinator_call!(FindStaged: GroupFindStaged => GroupFoundStaged);

fn names_topics(terms: Option<&GroupTerms>) -> bool {
    terms.is_some_and(|terms| terms.topics.is_some())
}

impl From<Release> for GroupSubmit {
    fn from(release: Release) -> Self {
        let settle = v1::SubscribeSettle {
            correlation_id: 0,
            settlements: release.settlements,
        };
        let message = Some(v1::subscribe_request::Message::Settle(settle));
        Self {
            requests: vec![v1::SubscribeRequest { message }],
            log_starts: release.log_starts,
            damaged: release.damaged,
            compacted: release.compacted,
            ..Self::default()
        }
    }
}

impl<'a> Header<'a> {
    pub(super) fn of(consumer_group: &'a str) -> Self {
        Self {
            partition: partition_of(consumer_group),
            consumer_group,
            ..Self::default()
        }
    }

    pub(super) fn from_wire(request: &'a CoordinateRequest) -> Self {
        Self {
            partition: request.partition,
            consumer_group: &request.group,
            catalog_version: request.catalog_version,
            member: request.member.as_ref(),
            consumer: request.consumer.as_ref(),
            wait_ms_max: request.wait_ms_max,
        }
    }

    pub(super) fn to_wire(self, call: &impl CoordinatorCall) -> CoordinateRequest {
        CoordinateRequest {
            partition: self.partition,
            group: self.consumer_group.to_owned(),
            catalog_version: self.catalog_version,
            member: self.member.cloned(),
            consumer: self.consumer.cloned(),
            wait_ms_max: self.wait_ms_max,
            call: Some(call.to_wire()),
        }
    }

    pub(super) fn wait_max(self) -> Duration {
        Duration::from_millis(self.wait_ms_max.into())
    }
}
