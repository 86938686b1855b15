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
use tonic::{Request, Status};

use super::{
    answers::{List, room_of},
    methods::*,
    proofs::{on_name, visibility},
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

impl GroupService for ConsumerGroupService {
    async fn receive(&self, (proof, request): Call<Receive>) -> Reply<Receive> {
        let caller = self.caller_with(&request, proof)?;
        let answer = room_of(&request);
        // A long poll must not hold up the stop. If it has just leased records, their lease runs out.
        tokio::select! {
            received = queue::receive(&caller, request.into_inner(), &answer) => respond(received),
            () = self.stopping.cancelled() => respond(Err(Error::NotReady)),
        }
    }

    async fn settle(&self, (proof, request): Call<Settle>) -> Reply<Settle> {
        let caller = self.caller_with(&request, proof)?;
        respond(queue::settle(&caller, request.into_inner()).await)
    }

    async fn cancel_scheduled(
        &self,
        (proof, request): Call<CancelScheduled>,
    ) -> Reply<CancelScheduled> {
        let caller = self.caller_with(&request, proof)?;
        let cancelled = caller.cancel_scheduled(request.into_inner()).await;
        respond(cancelled.map(|()| v1::CancelScheduledResponse {}))
    }

    async fn create_group(&self, ((), request): Call<CreateGroup>) -> Reply<CreateGroup> {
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

    async fn list_groups(&self, ((), request): Call<ListGroups>) -> Reply<ListGroups> {
        let asked = [Resource::ConsumerGroupPrefix(&request.get_ref().prefix)];
        let visible = visibility(&request, &asked).await?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::list(&self.consumer_groups, &visible, request.into_inner()).await)
    }

    async fn describe_group(&self, (proof, request): Call<DescribeGroup>) -> Reply<DescribeGroup> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.describe().await)
    }

    async fn describe_record(
        &self,
        (proof, request): Call<DescribeRecord>,
    ) -> Reply<DescribeRecord> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.describe_record(request.into_inner()).await)
    }

    async fn list_group_records(
        &self,
        (proof, request): Call<ListGroupRecords>,
    ) -> Reply<ListGroupRecords> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::list_records(&caller, request.get_ref()).await)
    }

    async fn preview_trim(&self, (proof, request): Call<PreviewTrim>) -> Reply<PreviewTrim> {
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::preview_trim(&self.consumer_groups, &proof, request.into_inner()).await)
    }

    async fn update_group(&self, (proof, request): Call<UpdateGroup>) -> Reply<UpdateGroup> {
        let caller = self.caller_with(&request, proof)?;
        respond(admin::update(&caller, request.into_inner()).await)
    }

    async fn delete_group(&self, (proof, request): Call<DeleteGroup>) -> Reply<DeleteGroup> {
        let caller = self.caller_with(&request, proof)?;
        respond(caller.delete().await.map(|()| v1::DeleteGroupResponse {}))
    }

    async fn reset_groups_partition(
        &self,
        (proof, request): Call<ResetGroupsPartition>,
    ) -> Reply<ResetGroupsPartition> {
        let partition = request.into_inner().partition;
        let reset = self
            .consumer_groups
            .reset_partition(&proof, partition)
            .await;
        respond(reset.map(|()| v1::ResetGroupsPartitionResponse {}))
    }

    async fn commit_offsets(&self, (proof, request): Call<CommitOffsets>) -> Reply<CommitOffsets> {
        let caller = self.caller_with(&request, proof)?;
        respond(admin::commit(&caller, request.into_inner()).await)
    }

    async fn fetch_offsets(&self, (proof, request): Call<FetchOffsets>) -> Reply<FetchOffsets> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.fetch_offsets(request.into_inner()).await)
    }

    async fn reset_offsets(&self, (proof, request): Call<ResetOffsets>) -> Reply<ResetOffsets> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(admin::reset(&caller, request.into_inner()).await)
    }

    async fn list_dead_letters(
        &self,
        (proof, request): Call<ListDeadLetters>,
    ) -> Reply<ListDeadLetters> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.list_dead_letters(request.into_inner()).await)
    }

    async fn peek_dead_letter(
        &self,
        (proof, request): Call<PeekDeadLetter>,
    ) -> Reply<PeekDeadLetter> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.peek_dead_letter(request.into_inner()).await)
    }

    async fn retry_dead_letters(
        &self,
        (proof, request): Call<RetryDeadLetters>,
    ) -> Reply<RetryDeadLetters> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.retry_dead_letters(request.into_inner()).await)
    }

    async fn redrive_dead_letters(
        &self,
        (proof, request): Call<RedriveDeadLetters>,
    ) -> Reply<RedriveDeadLetters> {
        let caller = self.caller_with(&request, proof)?;
        let list = List::of(&request, ELEMENTS).await;
        list.made(caller.redrive_dead_letters(request.into_inner()).await)
    }

    async fn purge_dead_letters(
        &self,
        (proof, request): Call<PurgeDeadLetters>,
    ) -> Reply<PurgeDeadLetters> {
        let caller = self.caller_with(&request, proof)?;
        respond(caller.purge_dead_letters(request.into_inner()).await)
    }

    async fn discard_dead_letter(
        &self,
        (proof, request): Call<DiscardDeadLetter>,
    ) -> Reply<DiscardDeadLetter> {
        let caller = self.caller_with(&request, proof)?;
        respond(caller.discard_dead_letter(request.into_inner()).await)
    }
}
