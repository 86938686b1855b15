//! `kelda.v1.JobService`.

use std::sync::Arc;

use kelda_admission::{Client, ReceiveBody, Received, auth::Authorizer};
use kelda_broker::{Broker, Error, Jobs, Quotas, SCHEDULES_PAGE_BYTES_MAX, Throttle};
use kelda_proto::{
    handlers::JobService,
    limits::REQUEST_BYTES_MAX,
    v1::{self, job_service_server::JobServiceServer},
};
use kelda_types::access::Resource;
use prost::Message as _;
use tonic::{Request, body::Body};
use tower::Service as _;

use super::{
    answers::List,
    audited::audit,
    groups::{Answered, respond},
    measured::measured,
    produce::{Answering, JSON_GROWTH_MAX, serve_records},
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
    pub(super) fn new(broker: &Broker) -> Arc<Self> {
        Arc::new(Self {
            jobs: Arc::clone(broker.jobs()),
            quotas: Arc::clone(broker.quotas()),
        })
    }

    pub(super) fn serve(self: &Arc<Self>, request: http::Request<ReceiveBody<Body>>) -> Answering {
        if request.uri().path() == "/kelda.v1.JobService/AddJob" {
            let service = Arc::clone(self);
            let refuse = |error: Error| status(&error);
            return serve_records::<v1::AddJobRequest, v1::AddJobResponse>(
                request,
                None,
                refuse,
                move |request| Box::pin(async move { service.add_job(request).await }),
            );
        }
        JobServiceServer::from_arc(Arc::clone(self))
            .max_decoding_message_size(REQUEST_BYTES_MAX)
            .call(measured(request, REQUEST_BYTES_MAX))
    }
}

impl JobService for JobApi {
    async fn add_job(&self, request: Request<v1::AddJobRequest>) -> Answered<v1::AddJobResponse> {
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

    async fn put_schedule(
        &self,
        request: Request<v1::PutScheduleRequest>,
    ) -> Answered<v1::PutScheduleResponse> {
        audit(&request);
        let proof = on_name(&request, &request.get_ref().topic).await?;
        let (client, put) = (Client::of(request.extensions()), request.into_inner());
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        respond(
            self.jobs
                .put_schedule(&proof, &throttle, &client, put)
                .await,
        )
    }

    async fn list_schedules(
        &self,
        request: Request<v1::ListSchedulesRequest>,
    ) -> Answered<v1::ListSchedulesResponse> {
        let topic = Some(request.get_ref().topic.as_str()).filter(|it| !it.is_empty());
        let caller = identified(&request, topic.map(Resource::Topic).as_slice()).await?;
        let list = List::of_bytes(&request, SCHEDULES_PAGE_BYTES_MAX).await;
        list.made(
            self.jobs
                .list_schedules(&caller, request.into_inner())
                .await,
        )
    }

    async fn pause_schedule(
        &self,
        request: Request<v1::PauseScheduleRequest>,
    ) -> Answered<v1::PauseScheduleResponse> {
        audit(&request);
        let caller = Authorizer::of(request.extensions());
        respond(
            self.jobs
                .pause_schedule(&caller, request.into_inner())
                .await,
        )
    }

    async fn delete_schedule(
        &self,
        request: Request<v1::DeleteScheduleRequest>,
    ) -> Answered<v1::DeleteScheduleResponse> {
        audit(&request);
        let caller = Authorizer::of(request.extensions());
        respond(
            self.jobs
                .delete_schedule(&caller, request.into_inner())
                .await,
        )
    }
}
