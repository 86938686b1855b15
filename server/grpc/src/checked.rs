//! A codec that looks at the bytes of a request before they are decoded: the decoder would skip some that matter.

use bytes::Buf as _;
use kelda_admission::undecodable;
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder},
};

/// Looks at an encoded request, and may refuse it in words for the client.
pub(super) type Check = fn(&[u8]) -> Result<(), &'static str>;

/// A codec, or its decoder, with a check.
pub(super) struct Checked<C>(pub(super) C, pub(super) Check);

impl<C: Codec> Codec for Checked<C> {
    type Encode = C::Encode;
    type Decode = C::Decode;
    type Encoder = C::Encoder;
    type Decoder = Checked<C::Decoder>;

    fn encoder(&mut self) -> Self::Encoder {
        self.0.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        Checked(self.0.decoder(), self.1)
    }
}

impl<D: Decoder<Error = Status>> Decoder for Checked<D> {
    type Item = D::Item;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D::Item>, Status> {
        // tonic has the whole message in one piece.
        self.1(buffer.chunk()).map_err(|detail| undecodable(detail).into_status())?;
        self.0.decode(buffer)
    }
}
