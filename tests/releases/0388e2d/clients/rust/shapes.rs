//! Builds and matches the public types with all their fields and variants.

use std::time::Duration;

use kelda_client::v1::{Acks, Compression, ErrorReason};
use kelda_client::{
    Client, Code, ConsumedRecord, Error, Event, Identity, Notice, Options, PartitionPosition,
};
use kelda_client::{ProducerOptions, Retry, Tls, Token, Verdict};
use kelda_proto::{batch, errors::Meaning, limits, partitioner};

use crate::{KEY, MINUTE, PARTITION, record};

pub fn options(server: String) -> Options {
    Options {
        servers: vec![server],
        spread: true,
        tls: None,
        token: Some(Token::Text("secret".into())),
        connect_timeout: MINUTE,
        request_timeout: MINUTE,
        keepalive_timeout: MINUTE,
        call_timeout: MINUTE,
        channels: 1,
        retry: Retry {
            attempts: 100,
            backoff: Duration::from_millis(10),
            backoff_max: Duration::from_secs(1),
        },
    }
}

pub fn producer_options(compression: Compression) -> ProducerOptions {
    ProducerOptions {
        partition: None,
        acks: Acks::Quorum,
        compression,
        batch_bytes: 4096,
        batch_records: 100,
        linger: Duration::ZERO,
        in_flight: 2,
        buffer_bytes: Some(1 << 20),
        ack_timeout: MINUTE,
        session: None,
        delivery_timeout: MINUTE,
        topic_id: None,
    }
}

pub fn offsets(event: Event) -> Vec<u64> {
    match event {
        Event::Records {
            partition: _,
            records,
            next_offset: _,
            end_offset: _,
        } => records
            .into_iter()
            .map(|ConsumedRecord { offset, record: _ }| offset)
            .collect(),
        Event::Gap {
            partition,
            from_offset,
            to_offset,
        } => panic!("a gap in {partition}: {from_offset}..{to_offset}"),
        Event::Heartbeat { positions }
        | Event::PartitionsAdded { positions }
        | Event::End { positions } => {
            for PartitionPosition {
                partition,
                next_offset,
                end_offset,
                end_age: _,
            } in positions
            {
                assert!(partition == PARTITION && next_offset <= end_offset);
            }
            Vec::new()
        }
    }
}

pub fn is_first_join(notice: Notice) -> bool {
    match notice {
        Notice::Joined { member_id, resumed } => !member_id.is_empty() && !resumed,
        Notice::Refused(_) | Notice::SessionLost | Notice::Gap(_) => panic!("{notice}"),
        Notice::Disconnected(_) | Notice::Throttled(_) => false,
        _ => false,
    }
}

/// The topic of a broker's error, or the kind of another.
pub fn describe(error: &Error) -> &str {
    match error {
        Error::Rpc {
            code: _,
            reason: _,
            reason_name: _,
            message: _,
            metadata,
            retry_after: _,
        } => &metadata["topic"],
        Error::Connect {
            servers: _,
            detail: _,
        }
        | Error::Disconnected { detail: _ } => "connection",
        Error::Timeout { after: _ } | Error::GaveUp { after: _, cause: _ } => "time",
        Error::Address {
            server: _,
            detail: _,
        } => "address",
        Error::Credentials { detail: _ } | Error::TokenRenewed => "credentials",
        Error::Position
        | Error::Batch(_)
        | Error::Record { advice: _ }
        | Error::Protocol { detail: _ } => "data",
        Error::UnknownPartition {
            partition: _,
            partition_count: _,
        } => "partition",
        Error::Unprocessed {
            topic: _,
            partition: _,
            offset: _,
            detail: _,
        } => "handler",
        Error::Abandoned { cause: _ } | Error::Closed => "end",
        _ => "other",
    }
}

pub async fn without_a_broker(options: &Options) -> Result<(), Error> {
    let identity = Identity {
        certificate_file: "missing".into(),
        key_file: "missing".into(),
    };
    let tls = Tls {
        ca_file: Some("missing".into()),
        identity: Some(identity),
        server_name: None,
    };
    let token = match options.token.clone().expect("it has one") {
        Token::Text(_) | Token::File(_) => Token::File("missing".into()),
    };
    let refused = Client::try_connect(Options {
        tls: Some(tls),
        token: Some(token),
        ..options.clone()
    })
    .await;
    assert_eq!(refused.err().as_ref().map(describe), Some("credentials"));
    match Verdict::nack("why") {
        Verdict::Nack { detail, delay } => assert_eq!((detail.as_str(), delay), ("why", None)),
        Verdict::Ack | Verdict::Reject { detail: _ } | Verdict::Stop => panic!("it is no nack"),
    }

    assert_eq!(partitioner::partition_for_key(KEY.as_bytes(), 3), PARTITION);
    let packed = batch::pack(&[record(0)], Compression::Zstd)?;
    assert_eq!(
        batch::check(&packed, &batch::Rules::default())?.record_count,
        1
    );
    assert_eq!(batch::crc32c(&packed.records), packed.crc32c);
    assert_eq!(
        batch::unpack(&packed, limits::DECOMPRESSED_BYTES_MAX)?,
        [record(0)]
    );
    let Meaning {
        code,
        retryable,
        advice: _,
        metadata: _,
    } = ErrorReason::NotReady.meaning();
    assert_eq!((code, retryable), (Code::Unavailable, true));
    assert_eq!(
        ErrorReason::of_name(ErrorReason::NotReady.name()),
        Some(ErrorReason::NotReady)
    );
    Ok(())
}
