//! A program of the release c5468ae (0.3). It never changes, and must compile and pass with every later library.
//!
//! It needs the features `tls` and `json`.

mod groups;
mod secure;

use std::time::{SystemTime, UNIX_EPOCH};

use futures::TryStreamExt as _;
use kelda_client::v1::{self, ErrorReason, LogRecord};
use kelda_client::{Backups, Client, Error, Options, ProducerOptions, RecordValue, Schemas};
use kelda_client::{TestBroker, Violation};

/// Types of a field in a descriptor.
const INT64: u8 = 3;
const STRING: u8 = 9;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let topic = &format!("rust-release-{}", now.expect("after 1970").as_millis());
    let servers = vec![std::env::var("KELDA_SERVER").expect("a broker")];
    let client = &Client::connect(Options {
        servers,
        ..Default::default()
    })
    .await?;
    let topic_id = typed(client, topic).await?;
    groups::all(client, topic, topic_id).await?;
    schemas(&client.schemas(), topic).await?;
    restore(client, &client.backups(), topic).await?;
    trim(client, topic, topic_id).await?;
    assert!(
        client
            .cluster()
            .lost_partitions(Default::default())
            .await?
            .is_empty()
    );
    client.topics().delete(topic).await?;
    client.close().await?;
    fixture().await?;
    secure::all().await?;
    println!("the program of c5468ae has passed");
    Ok(())
}

fn reason<T>(result: Result<T, Error>) -> Option<ErrorReason> {
    result.err()?.reason()
}

/// `message Order { TYPE offset = 2; }`, which the messages of [`order`] fit.
fn schema(field_type: u8) -> Option<v1::Schema> {
    let nested = |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
    let field = [
        nested(1, b"offset"),
        vec![0x18, 2, 0x20, 1, 0x28, field_type],
    ]
    .concat();
    let message = [nested(1, b"Order"), nested(2, &field)].concat();
    let file = [
        nested(1, b"order.proto"),
        nested(4, &message),
        nested(12, b"proto3"),
    ]
    .concat();
    Some(v1::Schema {
        descriptor_set: nested(1, &file).into(),
        message_name: "Order".into(),
        ..Default::default()
    })
}

fn order(offset: i64) -> v1::PartitionOffset {
    v1::PartitionOffset {
        offset,
        ..Default::default()
    }
}

async fn read(client: &Client, topic: &str, filter: &str) -> Result<Vec<LogRecord>, Error> {
    let request = v1::ConsumeRequest {
        topic: topic.into(),
        filter: filter.into(),
        ..Default::default()
    };
    client
        .reader(request)
        .await?
        .map_ok(|it| it.record)
        .try_collect()
        .await
}

async fn create(
    client: &Client,
    topic: &str,
    schema: Option<v1::Schema>,
) -> Result<v1::Topic, Error> {
    let request = v1::CreateTopicRequest {
        name: topic.into(),
        partition_count: 1,
        schema,
        ..Default::default()
    };
    client.topics().create(request).await
}

async fn typed(client: &Client, topic: &str) -> Result<u64, Error> {
    let created = create(client, topic, schema(INT64)).await?;
    let options = ProducerOptions {
        linger: ProducerOptions::LINGER_AUTO,
        in_flight: ProducerOptions::IN_FLIGHT_AUTO,
        ..Default::default()
    };
    let producer = client.producer(topic, options).await?;
    assert_eq!(producer.schema_version(), 1);
    let invalid = LogRecord {
        value: Some(vec![0xff].into()),
        ..Default::default()
    };
    let error = producer
        .send(invalid)
        .await?
        .await
        .expect_err("it is no message");
    assert_eq!(error.reason(), Some(ErrorReason::InvalidRecord));
    let Violation {
        field, rule, cause, ..
    } = error.violation().expect("a violation");
    assert!(!cause.is_empty(), "{field} {rule}");
    for offset in [50, 150, 250] {
        producer
            .send(LogRecord::from_protobuf(&order(offset)))
            .await?
            .await?;
    }
    producer.close().await?;
    let records = read(client, topic, "value.offset > 100").await?;
    let orders = records
        .iter()
        .map(RecordValue::protobuf::<v1::PartitionOffset>);
    assert_eq!(
        orders.collect::<Result<Vec<_>, _>>()?,
        [order(150), order(250)]
    );
    let wrong = read(client, topic, "value.missing > 100").await;
    assert_eq!(reason(wrong), Some(ErrorReason::InvalidFilter));
    let mut consumer = client
        .consume(v1::ConsumeRequest {
            topic: topic.into(),
            ..Default::default()
        })
        .await?;
    consumer.next().await?;
    assert_eq!(consumer.schema_version(), 1);
    Ok(created.id)
}

async fn schemas(schemas: &Schemas, topic: &str) -> Result<(), Error> {
    let get = v1::GetSchemaRequest {
        topic: topic.into(),
        with_text: true,
        ..Default::default()
    };
    assert!(schemas.get(get.clone()).await?.text.contains("Order"));
    let values = Vec::from_iter(LogRecord::from_protobuf(&order(7)).value);
    let decode = v1::DecodeValuesRequest {
        topic: topic.into(),
        values,
        ..Default::default()
    };
    let json = v1::decoded_value::Outcome::Json(r#"{"offset":"7"}"#.into());
    assert_eq!(
        schemas.decode_values(decode).await?.values[0].outcome,
        Some(json)
    );
    let mut update = v1::UpdateSchemaRequest {
        topic: topic.into(),
        schema: schema(STRING),
        ..Default::default()
    };
    assert_eq!(
        reason(schemas.update(update.clone()).await),
        Some(ErrorReason::IncompatibleSchema)
    );
    update.replace = true;
    assert!(schemas.update(update).await?.created);
    let list = v1::ListSchemaVersionsRequest {
        topic: topic.into(),
        ..Default::default()
    };
    assert_eq!(schemas.list(list).await?.versions[0].version, 2);
    let delete = v1::DeleteSchemaRequest {
        topic: topic.into(),
        ..Default::default()
    };
    assert!(schemas.delete(delete).await?.deleted);
    assert_eq!(
        reason(schemas.get(get).await),
        Some(ErrorReason::SchemaNotFound)
    );
    Ok(())
}

/// Restores the topic under another name, without its records.
async fn restore(client: &Client, backups: &Backups, topic: &str) -> Result<(), Error> {
    let fetch = v1::FetchRequest {
        topic: topic.into(),
        ..Default::default()
    };
    assert_eq!(backups.fetch(fetch).await?.end_offset, 4);
    let page = backups.export_group(&format!("{topic}-log")).await?.pop();
    let (name, restore_id) = (format!("{topic}-copy"), 7);
    let source = Some(client.topics().get(topic).await?);
    let begin = v1::BeginRestoreRequest {
        name: name.clone(),
        source,
        restore_id,
        ..Default::default()
    };
    let topic_id = backups.begin_restore(begin).await?.id;
    let records = v1::RestoreRecordsRequest {
        topic: name.clone(),
        topic_id,
        log_start_offset: 4,
        no_records: true,
        ..Default::default()
    };
    assert_eq!(backups.restore_records(&records).await?, 4);
    let import = v1::ImportGroupRequest {
        page,
        restore_id,
        renamed_from: topic.into(),
        renamed_to: name.clone(),
        ..Default::default()
    };
    // A copy beside the original leaves the consumer group alone.
    assert_eq!(backups.import_group(import).await?.partition_count, 0);
    let finish = v1::FinishRestoreRequest {
        topic: name.clone(),
        topic_id,
        end_offsets: vec![4],
        ..Default::default()
    };
    backups.finish_restore(finish).await?;
    assert!(
        backups
            .release_topic(v1::ReleaseTopicRequest {
                topic: name.clone(),
                ..Default::default()
            })
            .await?
    );
    client.topics().delete(&name).await
}

async fn trim(client: &Client, topic: &str, topic_id: u64) -> Result<(), Error> {
    let records = Some(v1::partition_trim::Records::BeforeOffset(2));
    let request = v1::DeleteRecordsRequest {
        topic: topic.into(),
        topic_id: Some(topic_id),
        partitions: vec![v1::PartitionTrim {
            records,
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(
        client.topics().delete_records_with(request).await?[0].log_start_offset,
        2
    );
    let position = Some(v1::StartPosition::earliest());
    let request = v1::ListOffsetsRequest {
        topic: topic.into(),
        position,
        ..Default::default()
    };
    assert_eq!(
        client.topics().list_offsets_with(request).await?.offsets[0].offset,
        2
    );
    Ok(())
}

async fn fixture() -> Result<(), Error> {
    let named = TestBroker::start_binary(secure::binary()).expect("it starts");
    assert!(named.address().contains(':'));
    let broker = TestBroker::start().expect("it starts");
    let client = &Client::connect(broker.options()).await?;
    create(client, "values", None).await?;
    let producer = client
        .producer("values", ProducerOptions::default())
        .await?;
    producer.send(LogRecord::from_text("text")).await?.await?;
    producer.send(LogRecord::from_json(&[7, 8])?).await?.await?;
    let records = read(client, "values", "").await?;
    assert_eq!(
        (records[0].text()?, records[1].json::<Vec<u8>>()?),
        ("text", vec![7, 8])
    );
    client.close().await
}
