//! Takes a call to its coordinator: directly on this node, and in the wire format to another.

use std::{sync::Arc, time::Duration};

use kelda_consensus::peers::{CallError, PeerClient};
use kelda_proto::{GROUPS_TOPIC, internal::v1::coordinate_response::Answer};
use kelda_types::PartitionNumber;

use super::{
    coordinator::{Coordinator, context::CoordinatorContext, dispatch::Serve},
    wire::Header,
};
use crate::{Error, partition::Partition, route::LeaderCall};

/// A call with its address.
pub(super) struct Routed<'a, C> {
    pub(super) header: Header<'a>,
    pub(super) call: &'a C,
}

impl<C: Serve> LeaderCall for Routed<'_, C> {
    type Response = C::Response;
    type Handler = Arc<CoordinatorContext>;

    fn partition(&self) -> (&str, PartitionNumber) {
        (GROUPS_TOPIC, PartitionNumber(self.header.partition))
    }

    fn wait_max(&self) -> Duration {
        self.header.wait_max()
    }

    async fn local(
        &self,
        context: &Self::Handler,
        partition: &Arc<Partition>,
    ) -> Result<C::Response, Error> {
        self.call
            .serve(Coordinator::of(partition)?, context, self.header)
            .await
    }

    async fn remote(
        &self,
        mut client: PeerClient,
    ) -> Result<Result<C::Response, Error>, CallError> {
        let response = client.coordinate(self.header.to_wire(self.call)).await;
        let response = response.map_err(|status| CallError::from(&status))?;
        Ok(match response.into_inner().answer {
            Some(Answer::Error(error)) => Err(Error::from_peer(&error)),
            response => C::response_from_wire(response).ok_or_else(|| Error::Internal {
                detail: "the coordinator answered another call".to_owned(),
            }),
        })
    }
}
