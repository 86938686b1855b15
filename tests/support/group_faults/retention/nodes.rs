//! Calls that outlast the death of a node.

use std::time::Duration;

use kelda_proto::v1::ErrorReason;
use tokio::time::sleep;
use tonic::{Code, Response, Status, transport::Channel};
use tonic_types::StatusExt as _;

use crate::{
    cluster::{Cluster, channel},
    wait::soon,
};

/// Pause before a call is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(100);

/// A channel to each node.
pub(super) struct Nodes(Vec<Channel>);

impl Nodes {
    pub(super) fn of(cluster: &Cluster) -> Self {
        Self(cluster.addresses().into_iter().map(channel).collect())
    }

    /// Calls one node after the other, until one responds or refuses for good.
    pub(super) async fn call<Client, Request: Clone, T>(
        &self,
        client: fn(Channel) -> Client,
        method: impl AsyncFn(&mut Client, Request) -> Result<Response<T>, Status>,
        request: Request,
    ) -> Result<T, ErrorReason> {
        let calling = async {
            loop {
                for node in &self.0 {
                    match method(&mut client(node.clone()), request.clone()).await {
                        Ok(response) => return Ok(response.into_inner()),
                        Err(status) => match final_reason(&status) {
                            Some(reason) => return Err(reason),
                            None => sleep(PAUSE).await,
                        },
                    }
                }
            }
        };
        soon(std::any::type_name::<Request>(), Box::pin(calling)).await
    }
}

fn final_reason(status: &Status) -> Option<ErrorReason> {
    if status.code() == Code::Unimplemented {
        return Some(ErrorReason::Unimplemented);
    }
    ErrorReason::of_name(&status.get_details_error_info()?.reason)
        .filter(|reason| !reason.meaning().retryable)
}
