//! Reads the body of a request within limits of size, time and memory.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::Body;
use http_body_util::BodyExt as _;
use kelda_proto::v1::ErrorReason;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};
use tonic::Status;

use crate::{
    Encoding, Gathered,
    error::{internal, malformed, refusal, too_large},
};

/// A body must end, or so much more of it must come, within this time, as a gRPC request must.
const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// Converting more would hold up the other connections of the thread.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Conversions that one thread has on the blocking pool. Reads from the disk share that pool, and must not queue behind them.
const OFFLOADED_MAX: usize = 2;

thread_local! {
    static TURNS: Arc<Semaphore> = Arc::new(Semaphore::new(OFFLOADED_MAX));
}

type Resize = dyn Fn(usize) -> Result<(), Status> + Send + Sync;
type Queue = dyn Fn(usize) -> BoxFuture<'static, Box<dyn Send>> + Send + Sync;
type Wait = dyn Fn() -> BoxFuture<'static, Box<dyn Send>> + Send + Sync;

/// One request's share of a memory budget, until it is dropped. The default has no limit.
#[derive(Default)]
pub struct Room {
    bytes: usize,
    resize: Option<Box<Resize>>,
    queue: Option<Box<Queue>>,
    turns: Turns,
}

/// One client's turns on the blocking pool. The default never waits for one.
#[derive(Clone, Default)]
pub struct Turns(Option<Arc<Wait>>);

impl Turns {
    /// As [`offload`], in the turn of the client.
    ///
    /// # Errors
    /// Those of the work.
    pub async fn offload<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let Some(wait) = self.0.as_ref().filter(|_| bytes > INLINE_BYTES_MAX) else {
            return offload(bytes, work).await;
        };
        let turn = wait();
        // A task of its own: a response that nobody polls must not keep a turn.
        let task = kelda_task::spawn(async move {
            let turn = turn.await;
            let work = move || {
                let _turn = turn;
                work()
            };
            offload(bytes, work).await
        });
        task.abort_on_drop().await.map_err(internal)?
    }
}

impl Room {
    /// `resize` is told each new total, and gives the bytes back when it is dropped.
    pub fn new(resize: impl Fn(usize) -> Result<(), Status> + Send + Sync + 'static) -> Self {
        Self {
            bytes: 0,
            resize: Some(Box::new(resize)),
            queue: None,
            turns: Turns::default(),
        }
    }

    /// `turns` waits until the client may use the blocking pool, so that the line is never full of one client.
    #[must_use]
    pub fn with_turns(
        mut self,
        turns: impl Fn() -> BoxFuture<'static, Box<dyn Send>> + Send + Sync + 'static,
    ) -> Self {
        self.turns = Turns(Some(Arc::new(turns)));
        self
    }

    /// `queue` waits until a body of so many bytes may begin. Its result is kept until the body has come.
    #[must_use]
    pub fn with_queue(
        mut self,
        queue: impl Fn(usize) -> BoxFuture<'static, Box<dyn Send>> + Send + Sync + 'static,
    ) -> Self {
        self.queue = Some(Box::new(queue));
        self
    }

    /// The turns of its client.
    pub fn turns(&self) -> Turns {
        self.turns.clone()
    }

    /// As [`offload`], in the turn of the client.
    ///
    /// # Errors
    /// Those of the work.
    pub async fn offload<T: Send + 'static>(
        self,
        bytes: usize,
        work: impl FnOnce(Self) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let turns = self.turns();
        turns.offload(bytes, move || work(self)).await
    }

    /// Takes so many bytes more.
    ///
    /// # Errors
    /// The refusal of a budget that is full.
    pub fn take(&mut self, bytes: usize) -> Result<(), Status> {
        self.fit(self.bytes.saturating_add(bytes))
    }

    pub(crate) fn give_back(&mut self, bytes: usize) -> Result<(), Status> {
        self.fit(self.bytes.saturating_sub(bytes))
    }

    /// Takes or gives back room until it has so many bytes.
    ///
    /// # Errors
    /// The refusal of a budget that is full.
    pub fn fit(&mut self, total: usize) -> Result<(), Status> {
        self.resize
            .as_ref()
            .map_or(Ok(()), |resize| resize(total))?;
        self.bytes = total;
        Ok(())
    }
}

/// Reads a whole body and decompresses it. Bytes take room as they come, not when they are announced.
///
/// # Errors
/// If it has more than `bytes_max` before or after decompression, finds no room, stalls or breaks off.
pub async fn read_body(
    mut body: impl Body<Data = Bytes, Error = Status> + Unpin,
    encoding: Encoding,
    bytes_max: usize,
    mut room: Room,
) -> Result<(Bytes, Room), Status> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > bytes_max {
        return Err(too_large(announced, bytes_max));
    }
    let arriving = match &room.queue {
        Some(queue) if announced > INLINE_BYTES_MAX => Some(queue(announced).await),
        _ => None,
    };
    let mut bytes = Gathered::default();
    let (mut goal, mut deadline) = (PROGRESS_BYTES, Instant::now() + PROGRESS_WAIT);
    while !body.is_end_stream()
        && let Some(frame) = timeout_at(deadline, body.frame())
            .await
            .map_err(|_| stalled())?
    {
        let frame = frame.map_err(|_| malformed("the request body broke off: send it again"))?;
        let data = frame.into_data().unwrap_or_default();
        let size = bytes.len() + data.len();
        if size > bytes_max {
            return Err(too_large(size, bytes_max));
        }
        room.take(data.len())?;
        bytes.extend(&data, announced);
        if size >= goal {
            (goal, deadline) = (size + PROGRESS_BYTES, Instant::now() + PROGRESS_WAIT);
        }
    }
    drop(arriving);
    encoding.decompress(bytes.take(), bytes_max, room).await
}

fn stalled() -> Status {
    let message = "less than 1 MiB of the request came within a minute: send smaller requests, or fewer at once";
    refusal(ErrorReason::DeadlineExceeded, message, &[])
}

/// Does work on so many bytes: at once if they are few, otherwise on the blocking pool. Dropped, it cancels work that has not begun.
///
/// # Errors
/// Those of the work.
pub async fn offload<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes <= INLINE_BYTES_MAX {
        return work();
    }
    let turn = TURNS
        .with(Arc::clone)
        .acquire_owned()
        .await
        .map_err(internal)?;
    let work = move || {
        let _turn = turn;
        work()
    };
    kelda_task::spawn_blocking(work)
        .abort_on_drop()
        .await
        .map_err(internal)?
}
