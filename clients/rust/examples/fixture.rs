//! The body of a test with a broker of its own: the binary at TEST_KELDA_BINARY, otherwise `kelda` from the PATH.

use futures::TryStreamExt as _;
use kelda_client::v1::{ConsumeRequest, CreateTopicRequest, LogRecord};
use kelda_client::{Client, ProducerOptions, RecordValue as _, TestBroker};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let broker = TestBroker::start()?;
    let client = Client::connect(broker.options()).await?;
    let create = CreateTopicRequest {
        name: "greetings".into(),
        ..Default::default()
    };
    let topic = client.topics().create(create).await?.name;

    let producer = client.producer(&topic, ProducerOptions::default()).await?;
    producer.send(LogRecord::from_text("hello")).await?.await?;

    let request = ConsumeRequest {
        topic,
        ..Default::default()
    };
    let read = client.reader(request).await?.try_next().await?;
    assert_eq!(read.ok_or("no record")?.record.text()?, "hello");
    client.close().await?;
    println!("passed at {}", broker.address());
    Ok(())
}
