//! `kelda auth check`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::CheckPermissionRequest;
use kelda_server::types::access::Permission;
use serde::Serialize;

use super::{permissions::PermissionOptions, view::GrantView};
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{OutputOption, counted},
};

/// Show the grant that gives a permission, or the command that would
///
/// The exit code is 1 if a permission is missing.
///
/// JSON: [{permission, allowed, grant}]. The grant allows the permission, or is the missing one; see auth grants for its fields.
#[derive(Debug, Args)]
pub(crate) struct Check {
    /// As in auth grant; only an administrator may ask about others [default: the caller]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    principal: Option<String>,
    /// Assume that it is in this group of principals, such as oidc-group:ops
    #[arg(long, value_name = "PRINCIPAL_GROUP", requires = "principal")]
    member_of: Vec<String>,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    permissions: PermissionOptions,
}

#[derive(Serialize)]
pub(super) struct Checked {
    permission: String,
    pub(super) allowed: bool,
    pub(super) grant: GrantView,
}

impl Check {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let permissions = self.permissions.some()?;
        let client = options.connect().await?;
        let principal = self.principal.unwrap_or_default();
        let mut all = Vec::new();
        for permission in &permissions {
            all.push(ask(&client, &principal, &self.member_of, permission).await?);
        }
        self.output
            .output
            .print(&all, |all| all.iter().map(Checked::text).collect())?;
        match all.iter().filter(|it| !it.allowed).count() {
            0 => Ok(()),
            missing => Err(Failure::failed(format!(
                "{} denied",
                counted(missing, "permission")
            ))),
        }
    }
}

impl Checked {
    fn text(&self) -> String {
        let (permission, grant) = (&self.permission, &self.grant.grant);
        if self.allowed {
            return format!("allowed: {permission}, through the grant of {grant}\n");
        }
        let command = grant.permission.command_for(&grant.principal);
        format!("denied: {permission}; to allow it, run: {command}\n")
    }
}

pub(super) async fn ask(
    client: &Client,
    principal: &str,
    groups: &[String],
    permission: &Permission,
) -> Result<Checked, Failure> {
    let request = CheckPermissionRequest {
        principal: principal.to_owned(),
        groups: groups.to_vec(),
        permission: Some(permission.into()),
    };
    let response = client.auth().check_permission(request).await?;
    Ok(Checked {
        permission: permission.to_string(),
        allowed: response.allowed,
        grant: GrantView::of(&response.grant.unwrap_or_default())?,
    })
}
