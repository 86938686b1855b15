//! Tokens and grants.

use kelda_proto::limits::REQUEST_BYTES_MAX;
use kelda_proto::v1::{self, auth_service_client::AuthServiceClient};
use tonic::Response;

use crate::client::{Client, Repeat};
use crate::error::Error;
use crate::transport::Channel;

macro_rules! call {
    ($auth:ident.$method:ident($request:ident), $repeat:ident) => {
        $auth
            .client
            .call_with(Repeat::$repeat, |channel| {
                let request = $auth.client.request($request.clone());
                async move { service(channel).$method(request).await }
            })
            .await
            .result
    };
}

/// The calls of `AuthService`, repeated as [`crate::Options::retry`] says.
#[derive(Clone)]
pub struct Auth {
    client: Client,
}

impl Client {
    /// Manages tokens and grants.
    pub fn auth(&self) -> Auth {
        Auth {
            client: self.clone(),
        }
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn auth_service(&self) -> AuthServiceClient<Channel> {
        service(self.pool().channel())
    }
}

impl Auth {
    /// Creates a token. An attempt whose outcome is unknown is not repeated, since that could make a second token.
    pub async fn create_token(
        &self,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Error> {
        call!(self.create_token(request), IfRefused)
    }

    /// Returns all tokens of a principal, or of the cluster if `principal` is empty.
    pub async fn list_tokens(&self, principal: &str) -> Result<Vec<v1::Token>, Error> {
        let mut request = v1::ListTokensRequest {
            principal: principal.to_owned(),
            ..Default::default()
        };
        let mut tokens = Vec::new();
        loop {
            let page = call!(self.list_tokens(request), Always)?;
            tokens.extend(page.tokens);
            if page.next_page_token.is_empty() {
                return Ok(tokens);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Revokes one token, or all tokens of a principal, and returns their ids.
    pub async fn revoke_tokens(
        &self,
        request: v1::RevokeTokensRequest,
    ) -> Result<Vec<String>, Error> {
        Ok(call!(self.revoke_tokens(request), Always)?.ids)
    }

    /// Adds grants, and returns them with the full names of their principals.
    pub async fn add_grants(&self, grants: Vec<v1::Grant>) -> Result<Vec<v1::Grant>, Error> {
        let request = v1::AddGrantsRequest { grants };
        Ok(call!(self.add_grants(request), Always)?.grants)
    }

    /// Removes grants, and returns those that existed when the last attempt began.
    pub async fn remove_grants(&self, grants: Vec<v1::Grant>) -> Result<Vec<v1::Grant>, Error> {
        let request = v1::RemoveGrantsRequest { grants };
        Ok(call!(self.remove_grants(request), Always)?.grants)
    }

    /// Returns all grants that name a principal or group, or all grants of the cluster if `principal` is empty.
    pub async fn list_grants(&self, principal: &str) -> Result<Vec<v1::Grant>, Error> {
        let mut request = v1::ListGrantsRequest {
            principal: principal.to_owned(),
            ..Default::default()
        };
        let mut grants = Vec::new();
        loop {
            let page = call!(self.list_grants(request), Always)?;
            grants.extend(page.grants);
            if page.next_page_token.is_empty() {
                return Ok(grants);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Describes the caller.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(v1::WhoAmIRequest {});
            async move { service(channel).who_am_i(request).await }
        });
        called.await.result
    }

    /// Says whether a principal has a permission.
    pub async fn check_permission(
        &self,
        request: v1::CheckPermissionRequest,
    ) -> Result<v1::CheckPermissionResponse, Error> {
        call!(self.check_permission(request), Always)
    }

    /// Returns all tokens and grants as of one instant.
    pub async fn export_access(&self) -> Result<Vec<v1::AccessExport>, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(v1::ExportAccessRequest {});
            async move {
                let mut stream = service(channel).export_access(request).await?.into_inner();
                let mut pages = Vec::new();
                while let Some(response) = stream.message().await? {
                    pages.extend(response.page);
                }
                Ok(Response::new(pages))
            }
        });
        called.await.result
    }

    /// Adds a page of an export.
    pub async fn import_access(&self, page: v1::AccessExport) -> Result<(), Error> {
        let request = v1::ImportAccessRequest { page: Some(page) };
        call!(self.import_access(request), Always).map(drop)
    }
}

fn service(channel: Channel) -> AuthServiceClient<Channel> {
    AuthServiceClient::new(channel).max_decoding_message_size(REQUEST_BYTES_MAX)
}
