//! Keeps a produce for a second attempt. Decoded records take up to a hundred times their bytes, so it keeps them encoded.

use bytes::Bytes;
use kelda_proto::v1::RecordSet;
use prost::Message as _;

use super::fingerprint::takes_long;
use crate::{Content, Error, Produce, blocking::run_blocking};

/// See the module.
pub(super) struct Spare {
    /// Without its records, unless they are packed.
    call: Produce,
    record_set: Option<Bytes>,
}

impl Spare {
    /// `call` is as before when this has succeeded.
    pub(super) async fn of(call: &mut Produce) -> Result<Self, Error> {
        let takes_long = takes_long(&call.content);
        let mut record_set = None;
        if let Content::Records(records) = &mut call.content {
            let set = RecordSet {
                records: std::mem::take(records),
            };
            let encode = move || (Bytes::from(set.encode_to_vec()), set.records);
            record_set = Some(match takes_long {
                true => run_blocking(encode).await?,
                false => encode(),
            });
        }
        let spare = call.clone();
        let record_set = record_set.map(|(encoded, records)| {
            call.content = Content::Records(records);
            encoded
        });
        Ok(Self {
            call: spare,
            record_set,
        })
    }

    pub(super) async fn into_call(mut self) -> Result<Produce, Error> {
        if let Some(encoded) = self.record_set {
            let set = run_blocking(move || RecordSet::decode(encoded)).await?;
            self.call.content = Content::Records(set.expect("it was encoded here").records);
        }
        Ok(self.call)
    }
}
