//! The body of a produce, until the client stack asks for it.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http_body_util::Full;
use kelda_connect::{Codings, Room};
use kelda_proto::limits::RECORD_BYTES_MAX;
use tonic::{Status, body::Body};

use crate::{call::Caller, status};

/// Gets a decoded body, with its room in the budget.
pub(crate) type Kept = Arc<OnceLock<(Bytes, Room)>>;

pub(crate) struct Source {
    body: Body,
    codings: Codings,
    room: Room,
    kept: Option<(Kept, Room)>,
}

impl Source {
    pub(crate) fn new(caller: &Caller, body: Body) -> Result<Self, Status> {
        let codings = Codings::of(&caller.head.headers);
        Ok(Self {
            body,
            codings: codings.map_err(|it| status::unsupported_coding(&it))?,
            room: room(caller),
            kept: None,
        })
    }

    /// For a body that an earlier call has read.
    pub(crate) fn decoded(caller: &Caller, body: Bytes) -> Self {
        Self {
            body: Body::new(Full::new(body)),
            codings: Codings::default(),
            room: room(caller),
            kept: None,
        }
    }

    /// Keeps the body for a second call.
    pub(crate) fn keep(&mut self, caller: &Caller) -> Kept {
        let kept = Kept::default();
        self.kept = Some((Arc::clone(&kept), room(caller)));
        kept
    }

    pub(crate) async fn read(self) -> Result<(Bytes, Room), Status> {
        let read = self.codings.read(self.body, RECORD_BYTES_MAX, self.room);
        let (body, room) = read.await?;
        if let Some((kept, mut room)) = self.kept {
            room.take(body.len())?;
            kept.get_or_init(|| (body.clone(), room));
        }
        Ok((body, room))
    }
}

fn room(caller: &Caller) -> Room {
    caller.backend.room(&caller.head.extensions)
}
