//! Ten common tasks, against the broker at KELDA_SERVER. A tool copies the regions into the page that shows them in all
//! languages.

use std::time::Duration;

use futures::TryStreamExt as _;
use kelda_client::v1::{
    Compression, ConsumeRequest, CreateTopicRequest, ErrorReason, GroupMode, GroupTopics,
    LogRecord, SubscribeHello,
};
use kelda_client::{
    Client, Code, Error, Job, MemberOptions, Options, Position, ProducerOptions, Tls, Token,
    Verdict,
};

const TOPIC: &str = "rust-tasks";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = connect().await?;
    clear(&client).await?;
    create_topic(&client).await?;
    produce(&client).await?;
    let saved = read(&client).await?;
    produce_many(&client).await?;
    resume(&client, &saved).await?;
    log_member(&client).await?;
    queue_worker(&client).await?;
    errors(&client).await?;
    if let Ok(server) = std::env::var("KELDA_TLS_SERVER") {
        tls_and_token(server).await?;
    }
    Ok(())
}

/// Deletes the topic and the consumer groups of an earlier run.
async fn clear(client: &Client) -> Result<(), Error> {
    let deleted = [
        client.groups().delete("rust-audit").await,
        client.groups().delete("rust-billing").await,
        client.topics().delete(TOPIC).await,
    ];
    let mut errors = deleted.into_iter().filter_map(Result::err);
    errors
        .find(|it| it.code() != Code::NotFound)
        .map_or(Ok(()), Err)
}

async fn connect() -> Result<Client, Error> {
    // task: connect
    let servers = std::env::var("KELDA_SERVER").unwrap_or("127.0.0.1:8080".into());
    let options = Options {
        servers: servers.split(',').map(String::from).collect(),
        ..Default::default()
    };
    let client = Client::connect(options).await?;
    // end task
    Ok(client)
}

async fn create_topic(client: &Client) -> Result<(), Error> {
    // task: create-topic
    let request = CreateTopicRequest {
        name: TOPIC.into(),
        partition_count: 3,
        ..Default::default()
    };
    client.topics().create(request).await?;
    // end task
    Ok(())
}

async fn produce(client: &Client) -> Result<(), Error> {
    // task: produce
    let producer = client.producer(TOPIC, ProducerOptions::default()).await?;
    let record = LogRecord {
        key: Some("alice".into()),
        value: Some("not a number".into()),
        ..Default::default()
    };
    let written = producer.send(record).await?.await?;
    println!(
        "partition {}, offset {:?}",
        written.partition, written.offset
    );
    producer.close().await?;
    // end task
    Ok(())
}

async fn produce_many(client: &Client) -> Result<(), Error> {
    // task: produce-many
    let options = ProducerOptions {
        compression: Compression::Zstd,
        ..Default::default()
    };
    let producer = client.producer(TOPIC, options).await?;
    for number in 0..100 {
        let record = LogRecord {
            value: Some(number.to_string().into()),
            ..Default::default()
        };
        producer.post(&record).await?;
    }
    producer.flush().await?;
    producer.close_within(Duration::from_secs(10)).await?;
    // end task
    Ok(())
}

async fn read(client: &Client) -> Result<String, Error> {
    // task: read
    let request = ConsumeRequest {
        topic: TOPIC.into(),
        ..Default::default()
    };
    let mut reader = client.reader(request).await?;
    while let Some(read) = reader.try_next().await? {
        println!(
            "{}/{}: {:?}",
            read.partition, read.offset, read.record.value
        );
    }
    let saved = reader.position().to_string();
    // end task
    Ok(saved)
}

async fn resume(client: &Client, saved: &str) -> Result<(), Error> {
    // task: resume
    let request = ConsumeRequest {
        follow: true,
        ..saved.parse::<Position>()?.request(TOPIC)
    };
    let mut reader = client.reader(request).await?;
    if let Some(read) = reader.try_next().await? {
        println!(
            "resumed with {:?}, now at {}",
            read.record.value,
            reader.position()
        );
    }
    // end task
    Ok(())
}

async fn log_member(client: &Client) -> Result<(), Error> {
    // A service would wait for a signal.
    let (records_max, shutdown) = (Some(101), std::future::pending());
    // task: log-member
    let hello = SubscribeHello {
        group: "rust-audit".into(),
        topics: Some(GroupTopics {
            names: vec![TOPIC.into()],
            ..Default::default()
        }),
        mode: GroupMode::Log.into(),
        ..Default::default()
    };
    let options = MemberOptions {
        records_max,
        ..Default::default()
    };
    let audit = async |job: Job| {
        println!("audited {}/{}", job.partition, job.records[0].offset);
        Verdict::Ack
    };
    client.member(hello, options).run(audit, shutdown).await?;
    // end task
    Ok(())
}

async fn queue_worker(client: &Client) -> Result<(), Error> {
    let (records_max, shutdown) = (Some(101), std::future::pending());
    // task: queue-worker
    let hello = SubscribeHello {
        group: "rust-billing".into(),
        topics: Some(GroupTopics {
            names: vec![TOPIC.into()],
            ..Default::default()
        }),
        mode: GroupMode::Queue.into(),
        ..Default::default()
    };
    let options = MemberOptions {
        concurrency: 8,
        records_max,
        ..Default::default()
    };
    let bill = async |job: Job| {
        let value = job.records[0].record.value.clone().unwrap_or_default();
        match String::from_utf8_lossy(&value).parse::<u32>() {
            Ok(_) => Verdict::Ack,
            // A dead letter at once. `Verdict::nack` asks for another attempt.
            Err(error) => Verdict::Reject {
                detail: error.to_string(),
            },
        }
    };
    client.member(hello, options).run(bill, shutdown).await?;
    // end task
    Ok(())
}

async fn errors(client: &Client) -> Result<(), Error> {
    // task: errors
    match client.topics().get("rust-missing").await {
        Ok(topic) => println!("{} partitions", topic.partition_count),
        Err(error) if error.reason() == Some(ErrorReason::UnknownTopic) => {
            println!("no such topic");
        }
        Err(error) if error.retryable() => println!("try again later: {error}"),
        Err(error) => return Err(error),
    }
    // end task
    Ok(())
}

async fn tls_and_token(server: String) -> Result<Client, Error> {
    // task: tls-and-token
    // Needs the feature `tls`.
    let options = Options {
        servers: vec![server],
        tls: Some(Tls {
            ca_file: Some("ca.crt".into()),
            ..Default::default()
        }),
        token: Some(Token::File("token".into())),
        ..Default::default()
    };
    let client = Client::connect(options).await?;
    // end task
    Ok(client)
}
