//! Calls to nodes that may be down, paused or cut off.

use std::{net::SocketAddr, time::Duration};

use kelda_proto::v1::ErrorReason;
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint},
};
use tonic_types::StatusExt as _;

/// A channel that connects when it is used, and again when that is lost.
pub fn channel(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    endpoint
        .connect_timeout(Duration::from_secs(1))
        .connect_lazy()
}

/// The outcome of one attempt of a call.
pub async fn attempt<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(limit, Box::pin(call)).await {
        Ok(answer) => answer.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("the client waits no longer")),
    }
}

pub fn reason(status: &Status) -> Option<ErrorReason> {
    ErrorReason::of_name(&status.get_details_error_info()?.reason)
}

/// Whether a fault excuses it. A broken connection gives no reason.
pub fn is_transient(status: &Status) -> bool {
    reason(status).is_none_or(|it| it.meaning().retryable || it == ErrorReason::DeadlineExceeded)
}
