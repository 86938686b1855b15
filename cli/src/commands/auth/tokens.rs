//! `kelda auth token list` and `kelda auth token revoke`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{RevokeTokensRequest, revoke_tokens_request::Target};
use kelda_server::{telemetry::clock::now_ms, types::access::TokenId};
use serde::Serialize;

use super::view::{TokenView, moment, names};
use crate::{
    client::{ClientOptions, nearest},
    failure::{Exit, Failure},
    output::{OutputOption, Table, counted, write_stderr},
};

/// List tokens, and warn of those that expire soon
///
/// JSON: [{id, principal, groups, description, create_time_ms, expire_time_ms, revoke_time_ms, state, expires_soon}]. The state is
/// valid, expired or revoked.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only the tokens with this name
    name: Option<String>,
    /// Leave out expired and revoked tokens
    #[arg(long)]
    valid: bool,
    #[command(flatten)]
    output: OutputOption,
}

/// Revoke one token, or all tokens with a name
///
/// Their streams end within 5 seconds. Grants stay. The exit code is 4 if no token matches.
///
/// JSON: ids.
#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// The id of a token, or a name; write token:NAME if the name looks like an id
    #[arg(value_name = "ID")]
    target: String,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Serialize)]
struct Revoked {
    ids: Vec<String>,
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let auth = options.connect().await?.auth();
        let tokens = auth.list_tokens(&self.name.unwrap_or_default()).await?;
        let now_ms = now_ms();
        let mut views = Vec::from_iter(tokens.into_iter().map(|it| TokenView::new(it, now_ms)));
        views.retain(|it| !self.valid || it.state == TokenView::VALID);
        views.sort_by(|a, b| {
            (&a.principal, a.create_time_ms).cmp(&(&b.principal, b.create_time_ms))
        });
        self.output.output.print(&views, |it| table(it))?;
        for view in views.iter().filter(|it| it.expires_soon) {
            let (id, principal, end) = (&view.id, &view.principal, moment(view.expire_time_ms));
            write_stderr(&format!(
                "warning: token {id} of {principal} expires at {end}: create another with the same name"
            ));
        }
        Ok(())
    }
}

impl Revoke {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        if self.target == "bootstrap:admin" {
            let message = "the token of bootstrap:admin is in the secrets directory: replace it with kelda secrets reset-admin";
            return Err(Failure::new(Exit::Usage, message));
        }
        let target = Some(match self.target.parse::<TokenId>() {
            Ok(_) => Target::Id(self.target.clone()),
            Err(_) => Target::Principal(self.target.clone()),
        });
        let (client, request) = (options.connect().await?, RevokeTokensRequest { target });
        let ids = match client.auth().revoke_tokens(request).await {
            Ok(ids) => ids,
            Err(error) => return Err(with_nearest(error.into(), &client, &self.target).await),
        };
        self.output
            .output
            .print(&Revoked { ids }, |Revoked { ids }| {
                format!(
                    "revoked {}: {}",
                    counted(ids.len(), "token"),
                    ids.join(", ")
                )
            })
    }
}

/// Adds the name that a mistyped one may stand for.
async fn with_nearest(failure: Failure, client: &Client, typed: &str) -> Failure {
    if failure.exit() != Exit::NotFound {
        return failure;
    }
    let short = |name: &str| name.strip_prefix("token:").unwrap_or(name).to_owned();
    let tokens = client.auth().list_tokens("").await.unwrap_or_default();
    let names = Vec::from_iter(tokens.iter().map(|it| short(&it.principal)));
    match nearest::among(&short(typed), names.iter()) {
        Some(name) => failure.did_you_mean(name),
        None => failure,
    }
}

fn table(views: &[TokenView]) -> String {
    let mut table = Table::new([
        "ID",
        "PRINCIPAL",
        "STATE",
        "EXPIRES",
        "MEMBER OF",
        "DESCRIPTION",
    ]);
    for view in views {
        table.row([
            view.id.clone(),
            view.principal.clone(),
            view.state.to_owned(),
            moment(view.expire_time_ms),
            names(&view.groups),
            view.description.clone(),
        ]);
    }
    table.render()
}
