//! `kelda.v1.GroupService`.

mod admin;
mod checks;
mod import;
mod queue;

use std::sync::Arc;

use kelda_admission::{Client, auth::Authorizer};
use kelda_broker::{
    ConsumerGroupCaller, ConsumerGroups, Error, Proof, Quotas, Reader, Throttle, may,
};
use kelda_proto::v1;
use kelda_types::access::{Operation, Resource};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::{
    answers::{List, room_of},
    audited::audit,
    proofs::{on_cluster, on_name, visibility},
    status::status,
};

pub(super) use import::check_import;
pub(super) use queue::{first_topic, outcome};

/// Elements that an answer has room for before it is made: 1 MiB. Only the coordinator knows how many there are.
const ELEMENTS: usize = 2048;

/// Consumer groups for operators, and for workers that do not stream.
#[derive(Clone)]
pub(super) struct ConsumerGroupService {
    pub(super) consumer_groups: Arc<ConsumerGroups>,
    pub(super) reader: Reader,
    pub(super) quotas: Arc<Quotas>,
    pub(super) stopping: CancellationToken,
}

pub(super) type Answered<T> = Result<Response<T>, Status>;

pub(super) fn respond<T>(answer: Result<T, Error>) -> Answered<T> {
    answer.map(Response::new).map_err(|error| status(&error))
}

impl ConsumerGroupService {
    /// Checks the permission `P` on a consumer group.
    pub(super) async fn caller<P: may::OnGroup, T>(
        &self,
        request: &Request<T>,
        group: &str,
    ) -> Result<ConsumerGroupCaller<P>, Status> {
        self.caller_with(request, on_name(request, group).await?)
    }

    pub(super) fn caller_with<P: may::OnGroup, T>(
        &self,
        request: &Request<T>,
        proof: Proof<P>,
    ) -> Result<ConsumerGroupCaller<P>, Status> {
        let client = Client::of(request.extensions());
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        self.consumer_groups
            .caller(proof, self.reader.for_client(client), throttle)
            .map_err(|error| status(&error))
    }
}

impl kelda_proto::handlers::GroupService for ConsumerGroupService {
    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Answered<v1::ReceiveResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let answer = room_of(&request);
        // A long poll must not hold up the stop. If it has just leased records, their lease runs out.
        tokio::select! {
            received = queue::receive(&caller, request.into_inner(), &answer) => respond(received),
            () = self.stopping.cancelled() => respond(Err(Error::NotReady)),
        }
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Answered<v1::SettleResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(queue::settle(&caller, request.into_inner()).await)
    }

    async fn cancel_scheduled(
        &self,
        request: Request<v1::CancelScheduledRequest>,
    ) -> Answered<v1::CancelScheduledResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let cancelled = caller.cancel_scheduled(request.into_inner()).await;
        respond(cancelled.map(|()| v1::CancelScheduledResponse {}))
    }

    async fn create_group(
        &self,
        request: Request<v1::CreateGroupRequest>,
    ) -> Answered<v1::CreateGroupResponse> {
        audit(&request);
        let name = &request.get_ref().group;
        // A member could create it by joining, and would fix its mode and filter too. Whoever may delete it may also create it.
        let resource = Resource::ConsumerGroup(name);
        if Authorizer::of(request.extensions()).allows(Operation::Manage, resource) {
            let caller = self.caller::<may::ManageGroup, _>(&request, name).await?;
            respond(admin::create(&caller, request.into_inner()).await)
        } else {
            let caller = self.caller::<may::ConsumeGroup, _>(&request, name).await?;
            respond(admin::create(&caller, request.into_inner()).await)
        }
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Answered<v1::ListGroupsResponse> {
        let asked = [Resource::ConsumerGroupPrefix(&request.get_ref().prefix)];
        let visible = visibility(&request, &asked).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::list(&self.consumer_groups, &visible, request.into_inner()).await)
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Answered<v1::DescribeGroupResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.describe().await)
    }

    async fn describe_record(
        &self,
        request: Request<v1::DescribeRecordRequest>,
    ) -> Answered<v1::DescribeRecordResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.describe_record(request.into_inner()).await)
    }

    async fn list_group_records(
        &self,
        request: Request<v1::ListGroupRecordsRequest>,
    ) -> Answered<v1::ListGroupRecordsResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::list_records(&caller, request.get_ref()).await)
    }

    async fn preview_trim(
        &self,
        request: Request<v1::PreviewTrimRequest>,
    ) -> Answered<v1::PreviewTrimResponse> {
        let proof = on_name(&request, &request.get_ref().topic).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::preview_trim(&self.consumer_groups, &proof, request.into_inner()).await)
    }

    async fn update_group(
        &self,
        request: Request<v1::UpdateGroupRequest>,
    ) -> Answered<v1::UpdateGroupResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(admin::update(&caller, request.into_inner()).await)
    }

    async fn delete_group(
        &self,
        request: Request<v1::DeleteGroupRequest>,
    ) -> Answered<v1::DeleteGroupResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(caller.delete().await.map(|()| v1::DeleteGroupResponse {}))
    }

    async fn reset_groups_partition(
        &self,
        request: Request<v1::ResetGroupsPartitionRequest>,
    ) -> Answered<v1::ResetGroupsPartitionResponse> {
        audit(&request);
        let proof = on_cluster(&request).await?;
        let partition = request.into_inner().partition;
        let reset = self
            .consumer_groups
            .reset_partition(&proof, partition)
            .await;
        respond(reset.map(|()| v1::ResetGroupsPartitionResponse {}))
    }

    async fn commit_offsets(
        &self,
        request: Request<v1::CommitOffsetsRequest>,
    ) -> Answered<v1::CommitOffsetsResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(admin::commit(&caller, request.into_inner()).await)
    }

    async fn fetch_offsets(
        &self,
        request: Request<v1::FetchOffsetsRequest>,
    ) -> Answered<v1::FetchOffsetsResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.fetch_offsets(request.into_inner()).await)
    }

    async fn reset_offsets(
        &self,
        request: Request<v1::ResetOffsetsRequest>,
    ) -> Answered<v1::ResetOffsetsResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::reset(&caller, request.into_inner()).await)
    }

    async fn list_dead_letters(
        &self,
        request: Request<v1::ListDeadLettersRequest>,
    ) -> Answered<v1::ListDeadLettersResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.list_dead_letters(request.into_inner()).await)
    }

    async fn peek_dead_letter(
        &self,
        request: Request<v1::PeekDeadLetterRequest>,
    ) -> Answered<v1::PeekDeadLetterResponse> {
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.peek_dead_letter(request.into_inner()).await)
    }

    async fn retry_dead_letters(
        &self,
        request: Request<v1::RetryDeadLettersRequest>,
    ) -> Answered<v1::RetryDeadLettersResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.retry_dead_letters(request.into_inner()).await)
    }

    async fn redrive_dead_letters(
        &self,
        request: Request<v1::RedriveDeadLettersRequest>,
    ) -> Answered<v1::RedriveDeadLettersResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.redrive_dead_letters(request.into_inner()).await)
    }

    async fn purge_dead_letters(
        &self,
        request: Request<v1::PurgeDeadLettersRequest>,
    ) -> Answered<v1::PurgeDeadLettersResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(caller.purge_dead_letters(request.into_inner()).await)
    }

    async fn discard_dead_letter(
        &self,
        request: Request<v1::DiscardDeadLetterRequest>,
    ) -> Answered<v1::DiscardDeadLetterResponse> {
        audit(&request);
        let caller = self.caller(&request, &request.get_ref().group).await?;
        respond(caller.discard_dead_letter(request.into_inner()).await)
    }
}
