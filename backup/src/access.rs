//! Copies tokens and grants out of a cluster and into one.

use kelda_client::{Client, Code};
use kelda_proto::{
    GROUPS_TOPIC,
    v1::{AccessExport, AuthMode, ErrorReason},
};
use serde::Serialize;

use crate::{Error, format::manifest::Encoded};

/// With authentication it is the audit log, which only the broker may write. Without, it is an ordinary topic.
const AUDIT_TOPIC: &str = "__audit";

/// Why a run left out tokens and grants that exist, or may exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessSkipped {
    /// The node runs with `--auth off`, or is too old to have them.
    AuthOff,
    /// The node runs with `--auth report`, and the caller lacks the grant.
    Refused,
    /// The options leave them out.
    NotChosen,
    /// An earlier run has opened topics. The cluster is in use, and may have withdrawn rights since.
    InUse,
}

pub(crate) type Pages = Vec<Encoded<AccessExport>>;

pub(crate) async fn mode(client: &Client) -> Result<AuthMode, Error> {
    match client.auth().who_am_i().await {
        Ok(caller) => Ok(caller.mode()),
        Err(error) if is_off(&error) => Ok(AuthMode::Off),
        // Only in this mode does a node refuse credentials here, and accept them for other calls.
        Err(error) if is_refusal(&error) && client.cluster().quotas().await.is_ok() => {
            Ok(AuthMode::Report)
        }
        Err(error) => Err(Error::cannot("check the credentials")(error)),
    }
}

/// Whether the broker keeps this topic for itself.
pub(crate) fn is_internal(topic: &str, mode: AuthMode) -> bool {
    topic == GROUPS_TOPIC || (topic == AUDIT_TOPIC && mode != AuthMode::Off)
}

/// Fails for a caller without the grant. Its lists would hide topics, and the backup would lack them in silence.
pub(crate) async fn export(
    client: &Client,
    mode: AuthMode,
) -> Result<(Pages, Option<AccessSkipped>), Error> {
    let skipped = match client.auth().export_access().await {
        Ok(pages) => return Ok((pages.into_iter().map(Encoded).collect(), None)),
        Err(error) if is_off(&error) => has_stored(&error).then_some(AccessSkipped::AuthOff),
        // Scheduled backups must go on while authentication is being turned on.
        Err(error) if mode == AuthMode::Report && is_refusal(&error) => {
            Some(AccessSkipped::Refused)
        }
        Err(error) => return Err(Error::cannot("export the tokens and grants")(error)),
    };
    Ok((Vec::new(), skipped))
}

pub(crate) async fn import(client: &Client, pages: &[Encoded<AccessExport>]) -> Result<(), Error> {
    for page in pages {
        let imported = client.auth().import_access(page.0.clone()).await;
        imported.map_err(Error::cannot("restore the tokens and grants"))?;
    }
    Ok(())
}

/// The numbers of tokens and of grants.
pub(crate) fn count(pages: &Pages) -> (usize, usize) {
    let tokens = pages.iter().map(|it| it.0.tokens.len()).sum();
    (tokens, pages.iter().map(|it| it.0.grants.len()).sum())
}

fn is_off(error: &kelda_client::Error) -> bool {
    error.code() == Code::Unimplemented || error.reason() == Some(ErrorReason::AuthDisabled)
}

fn is_refusal(error: &kelda_client::Error) -> bool {
    matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied)
}

fn has_stored(error: &kelda_client::Error) -> bool {
    let kelda_client::Error::Rpc { metadata, .. } = error else {
        return false;
    };
    metadata.get("stored").is_some_and(|it| it == "true")
}
