//! `kelda.v1.AuthService`.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use kelda_admission::auth::Authorizer;
use kelda_broker::{AccessAdmin, Error};
use kelda_proto::v1;
use prost::Message;
use tonic::{Request, Response, Status};

use super::{answers::room_of, methods::*, proofs::identified, status::status};

/// The calls about tokens and grants.
pub(super) struct Auth {
    pub(super) access: Arc<AccessAdmin>,
}

impl Auth {
    fn check_enabled<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let caller = Authorizer::of(request.extensions());
        let enabled = self.access.check_enabled(&caller);
        enabled.map_err(|error| status(&error))
    }
}

impl AuthService for Auth {
    async fn create_token(&self, (proof, request): Call<CreateToken>) -> Reply<CreateToken> {
        self.check_enabled(&request)?;
        respond(self.access.create_token(&proof, request.get_ref()).await)
    }

    async fn list_tokens(&self, (proof, request): Call<ListTokens>) -> Reply<ListTokens> {
        self.check_enabled(&request)?;
        held(&request, self.access.list_tokens(&proof, request.get_ref())).await
    }

    async fn revoke_tokens(&self, (proof, request): Call<RevokeTokens>) -> Reply<RevokeTokens> {
        self.check_enabled(&request)?;
        respond(self.access.revoke_tokens(&proof, request.get_ref()).await)
    }

    async fn add_grants(&self, (proof, request): Call<AddGrants>) -> Reply<AddGrants> {
        self.check_enabled(&request)?;
        let grants = &request.get_ref().grants;
        respond(self.access.add_grants(&proof, grants).await)
    }

    async fn remove_grants(&self, (proof, request): Call<RemoveGrants>) -> Reply<RemoveGrants> {
        self.check_enabled(&request)?;
        let grants = &request.get_ref().grants;
        respond(self.access.remove_grants(&proof, grants).await)
    }

    async fn list_grants(&self, (proof, request): Call<ListGrants>) -> Reply<ListGrants> {
        self.check_enabled(&request)?;
        held(&request, self.access.list_grants(&proof, request.get_ref())).await
    }

    async fn who_am_i(&self, ((), request): Call<WhoAmI>) -> Reply<WhoAmI> {
        let caller = identified(&request, &[]).await?;
        held(&request, Ok(self.access.who_am_i(&caller))).await
    }

    async fn check_permission(
        &self,
        ((), request): Call<CheckPermission>,
    ) -> Reply<CheckPermission> {
        let caller = identified(&request, &[]).await?;
        respond(self.access.check(&caller, request.get_ref()).await)
    }

    async fn export_access(&self, (proof, request): Call<ExportAccess>) -> Reply<ExportAccess> {
        self.check_enabled(&request)?;
        let pages = self.access.export(&proof);
        let answer = room_of(&request);
        let responses = stream::iter(pages).then(move |page| {
            let answer = Arc::clone(&answer);
            async move {
                answer.hold(page.encoded_len()).await;
                Ok(v1::ExportAccessResponse { page: Some(page) })
            }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn import_access(&self, (proof, request): Call<ImportAccess>) -> Reply<ImportAccess> {
        self.check_enabled(&request)?;
        let page = request.get_ref().page.as_ref();
        let imported = self.access.import(&proof, page).await;
        respond(imported.map(|()| v1::ImportAccessResponse {}))
    }
}

/// Counts a response that may be large against `--answer-bytes`.
async fn held<T, M: Message>(request: &Request<T>, answer: Result<M, Error>) -> Answered<M> {
    let response = respond(answer)?;
    room_of(request)
        .hold(response.get_ref().encoded_len())
        .await;
    Ok(response)
}
