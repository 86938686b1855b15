//! The translation without a broker. `tests/system/web/connect` has the tests with one.

mod bodies;
mod calls;
mod json;

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use prost_reflect::DescriptorPool;
use tonic::Status;

use crate::Room;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(kelda_proto::DESCRIPTORS).unwrap());

/// A room of at most so many bytes, and the bytes that it has.
fn room_of(bytes_max: usize) -> (Room, Arc<AtomicUsize>) {
    let taken = Arc::new(AtomicUsize::new(0));
    let shown = Arc::clone(&taken);
    let room = Room::new(move |bytes| {
        if bytes > bytes_max {
            return Err(Status::resource_exhausted("full"));
        }
        taken.store(bytes, Relaxed);
        Ok(())
    });
    (room, shown)
}

fn status_of<T>(outcome: Result<T, Status>) -> u16 {
    outcome.map_or_else(|status| crate::http_status(&status).as_u16(), |_| 200)
}
