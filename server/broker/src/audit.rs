//! Writes the audit events of this node to the topic `__audit`; docs/run/access.md has the format.
//!
//! Administrative calls and refusals have a partition each, so that retention never deletes the first for a flood of the second.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{
    Client,
    audit::{AuditBatch, AuditEntry, AuditLog},
};
use kelda_proto::v1::{LogRecord, TopicConfig};
use kelda_types::{PartitionNumber, access::AUDIT_TOPIC};
use serde::Serialize;
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::{
    Acks, Content, Error, Produce, Producer, Proof, Resources, Session, TopicAdmin,
    directory::lookup::TopicLookup,
};

const PARTITIONS: u32 = 2;
const RETENTION_MS: i64 = 90 * 24 * 60 * 60 * 1000;
const RETENTION_BYTES: i64 = 256 << 20;
/// An append ends after so many bytes.
const APPEND_BYTES: usize = 512 << 10;
/// Equal refusals within this time become one record. It is also the pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a stop waits for the last events.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// See the module.
pub(super) struct AuditWriter {
    log: Arc<AuditLog>,
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    producer: Arc<Producer>,
    node: String,
    session_id: String,
    unwritten: Mutex<Unwritten>,
}

#[derive(Default)]
struct Unwritten {
    appends: VecDeque<(PartitionNumber, Vec<LogRecord>)>,
    /// Each append has its own epoch: a repeat is recognised, and a forgotten session does no harm.
    epoch: i32,
}

impl AuditWriter {
    /// The writer of a node, unless authentication is off.
    pub(super) fn new(
        resources: &Resources,
        lookup: Arc<TopicLookup>,
        topics: Arc<TopicAdmin>,
        producer: Arc<Producer>,
    ) -> Option<Arc<Self>> {
        let log = Arc::clone(resources.authenticator.as_ref()?.audit());
        let (id, catalog) = (resources.raft_groups.node(), resources.catalog.view());
        Some(Arc::new(Self {
            log,
            lookup,
            topics,
            producer,
            node: catalog
                .node(id)
                .map_or_else(|| id.to_string(), |it| it.name.clone()),
            session_id: format!("{id}-{}", resources.start_time_ms),
            unwritten: Mutex::default(),
        }))
    }

    /// Writes events as they come.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            self.log.recorded().await;
            let mut has_warned = false;
            while let Err(error) = timeout(WRITE_TIMEOUT, self.write())
                .await
                .unwrap_or(Err(Error::DeadlineExceeded))
            {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "cannot write the audit log yet: its events wait in memory");
                }
                sleep(PAUSE).await;
            }
            let _ = timeout(PAUSE, self.log.call_recorded()).await;
        }
    }

    /// Writes the waiting events, if that is quick. [`AuditWriter::abandon`] reports the rest.
    pub(super) async fn flush(&self) {
        let _ = timeout(FLUSH_TIMEOUT, self.write()).await;
    }

    /// Puts the events that a stopping node could not write into its log.
    pub(super) async fn abandon(&self) {
        let mut unwritten = self.unwritten.lock().await;
        self.take(&mut unwritten);
        for (_, records) in unwritten.appends.drain(..) {
            let values = records.iter().flat_map(|it| &it.value);
            let events: Vec<_> = values.map(|it| String::from_utf8_lossy(it)).collect();
            tracing::warn!(
                count = events.len(),
                events = events.join(","),
                "the node stopped before it could write these audit events"
            );
        }
    }

    /// Takes new events only after the old ones are written, so that memory stays bounded. It may be cancelled.
    fn write(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async {
            let mut unwritten = self.unwritten.lock().await;
            self.append_all(&mut unwritten).await?;
            self.take(&mut unwritten);
            self.append_all(&mut unwritten).await
        })
    }

    fn take(&self, unwritten: &mut Unwritten) {
        for (partition, batch) in (0..).map(PartitionNumber).zip(self.log.take()) {
            let appends = appends(&self.node, &batch).into_iter();
            unwritten.appends.extend(appends.map(|it| (partition, it)));
        }
    }

    async fn append_all(&self, unwritten: &mut Unwritten) -> Result<(), Error> {
        // Plain records are never decompressed, so they need no turn of a real client.
        let (proof, client) = (Proof::own(AUDIT_TOPIC), Client::default());
        while let Some((partition, records)) = unwritten.appends.front() {
            self.create_topic().boxed().await?;
            let call = Produce {
                topic: AUDIT_TOPIC.to_owned(),
                topic_id: None,
                partition: Some(*partition),
                content: Content::Records(records.clone()),
                json_values: false,
                acks: Acks::Quorum,
                session: Some(Session {
                    id: self.session_id.clone(),
                    epoch: unwritten.epoch,
                    sequence: 0,
                }),
                expected_offset: None,
            };
            let pending = self
                .producer
                .begin_produce(&proof, call, &client)
                .boxed()
                .await;
            // An administrator has lowered the topic's limit, so no repeat would pass.
            if matches!(pending, Err(Error::BatchTooLarge { .. })) && records.len() > 1 {
                let (partition, half) = (*partition, records.len() / 2);
                let rest = unwritten.appends[0].1.split_off(half);
                unwritten.appends.insert(1, (partition, rest));
                continue;
            }
            pending?.wait().await?;
            unwritten.appends.pop_front();
            unwritten.epoch += 1;
        }
        Ok(())
    }

    async fn create_topic(&self) -> Result<(), Error> {
        match self.lookup.find_topic(AUDIT_TOPIC, None).await {
            Err(Error::UnknownTopic { .. }) => {}
            // Without authentication, the name is free for users.
            Ok(topic) if topic.partition_count() < PARTITIONS => {
                let advice = "was created by a user: copy its records, and delete it";
                return Err(Error::invalid(AUDIT_TOPIC, advice));
            }
            found => return found.map(drop),
        }
        let config = TopicConfig {
            retention_ms: Some(RETENTION_MS),
            retention_bytes: Some(RETENTION_BYTES),
            ..TopicConfig::default()
        };
        let (proof, count) = (Proof::own(AUDIT_TOPIC), PARTITIONS.cast_signed());
        match self
            .topics
            .create_topic(&proof, count, 0, config, false)
            .await
        {
            Ok(_) | Err(Error::TopicExists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn appends(node: &str, batch: &AuditBatch) -> Vec<Vec<LogRecord>> {
    #[derive(Serialize)]
    struct Value<'a> {
        node: &'a str,
        #[serde(flatten)]
        entry: &'a AuditEntry,
    }
    let (mut appends, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for entry in batch.entries.iter().chain(&batch.gap()) {
        let value =
            serde_json::to_vec(&Value { node, entry }).expect("it has only texts and numbers");
        bytes += value.len();
        let record = LogRecord {
            value: Some(value.into()),
            timestamp_ms: Some(entry.time_ms),
            ..LogRecord::default()
        };
        match appends.last_mut() {
            Some(append) if bytes < APPEND_BYTES => append.push(record),
            _ => {
                appends.push(vec![record]);
                bytes = 0;
            }
        }
    }
    appends
}
