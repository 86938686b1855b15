//! Tells the user what a backup or a restore did with tokens and grants.

use kelda_backup::{AccessSkipped, Created, RestoreAccess, Restored};
use kelda_client::Client;
use kelda_proto::v1::CheckPermissionRequest;
use kelda_server::types::access::{Operation, Permission, Resource};

use crate::output::{counted, write_stderr};

/// A further line of output, if there are any.
pub(super) fn counts(verb: &str, tokens: usize, grants: usize) -> String {
    if tokens + grants == 0 {
        return String::new();
    }
    let (tokens, grants) = (counted(tokens, "token"), counted(grants, "grant"));
    format!("\n{verb} {tokens} and {grants}")
}

pub(super) async fn warn_after_create(client: &Client, created: &Created) {
    if let Some(cause) = created.access_skipped.map(cause) {
        write_stderr(&format!(
            "warning: the backup lacks the tokens and grants, since {cause}"
        ));
    }
    if created.backup.selection.is_empty() {
        return;
    }
    let request = CheckPermissionRequest {
        permission: Some((&Permission::new(Operation::Backup, Resource::Cluster)).into()),
        ..Default::default()
    };
    // It fails without authentication, and then nothing is hidden.
    if let Ok(checked) = client.auth().check_permission(request).await {
        write_stderr("note: a backup with --topic has no tokens and grants");
        if !checked.allowed {
            write_stderr(
                "warning: without the grant --cluster backup, the backup lacks the consumer groups and dead letters that you may not see",
            );
        }
    }
}

pub(super) fn warn_after_restore(restored: &Restored, chosen: RestoreAccess) {
    if let Some(cause) = restored.access_skipped.map(cause) {
        write_stderr(&format!(
            "note: this run restored no tokens or grants, since {cause}: --only-access adds them"
        ));
    } else if restored.tokens + restored.grants > 0 {
        write_stderr(
            "warning: rights that were withdrawn after this backup may be back: review kelda auth token list and kelda auth grants",
        );
    } else if chosen == RestoreAccess::Only {
        write_stderr("warning: this backup has no tokens or grants: choose another with --backup");
    }
    for topic in &restored.skipped_topics {
        write_stderr(&format!(
            "warning: topic {topic} was not restored, since the broker keeps its name: use --topic {topic} --as NAME"
        ));
    }
}

fn cause(skipped: AccessSkipped) -> &'static str {
    match skipped {
        AccessSkipped::AuthOff => "the node runs without authentication",
        AccessSkipped::Refused => "they need credentials with the grant --cluster backup",
        AccessSkipped::NotChosen => "--topic and --skip-access leave them out",
        AccessSkipped::InUse => "an earlier run has opened the cluster to clients",
    }
}
