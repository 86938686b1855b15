//! Lists and exports tokens and grants, a page at a time.

use std::iter;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use kelda_machine::access::Access;
use kelda_proto::{limits::ACCESS_PAGE_ITEMS_MAX, v1};
use kelda_types::access::{Grant, Principal, Token, TokenId};
use prost::Message;

use super::{AccessAdmin, invalid};
use crate::{Error, Proof, may};

/// A page ends with the item that takes it to this size, well below the 4 MiB that gRPC libraries accept.
const PAGE_BYTES: usize = 1 << 20;

impl AccessAdmin {
    /// Returns a page of tokens.
    pub fn list_tokens(
        &self,
        _: &Proof<may::Admin>,
        request: &v1::ListTokensRequest,
    ) -> Result<v1::ListTokensResponse, Error> {
        let only = given(&request.principal)
            .map(Principal::token)
            .transpose()
            .map_err(invalid("principal"))?;
        let first = given(&request.page_token).map_or(Ok(TokenId(0)), str::parse);
        let access = self.current();
        let tokens = access.tokens_from(first.map_err(|_| bad_page_token())?);
        let tokens = tokens.filter(|it| {
            only.as_ref()
                .is_none_or(|only| it.identity.principal == *only)
        });
        let (tokens, next) = page(tokens, page_size(request.page_size)?, |it| {
            v1::Token::from(*it)
        });
        Ok(v1::ListTokensResponse {
            tokens,
            next_page_token: next.map(|it| it.id().to_string()).unwrap_or_default(),
        })
    }

    /// Returns a page of grants.
    pub fn list_grants(
        &self,
        _: &Proof<may::Admin>,
        request: &v1::ListGrantsRequest,
    ) -> Result<v1::ListGrantsResponse, Error> {
        let only = given(&request.principal)
            .map(|it| self.parse_principal("principal", it))
            .transpose()?;
        let first = given(&request.page_token)
            .map(|it| grant_in(it).ok_or_else(bad_page_token))
            .transpose()?;
        let size = page_size(request.page_size)?;
        let (grants, next) = grant_page(&self.current(), only.as_ref(), first.as_ref(), size);
        let next = next.map(|it| v1::Grant::from(&it).encode_to_vec());
        Ok(v1::ListGrantsResponse {
            grants,
            next_page_token: URL_SAFE_NO_PAD.encode(next.unwrap_or_default()),
        })
    }

    /// Goes through the tokens and grants of this moment. Each page is made when it is asked for.
    pub fn export(
        &self,
        proof: &Proof<may::Backup>,
    ) -> impl Iterator<Item = v1::AccessExport> + use<> {
        proof
            .authorizer()
            .audit_detail(|| "export the grants and the hashes of tokens".to_owned());
        let access = self.current();
        let mut next_token = access.tokens().next().map(Token::id);
        let mut next_grant = access.grants().next();
        iter::from_fn(move || {
            let mut export = v1::AccessExport::default();
            if let Some(first) = next_token {
                let (tokens, next) = page(access.tokens_from(first), ACCESS_PAGE_ITEMS_MAX, |it| {
                    v1::HashedToken::from(*it)
                });
                (export.tokens, next_token) = (tokens, next.map(Token::id));
            } else {
                let first = next_grant.take()?;
                (export.grants, next_grant) =
                    grant_page(&access, None, Some(&first), ACCESS_PAGE_ITEMS_MAX);
            }
            Some(export)
        })
    }
}

fn grant_page(
    access: &Access,
    only: Option<&Principal>,
    first: Option<&Grant>,
    size: usize,
) -> (Vec<v1::Grant>, Option<Grant>) {
    let start = only.or(first.map(|it| &it.principal));
    let grants = access
        .grants_from(start.map_or("", Principal::as_str))
        .take_while(|it| only.is_none_or(|only| it.principal == *only))
        .skip_while(|it| Some(it) < first);
    page(grants, size, |it| v1::Grant::from(it))
}

/// Returns a page, and the first item of the next one.
fn page<T, M: Message>(
    items: impl Iterator<Item = T>,
    size: usize,
    message: impl Fn(&T) -> M,
) -> (Vec<M>, Option<T>) {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items {
        if page.len() == size || bytes >= PAGE_BYTES {
            return (page, Some(item));
        }
        let message = message(&item);
        bytes += message.encoded_len();
        page.push(message);
    }
    (page, None)
}

fn page_size(asked: i32) -> Result<usize, Error> {
    match usize::try_from(asked) {
        Ok(0) => Ok(ACCESS_PAGE_ITEMS_MAX),
        Ok(size) => Ok(size.min(ACCESS_PAGE_ITEMS_MAX)),
        Err(_) => Err(Error::invalid("page_size", "must not be negative")),
    }
}

fn grant_in(page_token: &str) -> Option<Grant> {
    let encoded = URL_SAFE_NO_PAD.decode(page_token).ok()?;
    Grant::try_from(&v1::Grant::decode(&*encoded).ok()?).ok()
}

fn bad_page_token() -> Error {
    Error::invalid(
        "page_token",
        "must be the next_page_token of the page before",
    )
}

fn given(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
