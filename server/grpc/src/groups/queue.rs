//! A queue without a stream: `Receive` and `Settle`.

use std::time::Duration;

use kelda_admission::Answer;
use kelda_broker::{ConsumerGroupCaller, Cost, Delivery, Error, Outcome, Submitted};
use kelda_machine::consumer_group::{TAKE_BYTES_MAX, TAKE_RECORDS_MAX};
use kelda_proto::{
    internal::v1::{GroupTake, GroupTerms},
    v1::{
        Credit, GroupMode, GroupOutcome, ReceiveRequest, ReceiveResponse, SettleRequest,
        SettleResponse, SubscribeSettle, subscribe_request::Message,
    },
};
use prost::Message as _;
use tokio::time::Instant;

use crate::{
    consumed,
    convert::{Checks, FETCH_WAIT_MAX_MS},
    status::item,
};

/// Long enough to load a consumer group and to read its first records.
const WAIT_MS_DEFAULT: i32 = 1000;

pub(super) async fn receive(
    caller: &ConsumerGroupCaller,
    request: ReceiveRequest,
    answer: &Answer,
) -> Result<ReceiveResponse, Error> {
    let mut checks = Checks::default();
    if request.mode() == GroupMode::Log {
        checks.fail(
            "mode",
            "must be a queue mode: a consumer group in the mode LOG needs Subscribe",
        );
    }
    let filtered = !request.filter.is_empty();
    let terms = GroupTerms {
        topics: request.topics,
        mode: request.mode,
        start: request.start,
        config: request.config,
        filter: request.filter,
        follow_declared_filter: request.follow_declared_filter,
    };
    let terms = checks.terms(&request.group, terms);
    let records = checks
        .number(
            "records_max",
            request.records_max,
            1,
            TAKE_RECORDS_MAX as i32,
        )
        .into();
    let wait_ms = checks.number(
        "wait_ms_max",
        request.wait_ms_max,
        WAIT_MS_DEFAULT,
        FETCH_WAIT_MAX_MS,
    );
    checks.done()?;
    if let Some(topics) = &terms.topics {
        caller.check_topics(topics).await?;
    }
    caller
        .throttle()
        .admit(first_topic(&terms), Cost::FirstRead)?;
    let take = GroupTake {
        terms: Some(terms),
        credit: Some(Credit {
            records,
            bytes: TAKE_BYTES_MAX,
        }),
        ..GroupTake::default()
    };
    let deadline = Instant::now() + Duration::from_millis(wait_ms.unsigned_abs().into());
    loop {
        let wait = deadline.saturating_duration_since(Instant::now());
        let mut delivery = caller
            .take(take.clone(), wait, answer, consumed::append_leased)
            .await?;
        // They are no reason to stop waiting.
        let overrides = std::mem::take(&mut delivery.response.overrides);
        let is_empty = delivery.response == ReceiveResponse::default();
        match delivery.exceeded {
            Some(exceeded) if is_empty => return Err(caller.throttle().refusal(exceeded)),
            _ if is_empty && Instant::now() < deadline => {}
            _ => {
                return Ok(ReceiveResponse {
                    filtered,
                    overrides,
                    ..decoded(delivery)?
                });
            }
        }
    }
}

fn decoded(mut delivery: Delivery) -> Result<ReceiveResponse, Error> {
    for lease in &mut delivery.response.leases {
        let records = delivery.records.remove(&lease.lease_id).unwrap_or_default();
        lease.merge(records).map_err(|error| Error::Internal {
            detail: format!("leased records cannot be decoded: {error}"),
        })?;
    }
    Ok(delivery.response)
}

/// The topic whose quota of requests a call counts for; empty: none.
pub(crate) fn first_topic(terms: &GroupTerms) -> &str {
    terms
        .topics
        .as_ref()
        .and_then(|it| it.names.first())
        .map_or("", String::as_str)
}

pub(super) async fn settle(
    caller: &ConsumerGroupCaller,
    request: SettleRequest,
) -> Result<SettleResponse, Error> {
    let mut checks = Checks::default();
    checks.settlements("", &request.settlements);
    checks.done()?;
    let message = Message::Settle(SubscribeSettle {
        correlation_id: 0,
        settlements: request.settlements,
    });
    match caller
        .submit(
            vec![Submitted {
                message,
                unchecked: Vec::new(),
            }],
            Vec::new(),
        )
        .await?
        .pop()
    {
        Some((outcome, Some(error))) if outcome.accepted_count == 0 => Err(error),
        settled => Ok(SettleResponse {
            outcome: settled.map(outcome),
        }),
    }
}

pub(crate) fn outcome((outcome, error): Outcome) -> GroupOutcome {
    GroupOutcome {
        error: error.as_ref().map(item),
        ..outcome
    }
}
