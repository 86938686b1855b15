//! Finds the transaction in which the batches of a request are staged.

use std::sync::Arc;

use kelda_kafka::ErrorCode;

use super::convert::SentBatch;
use crate::{
    Call, Failure,
    transactions::{OpenTransaction, Writer},
};

type Found = Result<Arc<OpenTransaction>, Failure>;

/// Asks the writer's home once for a whole request.
pub(super) struct Transaction {
    transactional_id: Option<String>,
    /// The producer of the first transactional batch, and the home's answer.
    asked: Option<((i64, i16), Found)>,
}

impl Transaction {
    pub(super) fn new(transactional_id: Option<String>) -> Self {
        Self {
            transactional_id,
            asked: None,
        }
    }

    /// `None` for a plain batch.
    pub(super) async fn of_batch(
        &mut self,
        call: &Call,
        batch: &SentBatch,
    ) -> Result<Option<Arc<OpenTransaction>>, Failure> {
        let Some(producer) = batch.transactional_producer() else {
            return Ok(None);
        };
        let Some(id) = &self.transactional_id else {
            let message =
                "the batch is transactional, but its request is not: set transactional.id";
            return Err(call.refuse(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, message));
        };
        let (first, found) = match &mut self.asked {
            Some(asked) => asked,
            unasked => {
                let writer = Writer::new(call, id, producer.0, producer.1);
                // Boxed, so that plain produces do not carry its size.
                let found = Box::pin(writer.open_transaction()).await;
                unasked.insert((producer, found.map(Arc::new)))
            }
        };
        if *first != producer {
            let message = "the transactional batches have different producers or epochs: send a request for each";
            return Err(call.refuse(ErrorCode::INVALID_RECORD, message));
        }
        found.clone().map(Some)
    }
}
