//! Finds out whether a backup may have only a part of some transaction.

use std::time::Instant;

use kelda_client::{Client, Code};
use kelda_proto::v1::ListTransactionsRequest;

use crate::format::manifest::Transactions;

/// What transactions have done since the backup began to read positions; nothing if the cluster has none, or will not say.
pub(super) async fn since(client: &Client, began: Instant) -> Option<Transactions> {
    let request = ListTransactionsRequest {
        age_ms_min: i64::MAX,
    };
    let is_quiet = match client.list_transactions(request).await {
        Ok(listed) if listed.unavailable_partitions.is_empty() => {
            u128::try_from(listed.quiet_ms?).is_ok_and(|it| it > began.elapsed().as_millis())
        }
        Err(error)
            if matches!(
                error.code(),
                Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied
            ) =>
        {
            return None;
        }
        // A doubt is no reason to give the backup up.
        Ok(_) | Err(_) => false,
    };
    Some(if is_quiet {
        Transactions::Quiet
    } else {
        Transactions::Committing
    })
}
