//! `kelda.v1.BackupService`.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _};
use kelda_admission::Client;
use kelda_broker::{Cuts, Restorer, SchemaAdmin, Throttle, TopicAdmin, may};
use kelda_proto::v1;
use kelda_types::TopicId;
use prost::Message as _;
use tonic::Response;

use super::{
    answers::room_of,
    groups::{ConsumerGroupService, check_import},
    methods::*,
    proofs::on_name,
    status::status,
};

/// The calls of backup programs.
pub(super) struct Backup {
    pub(super) groups: ConsumerGroupService,
    pub(super) cuts: Arc<Cuts>,
    pub(super) topics: Arc<TopicAdmin>,
    pub(super) restorer: Arc<Restorer>,
    pub(super) schemas: Arc<SchemaAdmin>,
}

impl BackupService for Backup {
    async fn take_cut(&self, (proof, request): Call<TakeCut>) -> Reply<TakeCut> {
        let answer = room_of(&request);
        let cut = self.cuts.take(&proof, request.into_inner()).boxed().await;
        if let Ok(cut) = &cut {
            answer.hold(cut.encoded_len()).await;
        }
        respond(cut)
    }

    async fn hold_cut(&self, (proof, request): Call<HoldCut>) -> Reply<HoldCut> {
        let held = self.cuts.hold(&proof, request.into_inner()).boxed().await;
        respond(held.map(|()| v1::HoldCutResponse {}))
    }

    async fn export_group(&self, (proof, request): Call<ExportGroup>) -> Reply<ExportGroup> {
        let caller = self
            .groups
            .caller::<may::DescribeGroup, _>(&request, &request.get_ref().group)
            .await?;
        let answer = room_of(&request);
        let pages = caller
            .export(&proof, request.get_ref().cut_id)
            .await
            .map_err(|error| status(&error))?;
        let responses = pages.then(move |page| {
            let answer = Arc::clone(&answer);
            async move {
                let page = page.map_err(|error| status(&error))?;
                answer.hold(page.encoded_len()).await;
                Ok(v1::ExportGroupResponse { page: Some(page) })
            }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn begin_restore(&self, (proof, request): Call<BeginRestore>) -> Reply<BeginRestore> {
        let client = Client::of(request.extensions());
        let begun = self
            .schemas
            .begin_restore(&proof, request.into_inner(), &client)
            .await;
        respond(begun.map(|it| v1::BeginRestoreResponse { topic: Some(it) }))
    }

    async fn restore_records(
        &self,
        (proof, request): Call<RestoreRecords>,
    ) -> Reply<RestoreRecords> {
        let client = Client::of(request.extensions());
        let throttle = Throttle::new(&self.groups.quotas, &client, proof.principal());
        let restored = self
            .restorer
            .restore(&proof, request.get_ref(), &client, &throttle)
            .await;
        respond(restored.map(|end_offset| v1::RestoreRecordsResponse { end_offset }))
    }

    async fn import_group(&self, ((), request): Call<ImportGroup>) -> Reply<ImportGroup> {
        let page = request.get_ref().page.as_ref();
        let proof =
            on_name::<may::ManageGroup, _>(&request, page.map_or("", |it| &it.group)).await?;
        check_import(request.get_ref()).map_err(|error| status(&error))?;
        let caller = self.groups.caller_with(&request, proof)?;
        respond(caller.import(request.into_inner()).await)
    }

    async fn finish_restore(&self, (proof, request): Call<FinishRestore>) -> Reply<FinishRestore> {
        let finished = self.topics.finish_restore(&proof, request.get_ref()).await;
        respond(finished.map(|()| v1::FinishRestoreResponse {}))
    }

    async fn release_topic(&self, (proof, request): Call<ReleaseTopic>) -> Reply<ReleaseTopic> {
        let topic_id = request.get_ref().topic_id;
        let released = self
            .topics
            .release_topic(&proof, topic_id.map(TopicId))
            .await;
        respond(released.map(|released| v1::ReleaseTopicResponse { released }))
    }
}
