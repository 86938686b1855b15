//! Limits of request bodies.

use std::{io::Write as _, thread, time::Duration};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, header::ACCEPT_ENCODING};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use super::*;
use crate::{
    Encoding::{self, Gzip, Identity},
    offload, read_body,
};

/// Ten pieces of so many bytes, each after a pause.
fn pieces(bytes: usize, pause_seconds: u64) -> Body {
    Body::new(StreamBody::new(stream::iter(0..10).then(
        move |_| async move {
            tokio::time::sleep(Duration::from_secs(pause_seconds)).await;
            Ok::<_, Status>(Frame::data(Bytes::from(vec![0; bytes])))
        },
    )))
}

#[tokio::test(start_paused = true)]
async fn a_body_must_fit_its_limit_and_its_room_and_keep_coming() {
    for (body, bytes_max, room_bytes, status) in [
        (pieces(10, 5), 100, 100, 200),
        (pieces(10, 5), 99, 100, 413),
        (pieces(10, 5), 100, 99, 429),
        (pieces(10, 7), 100, 100, 504),
        (pieces(1 << 19, 29), 5 << 20, 5 << 20, 200),
        (pieces(1 << 19, 31), 5 << 20, 5 << 20, 504),
    ] {
        assert_eq!(
            status_of(read_body(body, Identity, bytes_max, room_of(room_bytes).0).await),
            status
        );
    }
}

#[tokio::test]
async fn gzip_counts_as_what_it_becomes() {
    let whole = Gzip.compress(vec![0; 100_000].into()).unwrap();
    let body = |bytes: &Bytes| Body::new(Full::new(bytes.clone()));
    let (room, taken) = room_of(usize::MAX);
    let (read, _room) = read_body(body(&whole), Gzip, 100_000, room).await.unwrap();
    assert_eq!(
        (read.len(), taken.load(Relaxed)),
        (100_000, 100_000 + whole.len())
    );
    let cut = whole.slice(..whole.len() - 1);
    for (bytes, bytes_max, status) in [(whole, 99_999, 413), (cut, 100_000, 400)] {
        assert_eq!(
            status_of(read_body(body(&bytes), Gzip, bytes_max, Room::default()).await),
            status
        );
    }
}

#[tokio::test]
async fn gzip_may_have_several_members_but_not_any_number() {
    let member = Gzip.compress("ab".into()).unwrap();
    let read = async |bytes: Vec<u8>| {
        let body = Body::new(Full::new(Bytes::from(bytes)));
        let read = read_body(body, Gzip, 1 << 20, Room::default()).await;
        read.map(|(bytes, _)| bytes)
    };
    assert_eq!(read(member.repeat(1024)).await.unwrap(), b"ab".repeat(1024));
    assert_eq!(status_of(read(member.repeat(1025)).await), 400);
    assert_eq!(status_of(read([&member[..], b"x"].concat()).await), 400);
}

/// So many bytes, and a body that stores them in gzip without compression.
fn stored(count: u32) -> (Vec<u8>, Body) {
    let bytes = Vec::from_iter((0..count / 4).flat_map(u32::to_be_bytes));
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(&bytes).unwrap();
    let compressed = Bytes::from(encoder.finish().unwrap());
    (bytes, Body::new(Full::new(compressed)))
}

#[tokio::test]
async fn long_gzip_lets_others_have_turns_in_between() {
    let ((bytes, body), turns) = (stored(1 << 20), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&turns);
    let room = Room::default().with_turns(move || {
        counted.fetch_add(1, Relaxed);
        Box::pin(async { Box::new(()) as Box<dyn Send> })
    });
    let (read, _) = read_body(body, Gzip, 2 << 20, room).await.unwrap();
    assert!(read == bytes);
    assert!(turns.load(Relaxed) >= 4);
}

#[tokio::test]
async fn gzip_is_not_read_on_for_a_call_that_has_ended() {
    let (room, taken) = room_of(usize::MAX);
    let ended = CancellationToken::new();
    let ending = ended.clone();
    let room = room.with_turns(move || {
        ending.cancel();
        Box::pin(async { Box::new(()) as Box<dyn Send> })
    });
    let reading = Box::pin(read_body(stored(1 << 20).1, Gzip, 2 << 20, room));
    assert!(ended.run_until_cancelled(reading).await.is_none());
    // The room has the other reference.
    while Arc::strong_count(&taken) > 1 {
        tokio::task::yield_now().await;
    }
    assert!((1 << 20..3 << 19).contains(&taken.load(Relaxed)));
}

#[tokio::test]
async fn work_that_nobody_polls_keeps_no_turn() {
    let line = Arc::new(Semaphore::new(0));
    let of_room = Arc::clone(&line);
    let room = Room::default().with_turns(move || {
        let turn = Arc::clone(&of_room).acquire_owned();
        Box::pin(async { Box::new(turn.await) as Box<dyn Send> })
    });
    let turns = room.turns();
    let mut unread = Box::pin(turns.offload(usize::MAX, || Ok(())));
    assert!(futures::poll!(&mut unread).is_pending());
    line.add_permits(1);
    turns.offload(usize::MAX, || Ok(())).await.unwrap();
}

#[test]
fn only_a_client_that_accepts_gzip_gets_it() {
    for (list, expected) in [
        ("gzip", Gzip),
        ("br, GZIP ; q=0.5", Gzip),
        ("gzip;q=0.0", Identity),
        ("br", Identity),
    ] {
        let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, list.parse().unwrap())]);
        assert_eq!(
            Encoding::accepted(&headers, &ACCEPT_ENCODING),
            expected,
            "{list}"
        );
    }
}

#[tokio::test]
async fn only_large_work_leaves_the_thread() {
    let place = || Ok(thread::current().id());
    assert_eq!(
        offload(1 << 10, place).await.unwrap(),
        thread::current().id()
    );
    assert_ne!(
        offload(1 << 16, place).await.unwrap(),
        thread::current().id()
    );
}
