//! Runs the started requests of a connection, and writes their responses in order. Responses that are ready together share a write.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
};

use bytes::Buf as _;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesOrdered};
use kelda_kafka::ErrorCode;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    sync::{OwnedSemaphorePermit, mpsc},
};

use super::Shared;
use crate::{Failure, dispatch::Outgoing};

/// Buffers in one write.
const SLICES_MAX: usize = 64;
const UNREAD: &str = "the client read nothing of its response for a minute: poll more often, or lower fetch.max.bytes";

/// A response, with the slots of the pipeline that it holds until it is written.
type Ready = (Outgoing, OwnedSemaphorePermit);
pub(super) type Pending = BoxFuture<'static, Ready>;
type Writer<'a> = &'a mut (dyn AsyncWrite + Send + Unpin);

/// Returns once `started` is closed and all responses are written.
pub(super) async fn run(shared: &Shared, writer: Writer<'_>, mut started: mpsc::Receiver<Pending>) {
    let (mut running, mut ready) = (FuturesOrdered::<Pending>::new(), VecDeque::new());
    loop {
        // Requests go on while a write waits: they may hold resources that other clients need.
        tokio::select! {
            biased;
            Some(pending) = started.recv() => running.push_back(pending),
            Some((outgoing, slots)) = running.next() => {
                if outgoing.frame.has_remaining() && !shared.gone.is_cancelled() {
                    ready.push_back((outgoing, slots));
                }
            }
            written = write(writer, &mut ready), if !ready.is_empty() => {
                if let Err(error) = written {
                    ready.clear();
                    give_up(shared, &error);
                }
            }
            else => return,
        }
    }
}

fn give_up(shared: &Shared, error: &io::Error) {
    // After any other error, requests without acks may still wait in the socket.
    if error.kind() != io::ErrorKind::TimedOut {
        return shared.gone.cancel();
    }
    let (code, message) = (ErrorCode::REQUEST_TIMED_OUT, UNREAD.to_owned());
    shared.report(None, &Failure { code, message });
    shared.abandon();
}

/// Writes and removes all responses. It is safe to cancel.
async fn write(writer: Writer<'_>, ready: &mut VecDeque<Ready>) -> io::Result<()> {
    loop {
        let (mut slices, mut count) = ([IoSlice::new(&[]); SLICES_MAX], 0);
        for (outgoing, _) in &*ready {
            count += outgoing.frame.chunks_vectored(&mut slices[count..]);
        }
        if count == 0 {
            break;
        }
        let mut written = writer.write_vectored(&slices[..count]).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        for (outgoing, _) in &mut *ready {
            let part = written.min(outgoing.frame.remaining());
            outgoing.frame.advance(part);
            written -= part;
        }
    }
    writer.flush().await?;
    ready.clear();
    Ok(())
}
