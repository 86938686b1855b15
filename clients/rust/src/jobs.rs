//! Unique and repeating jobs, with calls that are repeated.

use kelda_proto::v1::{self, job_service_client::JobServiceClient};

use crate::append::trace;
use crate::client::{Client, MESSAGE_BYTES_MAX, Repeat};
use crate::error::Error;
use crate::transaction::explain_unimplemented;
use crate::transport::Channel;

macro_rules! call {
    ($client:expr, $method:ident($request:ident), $repeat:expr) => {{
        let called = $client.call_with($repeat, |channel| {
            let request = $client.request($request.clone());
            async move { service(channel).$method(request).await }
        });
        let result = Box::pin(called).await.result;
        result.map_err(|error| explain_unimplemented(error, "call"))
    }};
}

/// Manages schedules, each of which appends a job to its topic at every tick. A call fails with [`Error::Unsupported`] if a node
/// is too old for it.
#[derive(Clone)]
pub struct Schedules {
    client: Client,
}

impl Client {
    /// Appends a job, unless one with its unique key waits or runs in the queue. After an unknown outcome, the call is repeated only
    /// with an idempotency key.
    pub async fn add_job(
        &self,
        mut request: v1::AddJobRequest,
    ) -> Result<v1::AddJobResponse, Error> {
        let record = request.record.as_mut();
        let _span = record.and_then(|record| trace(&request.topic, record));
        let repeat = match request.idempotency_key.as_str() {
            "" => Repeat::IfRefused,
            _ => Repeat::Always,
        };
        call!(self, add_job(request), repeat)
    }

    /// Manages repeating jobs.
    pub fn schedules(&self) -> Schedules {
        Schedules {
            client: self.clone(),
        }
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn job_service(&self) -> JobServiceClient<Channel> {
        service(self.pool().channel())
    }
}

impl Schedules {
    /// Creates or replaces a schedule. Its ticks have the rights of this caller.
    pub async fn put(
        &self,
        request: v1::PutScheduleRequest,
    ) -> Result<v1::PutScheduleResponse, Error> {
        call!(self.client, put_schedule(request), Repeat::Always)
    }

    /// Lists the schedules of a topic, or with `""` those of all topics.
    pub async fn list(&self, topic: &str) -> Result<Vec<v1::Schedule>, Error> {
        let mut all = Vec::new();
        let mut request = v1::ListSchedulesRequest {
            topic: topic.to_owned(),
            ..Default::default()
        };
        loop {
            let page = call!(self.client, list_schedules(request), Repeat::Always)?;
            all.extend(page.schedules);
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Pauses or resumes a schedule.
    pub async fn pause(&self, request: v1::PauseScheduleRequest) -> Result<v1::Schedule, Error> {
        let response = call!(self.client, pause_schedule(request), Repeat::Always)?;
        response.schedule.ok_or(Error::Protocol {
            detail: "an answer lacks its schedule",
        })
    }

    /// Deletes a schedule, but not its jobs. The call is not repeated after an unknown outcome.
    pub async fn delete(&self, topic: &str, name: &str) -> Result<(), Error> {
        let request = v1::DeleteScheduleRequest {
            topic: topic.to_owned(),
            name: name.to_owned(),
        };
        call!(self.client, delete_schedule(request), Repeat::IfRefused).map(drop)
    }
}

fn service(channel: Channel) -> JobServiceClient<Channel> {
    JobServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
