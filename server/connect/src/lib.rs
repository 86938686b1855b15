//! Translates the [Connect protocol](https://connectrpc.com/docs/protocol) to gRPC, for the methods of any descriptors.
//!
//! It stands in front of a gRPC service and decides nothing: credentials, quotas and deadlines are that service's business.
//! Start reading at [`Connect::call`]. Other HTTP routes reach the same service through [`Backend`].

mod backend;
mod body;
mod codings;
mod encoding;
mod error;
mod gathered;
mod inflate;
mod json;
mod lossless;
pub mod openapi;
mod precheck;
mod request;
mod response;
mod service;
#[cfg(test)]
mod tests;

pub use backend::{Backend, Grpc, Messages, Translated};
pub use body::{Room, Turns, offload, read_body};
pub use codings::Codings;
pub use encoding::Encoding;
pub use error::{error_json, error_response, http_status, malformed, refusal};
pub use gathered::Gathered;
pub use json::{JSON_BYTES_MAX, JSON_DEPTH_MAX, JSON_ELEMENTS_MAX, check_json, from_json, to_json};
pub use precheck::{FieldCheck, Precheck};
pub use request::is_call;
pub use service::{Call, Connect, NoCall};
