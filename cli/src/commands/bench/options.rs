//! Options that all measurements have, and the topic they need.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::CreateTopicRequest;
use tonic::Code;

use crate::{client::refused, failure::Failure};

/// The topic to measure with.
#[derive(Clone, Debug, Args)]
pub(super) struct TopicOptions {
    /// Topic to use
    #[arg(long)]
    pub(super) topic: String,
    /// Create the topic if it does not exist
    #[arg(long)]
    create: bool,
    /// Number of partitions for --create
    #[arg(long, value_name = "N", default_value_t = 1, requires = "create", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
}

impl TopicOptions {
    /// Creates the topic if that was asked for.
    pub(super) async fn prepare(&self, client: &Client) -> Result<(), Failure> {
        // A topic that exists takes no grant to create it.
        if !self.create || client.topics().get(&self.topic).await.is_ok() {
            return Ok(());
        }
        let request = CreateTopicRequest {
            name: self.topic.clone(),
            partition_count: self.partitions,
            ..Default::default()
        };
        match client.topic_service().create_topic(request).await {
            Err(status) if status.code() != Code::AlreadyExists => Err(refused(status)),
            _ => Ok(()),
        }
    }
}
