//! The APIs of transactions. Any node serves them, since the broker forwards each call to the home of its writer.

mod partitions;
mod writer;

use std::{collections::HashMap, sync::Mutex};

use kelda_broker::may;
use kelda_kafka::{
    ErrorCode,
    messages::{
        AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, EndTxnRequest, EndTxnResponse,
        InitProducerIdRequest, InitProducerIdResponse,
    },
};
use kelda_machine::transaction::writers::TIMEOUT_MS_MAX;
use kelda_proto::internal::v1::{
    TransactionId, WriterEnd, WriterInit, WriterScope, writer_request::Action,
};
use kelda_types::lock::Locked as _;

pub(crate) use self::{
    partitions::add_partitions_to_txn,
    writer::{OpenTransaction, Writer},
};
use crate::{Call, Failure, groups};

/// A connection usually has one producer. One that is not remembered only needs a retry.
const KNOWN_MAX: usize = 256;

/// Shows which transaction the EndTxn of a connection means.
pub(crate) struct State {
    connect_time_ms: i64,
    /// The last transaction that each producer has added to or tried to end here.
    known: Mutex<HashMap<i64, TransactionId>>,
}

impl State {
    pub(crate) fn new(connect_time_ms: i64) -> Self {
        Self {
            connect_time_ms,
            known: Mutex::default(),
        }
    }

    fn note(&self, producer_id: i64, transaction: TransactionId) {
        let mut known = self.known.locked();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(producer_id, transaction);
    }
}

/// Serves an InitProducerId that has a transactional id.
pub(crate) async fn init_writer(
    call: &Call,
    transactional_id: &str,
    request: &InitProducerIdRequest,
    spare_producer_id: i64,
) -> Result<InitProducerIdResponse, Failure> {
    let timeout_ms = request.transaction_timeout_ms.into();
    if !(1..=TIMEOUT_MS_MAX).contains(&timeout_ms) {
        let message = format!(
            "transaction.timeout.ms is {timeout_ms}: set it between 1 and {TIMEOUT_MS_MAX}"
        );
        return Err(call.refuse(ErrorCode::INVALID_TRANSACTION_TIMEOUT, message));
    }
    let writer = Writer::new(
        call,
        transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let init = Action::Init(WriterInit {
        timeout_ms,
        spare_producer_id,
    });
    let producer = writer.act(init).await?.producer.unwrap_or_default();
    Ok(InitProducerIdResponse {
        producer_id: producer.id,
        producer_epoch: producer.epoch as i16,
        ..Default::default()
    })
}

pub(crate) async fn add_offsets_to_txn(
    call: &Call,
    request: AddOffsetsToTxnRequest,
) -> Result<AddOffsetsToTxnResponse, Failure> {
    groups::group::<may::ConsumeGroup>(call, &request.group_id).await?;
    let writer = Writer::new(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let scope = WriterScope {
        groups: vec![request.group_id],
        ..Default::default()
    };
    writer.act(Action::Add(scope)).await?;
    Ok(AddOffsetsToTxnResponse::default())
}

pub(crate) async fn end_txn(
    call: &Call,
    request: EndTxnRequest,
) -> Result<EndTxnResponse, Failure> {
    let state = &call.connection.transactions;
    let end = WriterEnd {
        commit: request.commit,
        known: state.known.locked().get(&request.producer_id).copied(),
        connect_time_ms: state.connect_time_ms,
    };
    let writer = Writer::new(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    writer.act(Action::End(end)).await?;
    Ok(EndTxnResponse::default())
}
