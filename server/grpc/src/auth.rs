//! `kelda.v1.AuthService`.

use std::sync::Arc;

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use kelda_admission::auth::Authorizer;
use kelda_broker::{AccessAdmin, Error, Proof, may};
use kelda_proto::v1;
use prost::Message;
use tonic::{Request, Response, Status};

use super::{
    answers::room_of,
    groups::{Answered, respond},
    proofs::{identified, on_cluster},
    status::status,
};

/// The calls about tokens and grants.
pub(super) struct Auth {
    pub(super) access: Arc<AccessAdmin>,
}

impl Auth {
    async fn proof<P: may::OnCluster, T>(&self, request: &Request<T>) -> Result<Proof<P>, Status> {
        let caller = Authorizer::of(request.extensions());
        self.access
            .check_enabled(&caller)
            .map_err(|error| status(&error))?;
        on_cluster(request).await
    }
}

impl kelda_proto::handlers::AuthService for Auth {
    type ExportAccessStream = BoxStream<'static, Result<v1::ExportAccessResponse, Status>>;

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Answered<v1::CreateTokenResponse> {
        let proof = self.proof(&request).await?;
        respond(self.access.create_token(&proof, request.get_ref()).await)
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Answered<v1::ListTokensResponse> {
        let proof = self.proof(&request).await?;
        held(&request, self.access.list_tokens(&proof, request.get_ref())).await
    }

    async fn revoke_tokens(
        &self,
        request: Request<v1::RevokeTokensRequest>,
    ) -> Answered<v1::RevokeTokensResponse> {
        let proof = self.proof(&request).await?;
        respond(self.access.revoke_tokens(&proof, request.get_ref()).await)
    }

    async fn add_grants(
        &self,
        request: Request<v1::AddGrantsRequest>,
    ) -> Answered<v1::AddGrantsResponse> {
        let proof = self.proof(&request).await?;
        let grants = &request.get_ref().grants;
        respond(self.access.add_grants(&proof, grants).await)
    }

    async fn remove_grants(
        &self,
        request: Request<v1::RemoveGrantsRequest>,
    ) -> Answered<v1::RemoveGrantsResponse> {
        let proof = self.proof(&request).await?;
        let grants = &request.get_ref().grants;
        respond(self.access.remove_grants(&proof, grants).await)
    }

    async fn list_grants(
        &self,
        request: Request<v1::ListGrantsRequest>,
    ) -> Answered<v1::ListGrantsResponse> {
        let proof = self.proof(&request).await?;
        held(&request, self.access.list_grants(&proof, request.get_ref())).await
    }

    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Answered<v1::WhoAmIResponse> {
        let caller = identified(&request, &[]).await?;
        held(&request, Ok(self.access.who_am_i(&caller))).await
    }

    async fn check_permission(
        &self,
        request: Request<v1::CheckPermissionRequest>,
    ) -> Answered<v1::CheckPermissionResponse> {
        let caller = identified(&request, &[]).await?;
        respond(self.access.check(&caller, request.get_ref()).await)
    }

    async fn export_access(
        &self,
        request: Request<v1::ExportAccessRequest>,
    ) -> Answered<Self::ExportAccessStream> {
        let proof = self.proof(&request).await?;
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

    async fn import_access(
        &self,
        request: Request<v1::ImportAccessRequest>,
    ) -> Answered<v1::ImportAccessResponse> {
        let proof = self.proof(&request).await?;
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
