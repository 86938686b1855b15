//! A worker that squares the numbers in a topic: its argument, otherwise `jobs`. It uses the broker at KELDA_SERVER,
//! otherwise 127.0.0.1:8080. Start as many as you like; Ctrl-C ends one after its running jobs.

use kelda_client::v1::{GroupMode, GroupTopics, SubscribeHello};
use kelda_client::{Client, Error, Job, MemberOptions, Options, Verdict};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let topic = std::env::args().nth(1).unwrap_or("jobs".to_owned());
    let server = std::env::var("KELDA_SERVER").unwrap_or("127.0.0.1:8080".to_owned());
    let options = Options {
        servers: vec![server],
        ..Default::default()
    };
    let client = Client::connect(options).await?;
    let hello = SubscribeHello {
        group: "squares".to_owned(),
        topics: Some(GroupTopics {
            names: vec![topic],
            ..Default::default()
        }),
        mode: GroupMode::Queue.into(),
        ..Default::default()
    };
    let options = MemberOptions {
        concurrency: 8,
        ..Default::default()
    };
    let shutdown = async {
        let _ = tokio::signal::ctrl_c().await;
    };
    client.member(hello, options).run(square, shutdown).await
}

async fn square(job: Job) -> Verdict {
    for delivered in job.records {
        let value = delivered.record.value.unwrap_or_default();
        match String::from_utf8_lossy(&value).parse::<f64>() {
            Ok(number) => println!("{}", number * number),
            // Another attempt would fail, too. For a failure that may pass, return `Verdict::nack`.
            Err(error) => {
                return Verdict::Reject {
                    detail: error.to_string(),
                };
            }
        }
    }
    Verdict::Ack
}
