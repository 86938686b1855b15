use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::{FutureExt as _, StreamExt as _};
use http_body::Body as _;
use kelda_proto::limits::REQUEST_BYTES_MAX;
use proptest::{collection::vec, prelude::*};

use super::*;

const UNCHANGED: &str = "TopicService/DeleteTopic";

fn cut(bytes: &[u8], size: usize) -> Body {
    let frames = bytes.chunks(size).map(Bytes::copy_from_slice);
    body(frames.map(Frame::data).collect())
}

#[test]
fn messages_arrive_whole_however_they_are_cut() {
    let sent: [&[u8]; 4] = [b"\x0a\x02ab", b"", b"\x0a\x01c", b""];
    let bytes = sent.map(framed).concat();
    for size in 1..=bytes.len() {
        let call = call(UNCHANGED);
        assert_eq!(read(call.requests(cut(&bytes, size))).unwrap(), sent);
        assert_eq!(read(call.responses(cut(&bytes, size))).unwrap(), sent);
    }
}

#[test]
fn a_message_that_is_compressed_or_too_large_is_not_collected() {
    let too_large = u32::try_from(REQUEST_BYTES_MAX + 1).unwrap().to_be_bytes();
    for prefix in [vec![1, 0, 0, 0, 9], [&[0][..], &too_large].concat()] {
        let first = Frame::data(Bytes::from([&prefix[..], b"more"].concat()));
        let endless = stream::iter([Ok::<_, Status>(first)]).chain(stream::pending());
        let requests = call(UNCHANGED).requests(Body::new(StreamBody::new(endless)));
        let passed = requests.collect().now_or_never().unwrap().unwrap();
        assert_eq!(passed.to_bytes(), prefix);
    }
}

#[test]
fn a_message_of_the_largest_size_passes_and_a_response_may_be_larger() {
    let call = call(UNCHANGED);
    let passed = read(call.requests(messages(&[vec![0; REQUEST_BYTES_MAX]])));
    assert_eq!(passed.unwrap()[0].len(), REQUEST_BYTES_MAX);
    let passed = read(call.responses(messages(&[vec![0; REQUEST_BYTES_MAX + 1]])));
    assert_eq!(passed.unwrap()[0].len(), REQUEST_BYTES_MAX + 1);
}

#[test]
fn a_request_that_is_cut_off_reaches_the_service_as_that() {
    let begun = &framed(b"\x0a\x02ab")[..7];
    let passed = block_on(call(UNCHANGED).requests(cut(begun, 2)).collect());
    assert_eq!(passed.unwrap().to_bytes(), begun);
}

#[test]
fn nothing_is_read_ahead() {
    static READ: AtomicUsize = AtomicUsize::new(0);
    let endless = stream::repeat_with(|| {
        READ.fetch_add(1, Relaxed);
        Ok::<_, Status>(Frame::data(Bytes::from(framed(b""))))
    });
    let mut responses = call(UNCHANGED).responses(Body::new(StreamBody::new(endless)));
    for taken in 0..3 {
        assert_eq!(READ.load(Relaxed), taken);
        block_on(responses.frame()).unwrap().unwrap();
    }
}

/// Otherwise an error without a message would not end its stream with the headers.
#[test]
fn an_empty_body_stays_empty() {
    assert!(call(UNCHANGED).responses(Body::empty()).is_end_stream());
}

proptest! {
    #[test]
    fn no_request_panics_or_grows_without_bound(
        message in vec(prop_oneof![0..40_u8, any::<u8>()], 0..60),
    ) {
        for method in paths(DESCRIPTORS) {
            let sent = messages(std::slice::from_ref(&message));
            for translated in read(call(&method).requests(sent)).unwrap_or_default() {
                prop_assert!(translated.len() <= 3 * message.len() + 16, "{method}");
            }
        }
        let _ = crate::old_form::produce(&message);
        let _ = crate::old_form::produce_stream(&message);
        let _ = crate::old_form::fetch(&message);
    }
}
