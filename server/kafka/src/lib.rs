//! Kafka's wire protocol: frames, messages and record batches, without any I/O (ADR 0058).
//!
//! A server calls [`take_frame`], [`decode_request`] and [`encode_response`]. A client calls [`encode_request`],
//! [`take_frame`] and [`decode_response`]. Messages carry records as bytes, which [`batch`] reads and writes.
//!
//! No input causes a panic. Memory grows with the bytes that have arrived, and never with an announced size alone.

mod api;
pub mod batch;
pub mod consumer;
mod envelope;
mod error;
mod error_code;
mod frame;
pub mod messages;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod wire;

pub use api::{Api, Request, Response};
pub use envelope::{
    RequestHeader, decode_counted_request, decode_request, decode_response, encode_request,
    encode_response, refuse_api_versions,
};
pub use error::{Cause, Error};
pub use error_code::ErrorCode;
pub use frame::{Frame, frame_size, take_frame};
pub use wire::{Limits, STRING_BYTES_MAX, Secret, Uuid};
