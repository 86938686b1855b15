//! `kelda auth grant`, `kelda auth revoke` and `kelda auth grants`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1;
use kelda_server::types::access::{Permission, Principal};

use super::{
    check::ask,
    permissions::PermissionOptions,
    view::{GrantView, grant_table},
};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, write_stderr},
};

#[derive(Debug, Args)]
pub(crate) struct Change {
    /// The name of a token, cert:NAME, oidc:SUBJECT, k8s:NAMESPACE/NAME, or a group of principals
    ///
    /// The groups are token-group:NAME, cert-group:ORGANIZATION, oidc-group:NAME and k8s-group:NAMESPACE. With several OIDC issuers,
    /// write oidc:ISSUER#SUBJECT. anonymous is every caller, with or without credentials.
    principal: String,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    permissions: PermissionOptions,
}

/// List grants
///
/// JSON: [{principal, operation, resource_kind, name, prefix}]. The resource_kind is topic, consumer_group or cluster.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only the grants that name this principal or group of principals
    principal: Option<String>,
    #[command(flatten)]
    output: OutputOption,
}

impl Change {
    pub(super) async fn grant(self, options: &ClientOptions) -> Result<(), Failure> {
        let grants = self.grants()?;
        let client = options.connect().await?;
        let added = GrantView::all(&client.auth().add_grants(grants).await?)?;
        self.print(&added, "granted", "to")?;
        if let Some(view) = added.first() {
            warn_of_grantee(&client, &view.grant.principal).await;
        }
        Ok(())
    }

    pub(super) async fn revoke(self, options: &ClientOptions) -> Result<(), Failure> {
        let grants = self.grants()?;
        let client = options.connect().await?;
        let removed = GrantView::all(&client.auth().remove_grants(grants).await?)?;
        if !removed.is_empty() {
            self.print(&removed, "revoked", "from")?;
        }
        let principal = &self.principal;
        for permission in self.permissions.all()? {
            if !removed.is_empty() && removed.iter().all(|it| it.grant.permission != permission) {
                write_stderr(&format!(
                    "warning: {principal} had no grant of {permission}"
                ));
            }
            // It fails if the caller has just given up its own right to ask.
            if let Ok(left) = ask(&client, principal, &[], &permission).await
                && left.allowed
            {
                let other = left.grant.grant;
                write_stderr(&format!(
                    "warning: {principal} still has {permission}, through the grant of {other}"
                ));
            }
        }
        if removed.is_empty() {
            let message = format!(
                "nothing was revoked, since {principal} has no such grant: see kelda auth grants"
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
        Ok(())
    }

    fn grants(&self) -> Result<Vec<v1::Grant>, Failure> {
        let grant = |permission: &Permission| v1::Grant {
            principal: self.principal.clone(),
            permission: Some(permission.into()),
        };
        Ok(self.permissions.some()?.iter().map(grant).collect())
    }

    fn print(&self, views: &[GrantView], verb: &str, preposition: &str) -> Result<(), Failure> {
        let line = |GrantView { grant, .. }: &GrantView| {
            format!(
                "{verb} {} {preposition} {}\n",
                grant.permission, grant.principal
            )
        };
        self.output
            .output
            .print(&views, |views| views.iter().map(line).collect())
    }
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let auth = options.connect().await?.auth();
        let grants = auth
            .list_grants(&self.principal.unwrap_or_default())
            .await?;
        self.output
            .output
            .print(&GrantView::all(&grants)?, |it| grant_table(it))
    }
}

async fn warn_of_grantee(client: &Client, principal: &Principal) {
    if principal.is_anonymous() {
        write_stderr(
            "warning: this applies to everybody who can reach a node, even without credentials",
        );
    } else if principal.as_str().starts_with("token:") {
        let tokens = client.auth().list_tokens(principal.as_str()).await;
        if tokens.is_ok_and(|it| it.is_empty()) {
            write_stderr(&format!(
                "note: {principal} has no token yet; other principals start with cert:, oidc: or k8s:"
            ));
        }
    }
}
