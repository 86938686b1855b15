//! `kelda.v1.JobService`.

use std::sync::Arc;

use kelda_admission::{Client, Received, auth::Authorizer};
use kelda_broker::{Broker, Error, Jobs, Quotas, SCHEDULES_PAGE_BYTES_MAX, Throttle};
use kelda_proto::{limits::REQUEST_BYTES_MAX, v1};
use kelda_types::access::Resource;
use prost::Message as _;
use tonic::Request;

use super::{
    answers::List,
    methods::*,
    produce::{JSON_GROWTH_MAX, serve_records},
    proofs::{identified, on_name},
    status::status,
    transactions::text_key,
};

/// Unique jobs and schedules.
pub(super) struct JobApi {
    jobs: Arc<Jobs>,
    quotas: Arc<Quotas>,
}

impl JobApi {
    pub(super) fn new(broker: &Broker) -> Self {
        Self {
            jobs: Arc::clone(broker.jobs()),
            quotas: Arc::clone(broker.quotas()),
        }
    }

    async fn add(&self, request: Request<v1::AddJobRequest>) -> Answered<v1::AddJobResponse> {
        let proof = on_name(&request, &request.get_ref().topic).await?;
        let key = text_key(&request, &request.get_ref().idempotency_key)?;
        let (_, extensions, mut job) = request.into_parts();
        job.idempotency_key = key;
        // For the packed copy of the record.
        if let Some(room) = extensions.get::<Arc<Received>>() {
            let growth = if job.json_value { JSON_GROWTH_MAX } else { 1 };
            room.add_copies(REQUEST_BYTES_MAX.min(growth * job.encoded_len()))?;
        }
        let client = Client::of(&extensions);
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        respond(self.jobs.add(&proof, &throttle, &client, job).await)
    }
}

impl JobService for JobApi {
    fn add_job(self: &Arc<Self>, request: Incoming) -> Answering {
        let service = Arc::clone(self);
        let refuse = |error: Error| status(&error);
        serve_records(request, None, refuse, move |request| {
            Box::pin(async move { service.add(request).await })
        })
    }

    async fn put_schedule(&self, (proof, request): Call<PutSchedule>) -> Reply<PutSchedule> {
        let (client, put) = (Client::of(request.extensions()), request.into_inner());
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        respond(
            self.jobs
                .put_schedule(&proof, &throttle, &client, put)
                .await,
        )
    }

    async fn list_schedules(&self, ((), request): Call<ListSchedules>) -> Reply<ListSchedules> {
        let topic = Some(request.get_ref().topic.as_str()).filter(|it| !it.is_empty());
        let caller = identified(&request, topic.map(Resource::Topic).as_slice()).await?;
        let list = List::of_bytes(&request, SCHEDULES_PAGE_BYTES_MAX).await;
        list.made(
            self.jobs
                .list_schedules(&caller, request.into_inner())
                .await,
        )
    }

    async fn pause_schedule(&self, ((), request): Call<PauseSchedule>) -> Reply<PauseSchedule> {
        let caller = Authorizer::of(request.extensions());
        respond(
            self.jobs
                .pause_schedule(&caller, request.into_inner())
                .await,
        )
    }

    async fn delete_schedule(&self, ((), request): Call<DeleteSchedule>) -> Reply<DeleteSchedule> {
        let caller = Authorizer::of(request.extensions());
        respond(
            self.jobs
                .delete_schedule(&caller, request.into_inner())
                .await,
        )
    }
}
