//! The terms of a produce stream: at its start, and when its topic changes.

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use kelda_proto::{
    limits::{SESSION_RECENT_MAX, STREAM_WINDOW},
    v1,
};

use super::{Producer, check};
use crate::{
    Error, OpenStream, Proof, StreamTerms,
    contract::{count, node_limits},
    directory::TopicHandle,
    may,
};

impl Producer {
    /// What a produce stream may do, and, if that is asked, what its session has done.
    pub async fn open_stream(
        &self,
        proof: &Proof<may::Produce>,
        call: &OpenStream,
    ) -> Result<StreamTerms, Error> {
        proof.check_covers(&call.topic)?;
        self.readiness.check()?;
        check(call.violations())?;
        let topic = &*self.lookup.find_topic(&call.topic, call.topic_id).await?;
        let has_session = !call.session_id.is_empty();
        let last_sequences = if has_session && call.with_sequences {
            self.reader
                .last_sequences(
                    topic,
                    &call.session_id,
                    call.session_epoch,
                    self.session_owner(proof),
                    call.defers_refusals,
                )
                .await?
        } else {
            Vec::new()
        };
        Ok(StreamTerms {
            window: if has_session && !call.wide_window {
                SESSION_RECENT_MAX
            } else {
                STREAM_WINDOW
            },
            limits: limits(topic, node_limits(&self.raft_groups)),
            partition_count: topic.partition_count(),
            last_sequences,
            schema_version: topic.topic.schema_version(),
            topic_id: topic.topic.id,
        })
    }

    /// Yields the partitions and limits of a topic whenever they differ from the last, beginning with these terms.
    pub fn updates(
        &self,
        proof: &Proof<may::Produce>,
        terms: &StreamTerms,
    ) -> BoxStream<'static, v1::ProduceUpdate> {
        let (id, node) = (terms.topic_id, terms.limits);
        let told = v1::ProduceUpdate {
            limits: Some(node),
            partition_count: terms.partition_count.cast_signed(),
        };
        let updates = stream::unfold(
            (self.lookup.watch(), proof.name().to_owned(), told),
            move |(mut directory, name, told)| async move {
                loop {
                    let now = directory
                        .borrow_and_update()
                        .topic(&name)
                        .ok()
                        .filter(|it| it.topic.id == id)
                        .map(|topic| v1::ProduceUpdate {
                            limits: Some(limits(topic, node)),
                            partition_count: topic.partition_count().cast_signed(),
                        });
                    if let Some(now) = now.filter(|it| *it != told) {
                        return Some((now, (directory, name, now)));
                    }
                    directory.changed().await.ok()?;
                }
            },
        );
        updates.fuse().boxed()
    }
}

fn limits(topic: &TopicHandle, node: v1::Limits) -> v1::Limits {
    v1::Limits {
        record_bytes_max: count(topic.config.record_bytes_max),
        batch_bytes_max: count(topic.config.batch_bytes_max),
        validates_records: topic.topic.enforces_schema(),
        requires_keys: topic.config.requires_keys(),
        ..node
    }
}
