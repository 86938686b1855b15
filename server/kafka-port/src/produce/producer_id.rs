//! Names producers. Without a transactional id, a random id needs no commit, and no node has to remember it.

use kelda_kafka::{
    ErrorCode,
    messages::{InitProducerIdRequest, InitProducerIdResponse},
};

use crate::{Call, Failure, transactions::init_writer};

pub(crate) async fn init_producer_id(
    call: &Call,
    request: InitProducerIdRequest,
) -> Result<InitProducerIdResponse, Failure> {
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        let message = "only one of producer id and epoch is given: send both or neither";
        return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    }
    let random = kelda_broker::random().map_err(|error| call.failed(error))?;
    let producer_id = (random >> 1).cast_signed();
    match &request.transactional_id {
        Some(id) => init_writer(call, id, &request, producer_id).await,
        None => Ok(InitProducerIdResponse {
            producer_id,
            ..Default::default()
        }),
    }
}
