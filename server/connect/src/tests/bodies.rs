//! Limits of request bodies.

use std::{thread, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{HeaderMap, header::ACCEPT_ENCODING};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use super::*;
use crate::{
    Encoding::{self, Gzip, Identity},
    encoding::{Wanted, gunzip, gzip},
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
    let whole = gzip(&vec![0; 100_000]).unwrap();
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
    let member = gzip(b"ab").unwrap();
    let read = async |bytes: Vec<u8>| {
        let body = Body::new(Full::new(Bytes::from(bytes)));
        let read = read_body(body, Gzip, 1 << 20, Room::default()).await;
        read.map(|(bytes, _)| bytes)
    };
    assert_eq!(read(member.repeat(1024)).await.unwrap(), b"ab".repeat(1024));
    assert_eq!(status_of(read(member.repeat(1025)).await), 400);
    assert_eq!(status_of(read([&member[..], b"x"].concat()).await), 400);
}

#[test]
fn gzip_is_not_read_on_for_a_call_that_has_ended() {
    let abandoned = CancellationToken::new();
    let compressed = gzip(&Vec::from_iter((0..100_000_u32).flat_map(u32::to_be_bytes))).unwrap();
    let (ending, taken) = (abandoned.clone(), Arc::new(AtomicUsize::new(0)));
    let shown = Arc::clone(&taken);
    let mut room = Room::new(move |bytes| {
        shown.store(bytes, Relaxed);
        ending.cancel();
        Ok(())
    });
    let rest = &compressed[..];
    assert!(gunzip(Wanted { rest, abandoned }, 1 << 20, &mut room).is_err());
    assert!((1..100_000).contains(&taken.load(Relaxed)));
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
