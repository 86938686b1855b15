//! Names idempotent producers. A random id needs no commit, and no node has to remember it.

use kelda_kafka::{
    ErrorCode,
    messages::{InitProducerIdRequest, InitProducerIdResponse},
};

use crate::{Call, Failure};

#[allow(clippy::unused_async, reason = "all handlers have one signature")]
pub(crate) async fn init_producer_id(
    call: &Call,
    request: InitProducerIdRequest,
) -> Result<InitProducerIdResponse, Failure> {
    let invalid = |message: &str| Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    match request.transactional_id.as_deref() {
        Some("") => return invalid("transactional.id is empty: leave it unset"),
        Some(_) => return Err(refuse_transaction(call)),
        None if (request.producer_id == -1) != (request.producer_epoch == -1) => {
            return invalid("only one of producer id and epoch is given: send both or neither");
        }
        None => {}
    }
    let random = kelda_broker::random().map_err(|error| call.failed(error))?;
    Ok(InitProducerIdResponse {
        producer_id: (random >> 1).cast_signed(),
        ..Default::default()
    })
}

/// With most other codes, librdkafka would retry until its timeout.
pub(super) fn refuse_transaction(call: &Call) -> Failure {
    let message = "transactions are not supported: leave transactional.id unset";
    call.refuse(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, message)
}
