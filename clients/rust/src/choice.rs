//! Which of several servers to use: the first that says that it can serve. One that is dead, frozen or cut off from the
//! others holds nobody up, since the next is asked beside it.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kelda_proto::v1::cluster_service_client::ClusterServiceClient;
use kelda_proto::v1::{ErrorReason, GetStatusRequest};
use tokio::time::{sleep, timeout};

use crate::error::Error;
use crate::transport::{Channel, Route, Unreached};

/// How long a server has for itself before the next one is asked too: far more than one that is well needs.
const HEAD_START: Duration = Duration::from_millis(300);
/// How long a server may take to say whether it can serve, if the client has another one to use.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(2);

/// A server that answers.
pub(crate) struct Choice {
    /// Its place in the list.
    pub(crate) server: usize,
    pub(crate) channel: Channel,
    /// Whether it says that it can serve. If not, no other does.
    pub(crate) is_ready: bool,
}

/// Asks the servers from `first` on; the one before it comes last. Once connected, each has `patience` for its answer.
///
/// # Errors
/// Why the last one did not answer, if none does.
pub(crate) async fn choose(
    routes: &[Arc<Route>],
    first: usize,
    patience: Duration,
) -> Result<Choice, Unreached> {
    let mut next = (0..routes.len()).map(|turn| (first + turn) % routes.len());
    let mut asked = FuturesUnordered::new();
    let mut spare = None;
    let mut unreached = Unreached {
        detail: "no server address was given".to_owned(),
        is_unverified: !routes.is_empty(),
    };
    loop {
        let has_more = match next.next() {
            Some(server) => {
                asked.push(ask(server, &routes[server], patience));
                true
            }
            None => false,
        };
        let can_settle = !has_more && spare.is_some() && !asked.is_empty();
        // All only wait.
        tokio::select! {
            Some(answer) = asked.next() => match answer {
                Ok(choice) if choice.is_ready => return Ok(choice),
                Ok(choice) => {
                    spare.get_or_insert(choice);
                }
                Err(error) => {
                    unreached.detail = error.detail;
                    unreached.is_unverified &= error.is_unverified;
                }
            },
            () = sleep(HEAD_START), if has_more => {}
            () = sleep(ANSWER_MAX), if can_settle => return spare.ok_or(unreached),
            else => return spare.ok_or(unreached),
        }
    }
}

/// Connects to one server, and asks it.
pub(crate) async fn ask(
    server: usize,
    route: &Arc<Route>,
    patience: Duration,
) -> Result<Choice, Unreached> {
    let channel = route.connect().await?;
    let is_ready = is_ready(channel.clone(), patience).await;
    Ok(Choice {
        server,
        is_ready: is_ready.map_err(|error| Unreached {
            detail: error.to_string(),
            is_unverified: false,
        })?,
        channel,
    })
}

/// Whether a server says that it can serve.
///
/// # Errors
/// If it says nothing.
pub(crate) async fn is_ready(channel: Channel, patience: Duration) -> Result<bool, Error> {
    let mut service = ClusterServiceClient::new(channel);
    let answer = timeout(patience, service.get_status(GetStatusRequest {})).await;
    match answer.map_err(|_| Error::Timeout { after: patience })? {
        Ok(status) => Ok(status.into_inner().ready),
        Err(status) => match Error::from(status) {
            // It waits for its cluster, and may serve before a call's timeout.
            error if error.reason() == Some(ErrorReason::NotReady) => Ok(false),
            error if error.reason() == Some(ErrorReason::AuthUnavailable) => Ok(false),
            error if error.blames_server() => Err(error),
            // It answers, and does not say that it cannot serve.
            _ => Ok(true),
        },
    }
}
