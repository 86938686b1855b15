//! Hashes the idempotency key of a transaction, and its request. Homes store the results, so these must never change.

use kelda_admission::auth::Authorizer;
use kelda_proto::{
    internal::v1::{TransactionKey, TransactionPlan},
    limits::{IDEMPOTENCY_KEY_BYTES_MAX, IDEMPOTENCY_WINDOW_MS},
};
use kelda_types::access::Principal;
use prost::Message as _;

use super::gateway::Permitted;
use crate::{
    Error,
    blocking::run_blocking,
    directory::lookup::TopicLookup,
    produce::fingerprint::{Hasher, portable_fingerprint, takes_long},
};

/// More appends are hashed off the runtime's threads, however small each is.
const INLINE_APPENDS_MAX: usize = 4;

/// The key of a request, if it has one. Takes the request and returns it, so that another thread can hash it without a copy.
pub(super) async fn of(
    caller: &Authorizer,
    request: Permitted,
    salt: &[u8],
) -> Result<(Option<TransactionKey>, Permitted), Error> {
    let (key, appends) = (request.rest.idempotency_key.as_bytes(), &request.appends);
    if key.is_empty() {
        return Ok((None, request));
    }
    if key.len() > IDEMPOTENCY_KEY_BYTES_MAX {
        let rule = format!("must have at most {IDEMPOTENCY_KEY_BYTES_MAX} bytes");
        return Err(Error::invalid("idempotency_key", rule));
    }
    let principal = caller
        .principal()
        .map_or(Principal::ANONYMOUS, Principal::as_str)
        .as_bytes();
    let mut key = TransactionKey {
        hash: hasher(&[principal, key])
            .finish()
            .map(u64::to_be_bytes)
            .concat()
            .into(),
        fingerprint: 0,
        owner: hasher(&[principal]).finish()[0],
        window_ms: IDEMPOTENCY_WINDOW_MS,
    };
    let is_large =
        appends.len() > INLINE_APPENDS_MAX || appends.iter().any(|it| takes_long(&it.content));
    let salted = hasher(&[salt]);
    let finish = move || {
        key.fingerprint = fingerprint(salted, &request);
        (Some(key), request)
    };
    if is_large {
        run_blocking(finish).await
    } else {
        Ok(finish())
    }
}

/// Gives a key the longest window of the topics that get records. Before the plan is made, this node may not know a new topic.
pub(super) fn widened(
    key: TransactionKey,
    plan: &TransactionPlan,
    lookup: &TopicLookup,
) -> TransactionKey {
    let directory = lookup.directory();
    let written = plan.partitions.iter().filter(|it| !it.batches.is_empty());
    let window_ms = written
        .filter_map(|it| directory.topic(&it.place.as_ref()?.topic).ok())
        .map(|it| it.config.idempotency_window_ms)
        .fold(key.window_ms, i64::max);
    TransactionKey { window_ms, ..key }
}

fn hasher(fields: &[&[u8]]) -> Hasher {
    let mut hasher = Hasher::default();
    fields.iter().for_each(|it| hasher.field(Some(it)));
    hasher
}

fn fingerprint(mut hasher: Hasher, request: &Permitted) -> u64 {
    let mut rest = request.rest.clone();
    rest.commits
        .iter_mut()
        .for_each(|it| it.resume_token.clear());
    rest.acks.iter_mut().for_each(|it| it.resume_token.clear());
    hasher.field(Some(&rest.encode_to_vec()));
    for append in &request.appends {
        hasher.field(Some(append.topic.as_bytes()));
        hasher.field(Some(&portable_fingerprint(append).to_be_bytes()));
    }
    hasher.finish()[0]
}
