//! Decodes the messages of producers: after they have room, and on the blocking pool if they have many fields.

use std::{
    future::{Ready, ready},
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Either},
};
use kelda_admission::{Received, undecodable};
use kelda_broker::Error;
use kelda_legacy::{Call, old_form};
use kelda_proto::{
    codec::Guard,
    methods::{Rpc as _, rpc},
    shape::{Shape, Size, Stopped, first_value, last_value},
    v1::{
        AddJobRequest, ProduceRequest, ProduceStreamRequest, PutKeyRequest, RecordBatch,
        TransactRequest, produce_append, produce_request, produce_stream_request,
    },
};
use kelda_types::lock::Locked as _;
use tonic::Status;

use super::{
    measured::{INLINE_FIELDS_MAX, offload, refusal},
    status::status,
};

/// So many records and headers are decoded on a thread that serves connections.
const INLINE_ITEMS_MAX: usize = 4096;
/// The same for the bytes of a message that is not measured yet.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// A valid message has no more than this beside its batch.
const ENVELOPE_BYTES_MAX: usize = 1 << 10;
/// Release 0.3 took every valid produce, however small its budget was. One that grows by no more than this still passes.
const GROWTH_MAX: usize = 4;

/// A message that is decoded, or will be by a task of its own: a stream that nobody polls must not keep a turn.
type Decoding<M> = Either<Ready<Result<M, Status>>, BoxFuture<'static, Result<M, Status>>>;

/// Finds the field with a number among at most so many.
type Search = fn(&[u8], u32, usize) -> Result<Option<&[u8]>, Stopped>;

/// Looks at an encoded request, and may refuse it in words for the client.
type Check = fn(&[u8]) -> Result<(), &'static str>;

/// A message with records.
pub(super) trait WithRecords: Guard + 'static {
    /// Recognises the form of the first release.
    const CHECK: Check = |_| Ok(());
    const SHAPE: Shape;

    fn batch(&mut self) -> Option<&mut RecordBatch> {
        None
    }
}

/// The decoder of one call.
#[derive(Clone)]
pub(super) struct Decoder {
    pub(super) room: Arc<Received>,
    /// Translates the messages of the legacy port.
    legacy: Option<Arc<Mutex<Call>>>,
}

impl Decoder {
    pub(super) fn new(room: Arc<Received>, legacy: Option<Call>) -> Self {
        let legacy = legacy.map(|call| Arc::new(Mutex::new(call)));
        Self { room, legacy }
    }

    /// The value of one field, without decoding the others.
    pub(super) async fn field(
        &self,
        encoded: &Bytes,
        number: u32,
    ) -> Result<Option<Bytes>, Status> {
        self.find(last_value, encoded, number).await
    }

    /// The same for the first item of a list.
    pub(super) async fn first_item(
        &self,
        encoded: &Bytes,
        number: u32,
    ) -> Result<Option<Bytes>, Status> {
        self.find(first_value, encoded, number).await
    }

    async fn find(
        &self,
        search: Search,
        encoded: &Bytes,
        number: u32,
    ) -> Result<Option<Bytes>, Status> {
        let find = move |encoded: &Bytes, fields_max| {
            search(encoded, number, fields_max).map(|it| it.map(|it| encoded.slice_ref(it)))
        };
        match find(encoded, INLINE_FIELDS_MAX) {
            Err(Stopped::TooManyFields) => {
                let encoded = encoded.clone();
                let find = move || find(&encoded, usize::MAX).map_err(refusal);
                self.spawn(find).await
            }
            found => found.map_err(refusal),
        }
    }

    /// Decodes a message. Its room stays taken until the next one, or until the caller releases it.
    pub(super) fn decode<M: WithRecords>(&self, encoded: Bytes) -> Decoding<M> {
        if self.legacy.is_none()
            && let Ok(size) = M::SHAPE.measure(&encoded, INLINE_FIELDS_MAX)
            && size.items <= INLINE_ITEMS_MAX
        {
            // It is far from the limit of its guard, so it is not walked for that again.
            let checked = M::CHECK(&encoded).map_err(malformed);
            return Either::Left(ready(checked.and_then(|()| self.measured(encoded, size))));
        }
        if encoded.len() <= INLINE_BYTES_MAX {
            return Either::Left(ready(self.unmeasured(encoded)));
        }
        let decoder = self.clone();
        Either::Right(self.spawn(move || decoder.unmeasured(encoded)))
    }

    fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Status>> {
        let task = kelda_task::spawn(offload(Arc::clone(&self.room), work)).abort_on_drop();
        task.map(|done| done.unwrap_or_else(|_| Err(status(&Error::NotReady))))
            .boxed()
    }

    fn unmeasured<M: WithRecords>(&self, mut encoded: Bytes) -> Result<M, Status> {
        if let Some(call) = &self.legacy {
            self.room.add_copies(2 * encoded.len())?;
            encoded = call.locked().request(&encoded)?;
        }
        M::CHECK(&encoded).map_err(malformed)?;
        M::guard(&encoded).map_err(malformed)?;
        let size = M::SHAPE.measure(&encoded, usize::MAX).map_err(refusal)?;
        self.measured(encoded, size)
    }

    fn measured<M: WithRecords>(&self, encoded: Bytes, size: Size) -> Result<M, Status> {
        let length = encoded.len();
        if size.bytes <= GROWTH_MAX * length {
            self.room.fit_decoded_alone(size.bytes)?;
        } else {
            self.room.fit_decoded(size.bytes)?;
        }
        let mut message = M::decode(encoded).map_err(|error| malformed(&error.to_string()))?;
        // A slice would keep the whole message in flight, where only the batch counts.
        if let Some(batch) = message.batch()
            && length > batch.records.len() + ENVELOPE_BYTES_MAX
        {
            batch.records = Bytes::copy_from_slice(&batch.records);
        }
        Ok(message)
    }
}

pub(super) fn malformed(detail: &str) -> Status {
    undecodable(detail).into_status()
}

impl WithRecords for ProduceRequest {
    const CHECK: Check = old_form::produce;
    const SHAPE: Shape = rpc::Produce::SHAPE;

    fn batch(&mut self) -> Option<&mut RecordBatch> {
        match &mut self.payload {
            Some(produce_request::Payload::Batch(batch)) => Some(batch),
            _ => None,
        }
    }
}

impl WithRecords for ProduceStreamRequest {
    const CHECK: Check = old_form::produce_stream;
    const SHAPE: Shape = rpc::ProduceStream::SHAPE;

    fn batch(&mut self) -> Option<&mut RecordBatch> {
        let Some(produce_stream_request::Message::Append(append)) = &mut self.message else {
            return None;
        };
        match &mut append.payload {
            Some(produce_append::Payload::Batch(batch)) => Some(batch),
            _ => None,
        }
    }
}

impl WithRecords for PutKeyRequest {
    const SHAPE: Shape = rpc::PutKey::SHAPE;
}

impl WithRecords for TransactRequest {
    const SHAPE: Shape = rpc::Transact::SHAPE;
}

impl WithRecords for AddJobRequest {
    const SHAPE: Shape = rpc::AddJob::SHAPE;
}
