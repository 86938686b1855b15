//! Finds the topics of one request. Clients act on an unknown topic, so only a node with the current catalog may report one.

use std::sync::Arc;

use kelda_broker::{Error, Visibility};
use kelda_machine::{catalog::Topic, topic_config::validate_name};
use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use tokio::sync::OnceCell;

use crate::Call;

pub(crate) struct Lookup<'a> {
    call: &'a Call,
    caught_up: OnceCell<Result<(), Error>>,
}

/// These topics of the broker have no records, so Kafka's clients never see them.
pub(crate) fn is_hidden(name: &str) -> bool {
    [GROUPS_TOPIC, CLAIMS_TOPIC, TRANSACTIONS_TOPIC].contains(&name)
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(call: &'a Call) -> Self {
        Self {
            call,
            caught_up: OnceCell::new(),
        }
    }

    /// Gets the current catalog, once for the whole request.
    pub(crate) async fn catch_up(&self) -> Result<(), Error> {
        let admin = self.call.port.broker.topics();
        self.caught_up
            .get_or_init(|| admin.catch_up())
            .await
            .clone()
    }

    /// A topic as this node knows it. It catches up only if that is not an open one, or if the node has just started.
    pub(crate) async fn find(&self, name: &str) -> Result<Arc<Topic>, Error> {
        validate_name(name).map_err(|_| Error::InvalidTopicName { topic: name.into() })?;
        let is_ready = self.call.port.broker.status().is_ready();
        if let Ok(topic) = self.served(name)
            && topic.is_open()
            && is_ready
        {
            return Ok(topic);
        }
        let caught_up = self.catch_up().await;
        self.served(name)
            .map_err(|unknown| caught_up.err().unwrap_or(unknown))
    }

    /// A topic with every acknowledged change, for a change that builds on it. An invalid name is unknown, as in Kafka.
    pub(crate) async fn current(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.catch_up().await?;
        self.served(name)
    }

    fn served(&self, name: &str) -> Result<Arc<Topic>, Error> {
        let visible = Visibility::of(&self.call.authorizer);
        let topic = self.call.port.broker.topics().served(&visible, name);
        topic
            .filter(|_| !is_hidden(name))
            .ok_or_else(|| Error::UnknownTopic {
                topic: name.to_owned(),
                advice: match self.call.port.config.auto_create {
                    true => "check the name, or create it first",
                    false => "create it first, or start the nodes with --kafka-auto-create",
                },
            })
    }
}
