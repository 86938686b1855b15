//! A codec without the types of the messages. With it, tonic's part of a call is compiled once for all methods.

use bytes::{Buf as _, Bytes};
use prost::Message;
use tonic::{
    Request, Response, Status,
    body::Body,
    client::{Grpc, GrpcService},
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{self, StdError, http::uri::PathAndQuery},
};

use super::{Guard, GuardedCodec};

/// The codec: it leaves what arrives encoded.
pub struct Untyped;

/// A message that is encoded when its turn comes.
pub struct Outgoing(pub Box<dyn FnOnce(&mut EncodeBuf<'_>) + Send + Sync>);

impl Outgoing {
    pub fn new(message: impl Message + 'static) -> Self {
        Self(Box::new(move |buffer| message.encode_raw(buffer)))
    }
}

impl<E: Message + 'static, D: Guard> GuardedCodec<E, D> {
    /// As [`Grpc::unary`]. `build.rs` lets the generated clients call this.
    pub(crate) async fn unary<T>(
        self,
        grpc: &mut Grpc<T>,
        request: Request<E>,
        path: PathAndQuery,
    ) -> Result<Response<D>, Status>
    where
        T: GrpcService<Body>,
        T::ResponseBody: codegen::Body + Send + 'static,
        <T::ResponseBody as codegen::Body>::Error: Into<StdError>,
    {
        let response = grpc.unary(request.map(Outgoing::new), path, Untyped).await;
        let (metadata, encoded, extensions) = response?.into_parts();
        let message = D::decode_guarded(encoded).map_err(Status::internal)?;
        Ok(Response::from_parts(metadata, message, extensions))
    }
}

impl Codec for Untyped {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Untyped {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, item: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.0(buffer);
        Ok(())
    }
}

impl Decoder for Untyped {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        // A slice of the received buffer: no copy.
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
