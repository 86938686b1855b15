//! Gets the proof of permission for a request. A handler does that first, so that a refusal tells nothing else.

use kelda_admission::auth::Authorizer;
use kelda_broker::{Proof, Visibility, may};
use tonic::{Request, Status};

use super::status::status;

pub(super) async fn on_cluster<P: may::OnCluster, T>(
    request: &Request<T>,
) -> Result<Proof<P>, Status> {
    let proof = Proof::for_cluster(&Authorizer::of(request.extensions())).await;
    proof.map_err(|error| status(&error))
}

pub(super) async fn on_name<P: may::OnName, T>(
    request: &Request<T>,
    name: &str,
) -> Result<Proof<P>, Status> {
    let proof = Proof::for_name(&Authorizer::of(request.extensions()), name).await;
    proof.map_err(|error| status(&error))
}

pub(super) fn visibility<T>(request: &Request<T>) -> Visibility {
    Visibility::of(&Authorizer::of(request.extensions()))
}
