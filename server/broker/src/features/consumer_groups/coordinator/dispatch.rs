//! Hands a call to the part of the coordinator that serves it. The caller has confirmed that this node leads.

use std::sync::Arc;

use futures::future::BoxFuture;
use kelda_proto::{
    internal::v1::{CoordinateRequest, coordinate_request::Call, coordinate_response::Answer},
    v1::{ListGroupsRequest, ListGroupsResponse},
};

use super::{Coordinator, calls::ConsumerGroupCall, context::CoordinatorContext};
use crate::{
    Error,
    consumer_groups::wire::{CoordinatorCall, Header},
    space,
};

/// A call that a coordinator serves. A call about one consumer group implements `ConsumerGroupCall` instead.
pub(in crate::consumer_groups) trait Serve: CoordinatorCall {
    fn serve(
        &self,
        coordinator: &Coordinator,
        context: &Arc<CoordinatorContext>,
        header: Header<'_>,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

impl<C: ConsumerGroupCall> Serve for C {
    async fn serve(
        &self,
        coordinator: &Coordinator,
        context: &Arc<CoordinatorContext>,
        header: Header<'_>,
    ) -> Result<C::Response, Error> {
        let tenure = coordinator.tenure().await?;
        if let Err(error) = space::check_write(&context.raft_groups, tenure.table.group())
            && needs_space(&self.to_wire())
        {
            return Err(error);
        }
        let running = tenure.run_for(
            header.consumer,
            context,
            header.consumer_group,
            self.creates_consumer_group(),
        )?;
        running.when_loaded(|| self.apply(&running, header)).await
    }
}

/// The other calls read, or let records go.
fn needs_space(call: &Call) -> bool {
    if let Call::Classic(call) = call {
        return call.creates_consumer_group();
    }
    if let Call::Stage(call) = call {
        return call
            .share
            .iter()
            .any(|it| it.dead.is_empty() && it.redriven.is_none());
    }
    matches!(
        call,
        Call::Join(_)
            | Call::Take(_)
            | Call::Submit(_)
            | Call::Commit(_)
            | Call::Create(_)
            | Call::Update(_)
            | Call::Retry(_)
            | Call::ImportPage(_)
    )
}

impl Serve for ListGroupsRequest {
    async fn serve(
        &self,
        coordinator: &Coordinator,
        context: &Arc<CoordinatorContext>,
        _: Header<'_>,
    ) -> Result<ListGroupsResponse, Error> {
        Ok(coordinator.tenure().await?.list(context, self))
    }
}

impl Coordinator {
    /// Serves a call of another node.
    pub(in crate::consumer_groups) async fn serve_wire(
        &self,
        context: &Arc<CoordinatorContext>,
        request: &CoordinateRequest,
    ) -> Result<Option<Answer>, Error> {
        let header = Header::from_wire(request);
        let serving = match &request.call {
            Some(Call::Join(call)) => self.serve_boxed(context, header, call),
            Some(Call::Watch(call)) => self.serve_boxed(context, header, call),
            Some(Call::Take(call)) => self.serve_boxed(context, header, call),
            Some(Call::Submit(call)) => self.serve_boxed(context, header, call),
            Some(Call::Leave(call)) => self.serve_boxed(context, header, call),
            Some(Call::List(call)) => self.serve_boxed(context, header, call),
            Some(Call::Describe(call)) => self.serve_boxed(context, header, call),
            Some(Call::Create(call)) => self.serve_boxed(context, header, call),
            Some(Call::Update(call)) => self.serve_boxed(context, header, call),
            Some(Call::Delete(call)) => self.serve_boxed(context, header, call),
            Some(Call::Commit(call)) => self.serve_boxed(context, header, call),
            Some(Call::Fetch(call)) => self.serve_boxed(context, header, call),
            Some(Call::Reset(call)) => self.serve_boxed(context, header, call),
            Some(Call::Cancel(call)) => self.serve_boxed(context, header, call),
            Some(Call::Redriven(call)) => self.serve_boxed(context, header, call),
            Some(Call::Retry(call)) => self.serve_boxed(context, header, call),
            Some(Call::Record(call)) => self.serve_boxed(context, header, call),
            Some(Call::Records(call)) => self.serve_boxed(context, header, call),
            Some(Call::Deletions(call)) => self.serve_boxed(context, header, call),
            Some(Call::ExportRows(call)) => self.serve_boxed(context, header, call),
            Some(Call::ImportPage(call)) => self.serve_boxed(context, header, call),
            Some(Call::Classic(call)) => self.serve_boxed(context, header, call),
            Some(Call::Stage(call)) => self.serve_boxed(context, header, call),
            Some(Call::Resolve(call)) => self.serve_boxed(context, header, call),
            Some(Call::FindStaged(call)) => self.serve_boxed(context, header, call),
            None => {
                self.tenure().await?;
                return Err(Error::invalid("call", "must be given"));
            }
        };
        serving.await
    }

    /// The box keeps a call that waits for long from taking the memory of the largest call.
    fn serve_boxed<'a, C: Serve>(
        &'a self,
        context: &'a Arc<CoordinatorContext>,
        header: Header<'a>,
        call: &'a C,
    ) -> BoxFuture<'a, Result<Option<Answer>, Error>> {
        Box::pin(async move {
            call.serve(self, context, header)
                .await
                .map(C::response_to_wire)
        })
    }
}
