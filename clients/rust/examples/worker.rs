//! A worker for the topic `jobs` on 127.0.0.1:8080, which squares numbers. Start as many as you like; Ctrl-C ends one
//! after its running jobs.

use kelda_client::v1::{GroupMode, GroupTopics, SubscribeHello};
use kelda_client::{Client, Error, Job, MemberOptions, Options, Verdict};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::connect(Options::default()).await?;
    let hello = SubscribeHello {
        group: "squares".to_owned(),
        topics: Some(GroupTopics {
            names: vec!["jobs".to_owned()],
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
    client
        .member(hello, options)
        .on_notice(|notice| eprintln!("{notice}"))
        .run(square, shutdown)
        .await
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
