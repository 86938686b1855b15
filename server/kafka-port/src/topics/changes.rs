//! Runs the items of an administrative request. Each changes one topic, and succeeds or fails alone.

use std::{collections::HashSet, sync::Arc};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_broker::{Proof, may};
use kelda_kafka::ErrorCode;
use kelda_machine::catalog::Topic;
use tokio::task::coop::consume_budget;

use super::Lookup;
use crate::{Call, Failure};

/// Changes of one request that run at a time. The broker runs 64 for all its clients.
pub(crate) const CHANGES_AT_ONCE: usize = 8;

/// One item of a request.
pub(crate) trait Change: Sync {
    type Done: Send;

    fn topic(&self) -> &str;

    /// Further fields for the audit log, each after a space.
    fn detail(&self) -> String;

    fn apply(
        &self,
        changes: &Changes<'_>,
    ) -> impl Future<Output = Result<Self::Done, Failure>> + Send;
}

/// The context that the items of a request share.
pub(crate) struct Changes<'a> {
    pub(crate) call: &'a Call,
    pub(crate) lookup: Lookup<'a>,
    pub(crate) validate_only: bool,
}

/// Returns the outcomes in the order of the items.
pub(crate) async fn apply_all<C: Change>(
    call: &Call,
    items: &[C],
    validate_only: bool,
) -> Vec<Result<C::Done, Failure>> {
    let changes = &Changes {
        call,
        lookup: Lookup::new(call),
        validate_only,
    };
    // The client may leave before the end.
    changes.audit(items, &[]);
    let mut seen = HashSet::new();
    let repeated: HashSet<&str> = items
        .iter()
        .map(C::topic)
        .filter(|it| !seen.insert(*it))
        .collect();
    let repeated = &repeated;
    let running = stream::iter(0..items.len()).map(|at| {
        async move {
            consume_budget().await;
            if repeated.contains(items[at].topic()) {
                return Err(call.refuse(
                    ErrorCode::INVALID_REQUEST,
                    "the request names this topic twice: name it once",
                ));
            }
            items[at].apply(changes).await
        }
        .boxed()
    });
    let outcomes: Vec<_> = running.buffered(CHANGES_AT_ONCE).boxed().collect().await;
    changes.audit(items, &outcomes);
    outcomes
}

/// Keeps one result for each topic: librdkafka rejects a response that repeats one.
pub(super) fn distinct<T>(results: impl Iterator<Item = T>, name: fn(&T) -> &String) -> Vec<T> {
    let mut seen = HashSet::new();
    results.filter(|it| seen.insert(name(it).clone())).collect()
}

/// The fields `error_code` and `error_message` of an item.
pub(crate) fn error_fields(outcome: Result<(), Failure>) -> (ErrorCode, Option<String>) {
    outcome.map_or_else(
        |it| (it.code, Some(it.message)),
        |()| (ErrorCode::NONE, None),
    )
}

impl Changes<'_> {
    /// A topic that the caller may manage. The permission comes first, so that a stranger cannot tell whether it exists.
    pub(crate) async fn managed(
        &self,
        name: &str,
    ) -> Result<(Proof<may::Manage>, Arc<Topic>), Failure> {
        let failed = |error| self.call.failed(error);
        let proof = Proof::for_name(&self.call.authorizer, name)
            .await
            .map_err(failed)?;
        Ok((proof, self.lookup.current(name).await.map_err(failed)?))
    }

    fn audit<C: Change>(&self, items: &[C], outcomes: &[Result<C::Done, Failure>]) {
        self.call.authorizer.audit_detail(|| {
            let (mut done, mut failed) = (Vec::new(), Vec::new());
            let mode = if self.validate_only {
                " validate_only=true"
            } else {
                ""
            };
            for (at, item) in items.iter().enumerate() {
                let topic = format!("{:.256}", item.topic());
                let asked = format!("topic={topic:?}{}{mode}", item.detail());
                match outcomes.get(at) {
                    Some(Err(failure)) => failed.push(format!("{asked} error={}", failure.code)),
                    _ => done.push(asked),
                }
            }
            // The audit log cuts a long detail, and failed items must not push a change out of it.
            done.append(&mut failed);
            done.join("; ")
        });
    }
}
