//! The codec of all services: prost's, with a look at what a message would become before it is decoded.
//!
//! An empty record takes 2 bytes encoded and some hundred decoded, so a request within the size limit could take a
//! gigabyte. [`Guard`] counts what a message holds on the wire and refuses it first.

#[doc(hidden)]
pub mod untyped;

use std::marker::PhantomData;

use prost::{Message, bytes::Buf};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder},
};
use tonic_prost::ProstEncoder;

/// A message that may refuse to be decoded.
pub trait Guard: Message + Default {
    /// Looks at the encoded message.
    ///
    /// # Errors
    /// In words for the client, if decoding would take far more memory than the message, or if it is too malformed to tell.
    fn guard(_encoded: &[u8]) -> Result<(), &'static str> {
        Ok(())
    }

    /// Decodes a message that [`Guard::guard`] lets through.
    ///
    /// # Errors
    /// In words for the client.
    fn decode_guarded(encoded: bytes::Bytes) -> Result<Self, String> {
        Self::guard(&encoded)?;
        Self::decode(encoded).map_err(|error| error.to_string())
    }
}

// For responses and the messages of nodes. The requests of clients get their guards from `methods/table.rs`.
include!(concat!(env!("OUT_DIR"), "/guards.rs"));

/// The codec. `E` is what is encoded, `D` what is decoded.
#[derive(Clone, Debug)]
pub struct GuardedCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for GuardedCodec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E, D> Codec for GuardedCodec<E, D>
where
    E: Message + Send + 'static,
    D: Guard + Send + 'static,
{
    type Encode = E;
    type Decode = D;
    type Encoder = ProstEncoder<E>;
    type Decoder = GuardedDecoder<D>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        GuardedDecoder(PhantomData)
    }
}

/// Decodes what [`Guard`] lets through.
#[derive(Clone, Debug)]
pub struct GuardedDecoder<D>(PhantomData<D>);

impl<D: Guard> Decoder for GuardedDecoder<D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        // A slice of the received buffer, as are the `Bytes` fields decoded from it: no copy.
        let encoded = buffer.copy_to_bytes(buffer.remaining());
        // INTERNAL is what tonic's own decoder answers; brokers translate both.
        D::decode_guarded(encoded)
            .map(Some)
            .map_err(Status::internal)
    }
}

#[cfg(test)]
mod tests;
