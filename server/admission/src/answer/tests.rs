//! Room for answers, and when they end.

use std::convert::Infallible;

use futures::{FutureExt as _, StreamExt as _, stream};
use http::HeaderMap;
use http_body_util::{BodyExt as _, StreamBody};
use tower::{ServiceExt as _, service_fn};

use super::*;

const KIB: usize = 1 << 10;

/// A service that answers with a message of so many bytes, and an end.
async fn answered(
    layer: &AnswerLayer,
    bytes: usize,
) -> AnswerBody<impl Body<Data = Bytes, Error = Infallible> + Unpin> {
    let service = service_fn(move |request: Request<()>| async move {
        let answer: &Arc<Answer> = request.extensions().get().unwrap();
        answer.hold(bytes).await;
        let frames = [
            Frame::data(Bytes::from(vec![0; bytes])),
            Frame::trailers(HeaderMap::new()),
        ];
        let frames = stream::iter(frames.map(Ok::<_, Infallible>));
        Ok::<_, Infallible>(Response::new(StreamBody::new(frames.boxed())))
    });
    let response = layer.layer(service).oneshot(Request::new(())).await;
    response.unwrap().into_body()
}

async fn next<B: Body<Data = Bytes, Error = Infallible> + Unpin>(body: &mut B) -> Frame<Bytes> {
    body.frame().await.unwrap().unwrap()
}

#[tokio::test]
async fn room_comes_back_once_all_pieces_are_sent_and_the_end_waits_for_that() {
    let layer = AnswerLayer::new(Metrics::new("1"), 2 << 20);
    let mut body = answered(&layer, 600 * KIB).await;
    assert_eq!(layer.pool.taken(), 600 * KIB);
    let mut pieces = Vec::new();
    for _ in 0..3 {
        let (piece, unread) = is_unread(|| body.frame().now_or_never());
        let piece = piece.unwrap().unwrap().unwrap().into_data().unwrap();
        assert!(piece.len() <= PIECE_BYTES_MAX);
        assert_eq!(unread, Some(true));
        pieces.push(piece);
    }
    let mut end_is_there = || is_unread(|| body.frame().now_or_never().is_some());
    assert_eq!(end_is_there(), (false, Some(true)), "they are not taken");
    assert_eq!(end_is_there(), (false, None), "that is no news");
    pieces.remove(0);
    assert_eq!(layer.pool.taken(), 600 * KIB, "they are of one buffer");
    let (end, ()) = tokio::join!(next(&mut body), async { drop(pieces) });
    assert!(end.is_trailers());
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn pieces_are_small_while_the_link_is_slow() {
    let layer = AnswerLayer::new(Metrics::new("1"), 2 << 20);
    let mut body = answered(&layer, 600 * KIB).await;
    body.answer.as_ref().unwrap().link().note_download();
    for expected in [SLOW_PIECE_BYTES_MAX, PIECE_BYTES_MAX] {
        assert_eq!(next(&mut body).await.into_data().unwrap().len(), expected);
        tokio::time::advance(SLOW_FOR).await;
    }
}

/// Sends a hundred times 50 KiB that are kept together, as messages of `bytes` each.
async fn assert_long_stream_takes_little(bytes: usize) {
    let layer = AnswerLayer::new(Metrics::new("1"), 1 << 20);
    let service = service_fn(|request: Request<()>| async move {
        let answer: Arc<Answer> = request.extensions().get().cloned().unwrap();
        let frames = stream::unfold(0, move |sent| {
            let answer = Arc::clone(&answer);
            async move {
                if sent % (50 * KIB) == 0 {
                    let room = answer.reserve(100 * KIB).await;
                    assert!(answer.keep(&room, 50 * KIB));
                }
                let frame = Frame::data(Bytes::from(vec![0; bytes]));
                Some((Ok::<_, Infallible>(frame), sent + bytes))
            }
        });
        Ok::<_, Infallible>(Response::new(StreamBody::new(frames.boxed())))
    });
    let response = layer.layer(service).oneshot(Request::new(())).await;
    let mut body = response.unwrap().into_body();
    for _ in 0..100 * (50 * KIB / bytes) {
        assert!(next(&mut body).await.is_data());
        assert!(layer.pool.taken() <= 100 * KIB, "{}", layer.pool.taken());
    }
}

#[tokio::test]
async fn a_long_stream_takes_no_more_room_than_is_under_way() {
    for bytes in [50 * KIB, KIB] {
        assert_long_stream_takes_little(bytes).await;
    }
}

#[tokio::test]
async fn a_message_that_took_more_room_to_make_keeps_what_it_has_to_send() {
    let layer = AnswerLayer::new(Metrics::new("1"), 1 << 20);
    let service = service_fn(|request: Request<()>| async move {
        let answer: &Arc<Answer> = request.extensions().get().unwrap();
        answer.hold(500 * KIB).await;
        answer.shrink_to(50 * KIB);
        let message = http_body_util::Full::new(Bytes::from(vec![0; 50 * KIB]));
        Ok::<_, Infallible>(Response::new(message))
    });
    let response = layer.layer(service).oneshot(Request::new(())).await;
    assert_eq!(layer.pool.taken(), 50 * KIB);
    let piece = next(&mut response.unwrap().into_body()).await;
    assert_eq!(layer.pool.taken(), 50 * KIB);
    drop(piece);
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test]
async fn a_page_ends_when_it_is_taken() {
    let layer = AnswerLayer::new(Metrics::new("1"), 1 << 20);
    let page = service_fn(|_: Request<()>| async {
        let page = http_body_util::Full::new(Bytes::from(vec![0; 10 * KIB]));
        Ok::<_, Infallible>(Response::new(page))
    });
    let response = layer.layer(page).oneshot(Request::new(())).await;
    let mut body = response.unwrap().into_body();
    let piece = next(&mut body).await;
    assert!(!body.is_end_stream(), "HTTP/2 would hold it for ever");
    assert!(body.frame().now_or_never().is_none());
    drop(piece);
    assert!(body.frame().await.is_none());
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_answer_waits_for_room_and_one_that_is_given_up_leaves_none_taken() {
    let layer = AnswerLayer::new(Metrics::new("1"), 100 * KIB);
    let first = answered(&layer, 70 * KIB).await;
    assert!(answered(&layer, 40 * KIB).now_or_never().is_none());
    assert_eq!(layer.pool.taken(), 70 * KIB);
    let mut small = answered(&layer, FREE_BYTES).await;
    assert!(next(&mut small).await.is_data());
    assert!(next(&mut small).await.is_trailers(), "it waits for nothing");
    let (second, ()) = tokio::join!(answered(&layer, 40 * KIB), async { drop(first) });
    assert_eq!(layer.pool.taken(), 40 * KIB);
    let (page, waited) = (layer.metrics.render(), LOOK_AGAIN.as_secs_f64());
    for (name, value) in [("used_bytes", 40_960.0), ("wait_seconds_total", waited)] {
        let line = format!("kelda_budget_{name}{{budget=\"answer\"}} {value}\n");
        assert!(page.contains(&line), "{line} is not in {page}");
    }
    drop(second);
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test]
async fn a_body_that_has_nothing_to_say_is_not_unread() {
    let layer = AnswerLayer::new(Metrics::new("1"), 1);
    let service = service_fn(|_: Request<()>| async {
        let frames = stream::pending::<Result<Frame<Bytes>, Infallible>>();
        Ok::<_, Infallible>(Response::new(StreamBody::new(frames)))
    });
    let response = layer
        .layer(service)
        .oneshot(Request::new(()))
        .await
        .unwrap();
    let mut body = response.into_body();
    let (frame, unread) = is_unread(|| body.frame().now_or_never().is_some());
    assert_eq!((frame, unread), (false, Some(false)));
}

#[test]
fn a_translation_counts_even_if_it_does_not_fit() {
    let layer = AnswerLayer::new(Metrics::new("1"), 100 * KIB);
    let room = layer
        .of_translations()
        .answer(Arc::default())
        .room_of(150 * KIB);
    assert_eq!(layer.pool.taken(), 150 * KIB);
    assert!(layer.pool.take(&Arc::default(), 1).is_err());
    drop(room);
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test]
async fn a_message_of_several_buffers_has_one_room_and_is_whole_before_the_end() {
    let layer = AnswerLayer::new(Metrics::new("1"), 2 << 20);
    let lengths = [10, 100 * KIB, 20, 200 * KIB];
    let bytes = lengths.iter().sum();
    let service = service_fn(|request: Request<()>| async move {
        let answer: &Arc<Answer> = request.extensions().get().unwrap();
        answer.hold(bytes).await;
        let first = answer.chain(lengths.map(|it| vec![0; it].into()).into());
        let frames = [Frame::data(first), Frame::trailers(HeaderMap::new())];
        let frames = stream::iter(frames.map(Ok::<_, Infallible>));
        Ok::<_, Infallible>(Response::new(StreamBody::new(frames)))
    });
    let response = layer.layer(service).oneshot(Request::new(())).await;
    let mut body = response.unwrap().into_body();
    for length in lengths {
        let piece = next(&mut body).await.into_data().unwrap();
        assert_eq!((piece.len(), layer.pool.taken()), (length, bytes));
        assert_eq!(body.size_hint().lower() == 0, length == lengths[3]);
    }
    assert!(next(&mut body).await.is_trailers());
    assert_eq!(layer.pool.taken(), 0);
}

#[tokio::test]
async fn a_handler_sees_the_progress_of_its_translation() {
    let layer = AnswerLayer::new(Metrics::new("1"), 2 << 20);
    let mut translation = answered(&layer, 100 * KIB).await;
    let mut request = Request::new(());
    let outer = translation.answer.clone().unwrap();
    request.extensions_mut().insert(outer);
    let handler = service_fn(async |_| Ok::<_, Infallible>(Response::new(())));
    let response = layer.layer(handler).oneshot(request).await.unwrap();
    let answer = response.into_body().answer.unwrap();
    let piece = next(&mut translation).await;
    assert_eq!((answer.is_sending(), answer.pieces_sent()), (true, 0));
    drop(piece);
    assert_eq!((answer.is_sending(), answer.pieces_sent()), (false, 1));
}
