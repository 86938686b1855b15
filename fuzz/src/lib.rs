//! What must hold of every input, whatever its bytes. Each function takes any bytes and panics if it does not hold.
//!
//! The fuzz targets call them with inputs that they search for, `tests/system/repository/decoders.rs` with random
//! ones.

mod batch;
mod buckets;
mod credentials;
mod edit;
mod entry;
mod http_requests;
mod kafka;
mod machines;
mod requests;
mod sasl;
mod tier;
mod typed;
mod webhooks;

pub use batch::record_batch;
pub use credentials::credentials;
pub use entry::stored_entry;
pub use http_requests::http_requests;
pub use kafka::{kafka_batch, kafka_messages};
pub use machines::{catalog_machine, group_machine, partition_machine};
pub use requests::requests;
pub use tier::tier_objects;
pub use typed::typed_topics;
pub use webhooks::webhooks;

use prost::Message;

/// Decodes a message. What decodes must come out the same when it is encoded and decoded again.
fn decode<M: Message + Default + PartialEq + std::fmt::Debug>(input: &[u8]) -> Option<M> {
    let message = M::decode(input).ok()?;
    let again = M::decode(message.encode_to_vec().as_slice());
    assert_eq!(again.as_ref(), Ok(&message));
    Some(message)
}

/// Cuts the input into pieces: each starts with a byte that says how long it is.
fn pieces(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = input.split_first()?;
        let (piece, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        input = rest;
        Some(piece)
    })
}
