//! Room for answers: whoever makes one that lists much waits for it first.

use std::sync::Arc;

use kelda_admission::Answer;
use kelda_broker::Error;
use kelda_machine::catalog::REPLICAS_MAX;
use kelda_proto::{
    limits::{PARTITIONS_MAX, TOPIC_NAME_BYTES_MAX},
    v1,
};
use prost::Message;
use tonic::{Request, Response, Status};

use super::status::status;

/// Memory that a listed topic, partition, node or move takes at most, about, until the answer is encoded. Then most take a tenth
/// of it.
const ELEMENT_BYTES: usize = 600;

const _: () = assert!(
    size_of::<v1::PartitionInfo>() + REPLICAS_MAX * size_of::<v1::Replica>() <= ELEMENT_BYTES
);
const _: () = assert!(size_of::<v1::Topic>() + TOPIC_NAME_BYTES_MAX <= ELEMENT_BYTES);

/// The room for a request's answer.
pub(super) fn room_of<T>(request: &Request<T>) -> Arc<Answer> {
    let answer = request.extensions().get().cloned();
    answer.expect("the stack around the services gives one to each request")
}

/// Waits until there is room to list so many elements. More than the largest topic has are taken for as many, so that every
/// node has the room.
pub(super) async fn wait_to_list(answer: &Answer, elements: usize) {
    let bytes = elements.min(PARTITIONS_MAX) * ELEMENT_BYTES;
    answer.hold(bytes).await;
}

/// An answer that lists topics, partitions, nodes or moves, and has the room for it.
pub(super) struct List(Arc<Answer>);

impl List {
    /// Waits for the room of so many elements. What a request asks for need not be valid yet.
    pub(super) async fn of<T>(request: &Request<T>, elements: usize) -> Self {
        let answer = room_of(request);
        wait_to_list(&answer, elements).await;
        Self(answer)
    }

    /// Waits for the room of so many bytes.
    pub(super) async fn of_bytes<T>(request: &Request<T>, bytes: usize) -> Self {
        Self::of(request, bytes.div_ceil(ELEMENT_BYTES)).await
    }

    /// The answer as it was made. It keeps the room that it still needs until it is sent.
    pub(super) fn made<T: Message>(self, made: Result<T, Error>) -> Result<Response<T>, Status> {
        let made = made.map_err(|error| status(&error))?;
        self.0.shrink_to(made.encoded_len());
        Ok(Response::new(made))
    }
}
