//! The options of every command that joins a consumer group.

use std::time::Duration;

use clap::Args;
use kelda_client::MemberOptions;
use kelda_proto::v1::{GroupTopics, SubscribeHello};

use crate::commands::{group::QueueOptions, options::milliseconds};

#[derive(Debug, Args)]
#[command(next_help_heading = "Consumer group")]
#[group(requires = "group")]
pub(crate) struct Membership {
    /// Also read all topics whose name starts with this
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Option<String>,
    /// If the consumer group has declared another filter than --filter, get the records that match that one instead of failing
    #[arg(long)]
    follow_declared_filter: bool,
    /// Fetch this many records ahead [default: 100ms of work in a queue, up to 256; in mode log 1000 times --concurrency, up to 32000]
    #[arg(long, value_name = "N")]
    prefetch: Option<usize>,
    /// Prefix of this member's id in `kelda group describe`
    #[arg(long, value_name = "NAME", conflicts_with = "instance_id")]
    member_id: Option<String>,
    /// Be a static member with this id, which keeps its partitions across a restart
    #[arg(long, value_name = "ID")]
    instance_id: Option<String>,
    /// How long this member keeps its partitions and leases after it dies [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    session_timeout: Option<i32>,
    /// How long this member may ask for no records while some wait, before it is removed [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    processing_timeout: Option<i32>,
}

impl Membership {
    /// The command adds the name of the consumer group, its mode, the start and the filter.
    pub(crate) fn hello(&self, topic: Option<&str>, queue: &QueueOptions) -> SubscribeHello {
        let topics = GroupTopics {
            names: topic.into_iter().map(str::to_owned).collect(),
            prefix: self.topic_prefix.clone().unwrap_or_default(),
        };
        SubscribeHello {
            topics: (topics != GroupTopics::default()).then_some(topics),
            config: queue.config(),
            follow_declared_filter: self.follow_declared_filter,
            member_id: self.member_id.clone().unwrap_or_default(),
            instance_id: self.instance_id.clone().unwrap_or_default(),
            session_timeout_ms: self.session_timeout.unwrap_or_default(),
            processing_timeout_ms: self.processing_timeout.unwrap_or_default(),
            client_version: concat!("kelda/", env!("CARGO_PKG_VERSION")).to_owned(),
            ..Default::default()
        }
    }

    pub(crate) fn options(&self) -> MemberOptions {
        MemberOptions {
            prefetch_records: self.prefetch,
            ..Default::default()
        }
    }

    pub(crate) fn processing_timeout(&self) -> Option<Duration> {
        let given = self.processing_timeout.filter(|ms| *ms > 0);
        given.map(|ms| Duration::from_millis(ms.unsigned_abs().into()))
    }
}
