//! The topics of the scripted broker: a list of two pages.

use kelda_client::v1::topic_service_server::TopicService;
use kelda_client::v1::*;
use tonic::{Request, Response, Status};

use super::Shared;

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl TopicService for Shared {
    async fn list_topics(&self, request: Request<ListTopicsRequest>) -> Answer<ListTopicsResponse> {
        let request = request.into_inner();
        let (name, next) = match request.page_token.as_str() {
            "" => ("first", "more"),
            _ => ("second", ""),
        };
        let topic = Topic {
            name: request.prefix + name,
            ..Topic::default()
        };
        Ok(Response::new(ListTopicsResponse {
            topics: vec![topic],
            next_page_token: next.to_owned(),
        }))
    }

    async fn create_topic(&self, _: Request<CreateTopicRequest>) -> Answer<CreateTopicResponse> {
        // As an older node, it ignores a schema.
        let topic = Some(Topic::default());
        Ok(Response::new(CreateTopicResponse {
            topic,
            existed: false,
        }))
    }

    async fn get_topic(&self, _: Request<GetTopicRequest>) -> Answer<GetTopicResponse> {
        let retention_ms = self.lock().retention_ms;
        let config = TopicConfig {
            retention_ms: Some(retention_ms.ok_or_else(|| Status::unimplemented("not here"))?),
            ..TopicConfig::default()
        };
        let topic = Some(Topic {
            config: Some(config),
            ..Topic::default()
        });
        Ok(Response::new(GetTopicResponse { topic }))
    }

    async fn update_topic(&self, _: Request<UpdateTopicRequest>) -> Answer<UpdateTopicResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn delete_topic(&self, _: Request<DeleteTopicRequest>) -> Answer<DeleteTopicResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn add_partitions(
        &self,
        _: Request<AddPartitionsRequest>,
    ) -> Answer<AddPartitionsResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn verify_tier(&self, _: Request<VerifyTierRequest>) -> Answer<VerifyTierResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn list_offsets(&self, _: Request<ListOffsetsRequest>) -> Answer<ListOffsetsResponse> {
        Err(Status::unimplemented("no test needs it"))
    }

    async fn delete_records(
        &self,
        _: Request<DeleteRecordsRequest>,
    ) -> Answer<DeleteRecordsResponse> {
        Err(Status::unimplemented("no test needs it"))
    }
}
