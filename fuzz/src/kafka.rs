//! Kafka's messages and record batches.

use bytes::Bytes;
use kelda_kafka::batch::{self, Batch, BatchWriter, Compression, Header, Producer, Record};
use kelda_kafka::consumer::{Assignment, Subscription, VERSION_MAX};
use kelda_kafka::testing::{Random, Sample};
use kelda_kafka::{
    Api, Error, Frame, Limits, Request, RequestHeader, Response, decode_request, decode_response,
    encode_request, encode_response,
};

use super::edit::Edit;

const LIMITS: Limits = Limits { elements: 500 };
const BATCH_LIMITS: batch::Limits = batch::Limits {
    records: 100,
    bytes: 10_000,
    headers: 8,
};

/// An edit of a request and a response of any API and version. A message that decodes must survive a round trip.
pub fn kafka_messages(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    // The high byte of the position also varies the sample.
    let random = &mut Random(u16::from_be_bytes([input[0], input[1]]).into());
    let api = Api::ALL[kind % Api::ALL.len()];
    let version = api.versions().start() + random.below(api.versions().len()) as i16;
    let header = RequestHeader {
        api,
        version,
        correlation_id: 1,
        client_id: None,
    };
    let edited = |sample: Bytes| Bytes::from(edit.bytes(&sample));

    let sample = body(encode_request(
        &header,
        &Request::sample(api, version, random),
    ));
    if let Ok((mut header, request)) = decode_request(&edited(sample), LIMITS) {
        // Replacing invalid UTF-8 may have made it too long.
        header.client_id = None;
        let again = body(encode_request(&header, &request));
        assert_eq!(decode_request(&again, LIMITS), Ok((header, request)));
    }
    let sample = body(encode_response(
        &header,
        &Response::sample(api, version, random),
    ));
    if let Ok(response) = decode_response(&header, &edited(sample), LIMITS) {
        let again = body(encode_response(&header, &response));
        assert_eq!(decode_response(&header, &again, LIMITS), Ok(response));
    }
    let sample = Subscription::sample(version, random).encode(version as u8);
    if let Ok(read) = Subscription::decode(&edited(sample.expect("it is short")), LIMITS) {
        let again = read.encode(VERSION_MAX).expect("it was decoded");
        assert_eq!(Subscription::decode(&again, LIMITS), Ok(read));
    }
    let sample = Assignment::sample(version, random).encode(version as u8);
    if let Ok(read) = Assignment::decode(&edited(sample.expect("it is short")), LIMITS) {
        let again = read.encode(VERSION_MAX).expect("it was decoded");
        assert_eq!(Assignment::decode(&again, LIMITS), Ok(read));
    }
}

fn body(frame: Result<Frame, Error>) -> Bytes {
    frame.expect("the message is valid").into_bytes().slice(4..)
}

/// An edit of a batch with any codec. It must stay within the limits, and its records must survive a round trip.
pub fn kafka_batch(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    let mut bytes = edit.bytes(&sample_batch(
        Compression::ALL[kind % Compression::ALL.len()],
    ));
    let _ = Batch::read_produced(&bytes);
    batch::reseal(&mut bytes);
    let _ = Batch::read_produced(&bytes);
    let (mut scratch, mut unused) = (Vec::new(), Vec::new());
    let Ok(records) = open(&bytes, &mut scratch) else {
        assert!(scratch.len() <= BATCH_LIMITS.bytes + 1);
        return;
    };
    assert!(records.remaining_bytes() <= BATCH_LIMITS.bytes);
    for (index, record) in records.flatten().enumerate() {
        assert!(index < BATCH_LIMITS.records);
        assert!(record.headers.len() <= BATCH_LIMITS.headers);
        assert_eq!(record.headers.len(), record.headers.clone().count());
        let mut writer = BatchWriter::new(Vec::new(), record.offset, Producer::NONE);
        writer.push(&record).expect("it has the base offset");
        let again = writer.finish(Compression::None);
        let again = open(&again, &mut unused).expect("it is no larger");
        assert_eq!(again.collect::<Vec<_>>(), [Ok(record)]);
    }
}

fn open<'a>(
    mut bytes: &'a [u8],
    scratch: &'a mut Vec<u8>,
) -> Result<batch::Records<'a>, batch::Error> {
    Batch::read(&mut bytes)?.records(BATCH_LIMITS, scratch)
}

fn sample_batch(compression: Compression) -> Vec<u8> {
    let values: [Option<&[u8]>; 3] = [None, Some(b""), Some(b"again and again and again")];
    let mut writer = BatchWriter::new(Vec::new(), 0, Producer::NONE);
    for (offset, value) in (0..).zip(values) {
        let headers = values.into_iter().map(|value| Header { key: "h", value });
        let record = Record {
            offset,
            timestamp: offset << 40,
            key: value,
            value,
            headers,
        };
        writer.push(&record).expect("the offsets rise");
    }
    writer.finish(compression)
}
