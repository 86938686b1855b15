//! Kelda's side of `tests/outside/oracles/kafka`.
//!
//! Each line of input has a command, numbers, and bytes in hex. The response has the bytes encoded anew, in another
//! version or with another codec, and then the `Debug` text of the decoded value.

use std::error::Error;
use std::io;

use bytes::Bytes;
use kelda_kafka::batch::{self, Batch, BatchWriter, Compression};
use kelda_kafka::consumer::{Assignment, Subscription};
use kelda_kafka::{
    Api, ErrorCode, Limits, RequestHeader, decode_request, decode_response, encode_request,
    encode_response,
};

type Outcome = Result<(Bytes, String), Box<dyn Error>>;

fn main() -> io::Result<()> {
    for line in io::stdin().lines() {
        match respond(&line?) {
            Ok((bytes, text)) => println!("{bytes:x} {text}"),
            Err(error) => println!("refused {error}"),
        }
    }
    Ok(())
}

fn respond(line: &str) -> Outcome {
    let words: Vec<&str> = line.split(' ').collect();
    let [command, numbers @ .., hex] = &words[..] else {
        return Err("too few words".into());
    };
    let numbers: Result<Vec<i16>, _> = numbers.iter().map(|word| word.parse()).collect();
    let bytes = (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16))
        .collect::<Result<Bytes, _>>()?;
    let limits = Limits::default();
    Ok(match (*command, &numbers?[..]) {
        ("apis", []) => {
            let rows = Api::ALL
                .iter()
                .map(|api| format!("{api} {} {:?}", api.key(), api.versions()));
            (bytes, rows.collect::<Vec<_>>().join(","))
        }
        ("code", &[code]) => (bytes, ErrorCode(code).to_string()),
        ("request", &[to]) => {
            let (mut header, body) = decode_request(&bytes, limits)?;
            header.version = to;
            (
                encode_request(&header, &body)?.into_bytes(),
                format!("{body:?}"),
            )
        }
        ("response", &[key, version, to]) => {
            let api = Api::from_key(key).ok_or("unknown API")?;
            let mut header = RequestHeader {
                api,
                version,
                correlation_id: 7,
                client_id: None,
            };
            let body = decode_response(&header, &bytes, limits)?;
            header.version = to;
            (
                encode_response(&header, &body)?.into_bytes(),
                format!("{body:?}"),
            )
        }
        ("subscription", &[to]) => {
            let body = Subscription::decode(&bytes, limits)?;
            (body.encode(to as u8)?, format!("{body:?}"))
        }
        ("assignment", &[to]) => {
            let body = Assignment::decode(&bytes, limits)?;
            (body.encode(to as u8)?, format!("{body:?}"))
        }
        ("batch", &[codec]) => rewrite_batch(&bytes, Compression::ALL[codec as usize])?,
        _ => return Err("unknown command".into()),
    })
}

fn rewrite_batch(mut bytes: &[u8], compression: Compression) -> Outcome {
    let limits = batch::Limits {
        records: 1000,
        bytes: 16 << 20,
        headers: 64,
    };
    let batch = Batch::read(&mut bytes)?;
    let header = batch.header;
    let mut text = format!(
        "{} {} {} {:?}",
        header.partition_leader_epoch, header.is_transactional, header.is_control, header.producer
    );
    let mut writer = BatchWriter::new(Vec::new(), header.base_offset, header.producer);
    for record in batch.records(limits, &mut Vec::new())? {
        let record = record?;
        let [key, value] = [record.key, record.value].map(|it| it.map_or(-1, |it| it.len() as i64));
        text += &format!(", {} {} {key} {value}", record.offset, record.timestamp);
        writer.push(&record)?;
    }
    writer.extend_to(header.next_offset() - 1)?;
    Ok((writer.finish(compression).into(), text))
}
