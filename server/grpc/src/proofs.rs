//! Checks permissions that the table of methods leaves to a handler. It does that first, so that a refusal tells nothing else.

use kelda_admission::auth::Authorizer;
use kelda_broker::{Proof, Visibility, may};
use kelda_types::access::Resource;
use tonic::{Request, Status};

use super::status::status;

pub(super) async fn on_name<P: may::OnName, T>(
    request: &Request<T>,
    name: &str,
) -> Result<Proof<P>, Status> {
    let proof = Proof::for_name(&Authorizer::of(request.extensions()), name).await;
    proof.map_err(|error| status(&error))
}

/// The caller of a call that needs credentials, but no grant. `asked` is as in [`Authorizer::require_identity`].
pub(super) async fn identified<T>(
    request: &Request<T>,
    asked: &[Resource<'_>],
) -> Result<Authorizer, Status> {
    let caller = Authorizer::of(request.extensions());
    let admitted = caller.require_identity(asked).await;
    admitted.map_err(|denied| status(&denied.into()))?;
    Ok(caller)
}

/// The things that such a caller may see.
pub(super) async fn visibility<T>(
    request: &Request<T>,
    asked: &[Resource<'_>],
) -> Result<Visibility, Status> {
    Ok(Visibility::of(&identified(request, asked).await?))
}
