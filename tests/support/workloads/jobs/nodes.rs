//! Calls that outlast the death of a node.

use std::{cell::Cell, rc::Rc, time::Duration};

use kelda_proto::v1::ErrorReason;
use tokio::time::sleep;
use tonic::{Code, Response, Status, transport::Channel};

use crate::{
    cluster::{attempt, is_transient, reason},
    wait::soon,
};

/// Pause before a call is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
/// Only a frozen node takes so long.
const ATTEMPT: Duration = Duration::from_secs(10);

/// A channel to each node, and the place of the one to call next.
#[derive(Clone)]
pub(super) struct Nodes(pub(super) Vec<Channel>, pub(super) Rc<Cell<usize>>);

impl Nodes {
    /// Calls one node after the other, until one responds or refuses for good.
    pub(super) async fn call<Client, Request: Clone, T>(
        &self,
        client: fn(Channel) -> Client,
        method: impl AsyncFn(&mut Client, Request) -> Result<Response<T>, Status>,
        request: Request,
    ) -> Result<T, ErrorReason> {
        let calling = async {
            loop {
                let at = self.1.get();
                let mut client = client(self.0[at].clone());
                match attempt(ATTEMPT, method(&mut client, request.clone())).await {
                    Ok(response) => return Ok(response),
                    Err(status) => final_reason(&status).map_or(Ok(()), Err)?,
                }
                self.1.set((at + 1) % self.0.len());
                sleep(PAUSE).await;
            }
        };
        soon(std::any::type_name::<Request>(), Box::pin(calling)).await
    }
}

fn final_reason(status: &Status) -> Option<ErrorReason> {
    if status.code() == Code::Unimplemented {
        return Some(ErrorReason::Unimplemented);
    }
    reason(status).filter(|_| !is_transient(status))
}
