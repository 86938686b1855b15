//! Writes the audit events of this node to the topic `__audit`; docs/run/access.md has the format.
//!
//! Administrative calls and refusals have a partition each. Events beyond their caller's share of it go to a third one, or a fourth
//! if they are changes. These are added when they are first needed. So retention by size deletes only from them, and a reader that
//! follows the topic misses nothing.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{
    Client,
    audit::{AuditBatch, AuditEntry, AuditLog, Room, Shares},
};
use kelda_consensus::CatalogGroup;
use kelda_proto::{
    internal::v1::{ReadRequest, read_request::Question},
    v1::{ErrorReason, LogRecord, TopicConfig},
};
use kelda_types::{PartitionNumber, access::AUDIT_TOPIC};
use serde::Serialize;
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::{
    Acks, Content, Error, Produce, Producer, Proof, Reader, Resources, Session, TopicAdmin,
    directory::{TopicHandle, lookup::TopicLookup},
};

const PARTITIONS: u32 = 2;
const OVERFLOW: PartitionNumber = PartitionNumber(2);
/// No flood of refusals or failures reaches it.
const CHANGES_OVERFLOW: PartitionNumber = PartitionNumber(3);
const RETENTION_MS: i64 = 90 * 24 * 60 * 60 * 1000;
const RETENTION_BYTES: i64 = 256 << 20;
/// More than the log adds to the value of a record.
const RECORD_OVERHEAD_BYTES: u64 = 32;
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
    catalog: CatalogGroup,
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    producer: Arc<Producer>,
    reader: Reader,
    overflowed: Arc<AtomicU64>,
    node: String,
    session_id: String,
    unwritten: Mutex<Unwritten>,
}

#[derive(Default)]
struct Unwritten {
    /// Each with the number of its partition. They wait for its size, which says how many of their events overflow.
    batches: VecDeque<(usize, AuditBatch)>,
    shares: [Shares; PARTITIONS as usize],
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
        reader: Reader,
    ) -> Option<Arc<Self>> {
        let log = Arc::clone(resources.authenticator.as_ref()?.audit());
        let (id, catalog) = (resources.raft_groups.node(), resources.catalog.view());
        Some(Arc::new(Self {
            log,
            catalog: resources.catalog.clone(),
            lookup,
            topics,
            producer,
            reader,
            overflowed: resources.metrics.instruments().tally(
                "kelda.audit.overflow_events",
                "Number of audit events that were beyond their caller's share of the log.",
            ),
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
        while !unwritten.batches.is_empty() {
            self.place(&mut unwritten, None);
        }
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
            self.write_taken(&mut unwritten).await?;
            self.take(&mut unwritten);
            self.write_taken(&mut unwritten).await
        })
    }

    fn take(&self, unwritten: &mut Unwritten) {
        let batches = self.log.take().into_iter().enumerate();
        let batches = batches.filter(|(_, it)| !it.entries.is_empty() || it.dropped > 0);
        unwritten.batches.extend(batches);
    }

    async fn write_taken(&self, unwritten: &mut Unwritten) -> Result<(), Error> {
        self.append_all(unwritten).await?;
        while let Some(&(partition, _)) = unwritten.batches.front() {
            let room = self.room(partition).boxed().await?;
            self.place(unwritten, room);
            self.append_all(unwritten).await?;
        }
        Ok(())
    }

    /// Nothing if the topic has no limit on its size.
    async fn room(&self, partition: usize) -> Result<Option<Room>, Error> {
        let topic = self.topic().await?;
        self.log.set_limit(topic.config.retention_bytes);
        let Some(retention_bytes) = topic.config.retention_bytes else {
            return Ok(None);
        };
        let request = ReadRequest {
            topic: AUDIT_TOPIC.to_owned(),
            topic_id: topic.topic.id.0,
            partition: partition as i32,
            // Only this question is answered with the size. Past the end, it reads nothing.
            question: Some(Question::AppendTimeOffset(i64::MAX)),
        };
        let log = self.reader.read_at_leader(&request).await?;
        Ok(Some(Room {
            size_bytes: log.size_bytes,
            end_bytes: log.end_bytes,
            retention_bytes,
            node_count: self.catalog.view().nodes().count() as u64,
        }))
    }

    /// Turns the oldest batch into appends, for its own partition and for the overflow partitions.
    fn place(&self, unwritten: &mut Unwritten, mut room: Option<Room>) {
        let Some((partition, batch)) = unwritten.batches.pop_front() else {
            return;
        };
        let shares = &mut unwritten.shares[partition];
        if let Some(room) = &room {
            shares.release(room);
        }
        let (mut kept, mut overflow, mut changes) = (Vec::new(), Vec::new(), Vec::new());
        for entry in batch.entries.iter().chain(&batch.gap()) {
            let record = record(&self.node, entry);
            let bytes = value_bytes(&record) as u64 + RECORD_OVERHEAD_BYTES;
            if let Some(room) = &mut room
                && !shares.admit(&entry.event, bytes, room)
            {
                self.overflowed.fetch_add(entry.count, Relaxed);
                self.log.count_overflow(&entry.event, bytes, room);
                match entry.event.is_change {
                    true => changes.push(record),
                    false => overflow.push(record),
                }
            } else {
                kept.push(record);
            }
        }
        let own = PartitionNumber(partition as i32);
        for (partition, records) in [
            (own, kept),
            (OVERFLOW, overflow),
            (CHANGES_OVERFLOW, changes),
        ] {
            let appends = appends(records).into_iter();
            unwritten.appends.extend(appends.map(|it| (partition, it)));
        }
    }

    async fn append_all(&self, unwritten: &mut Unwritten) -> Result<(), Error> {
        // Plain records are never decompressed, so they need no turn of a real client.
        let (proof, client) = (Proof::own(AUDIT_TOPIC), Client::default());
        while let Some((partition, records)) = unwritten.appends.front() {
            let topic = self.topic().boxed().await?;
            if !self.add_partition(&topic, *partition).boxed().await? {
                self.log.count_dropped(records.len() as u64);
                unwritten.appends.pop_front();
                continue;
            }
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

    /// Returns whether the topic has this partition. If the cluster has no place for it, other events must not wait.
    async fn add_partition(
        &self,
        topic: &TopicHandle,
        partition: PartitionNumber,
    ) -> Result<bool, Error> {
        use ErrorReason::{LimitReached, NotEnoughNodes};
        if topic.partition_count() > partition.0.cast_unsigned() {
            return Ok(true);
        }
        let proof = Proof::own(AUDIT_TOPIC);
        match self
            .topics
            .add_partitions(&proof, None, partition.0 + 1)
            .await
        {
            Err(error) if matches!(error.reason(), LimitReached | NotEnoughNodes) => Ok(false),
            added => added.map(|_| true),
        }
    }

    /// Creates the topic if there is none.
    async fn topic(&self) -> Result<Arc<TopicHandle>, Error> {
        match self.lookup.find_topic(AUDIT_TOPIC, None).await {
            Err(Error::UnknownTopic { .. }) => {}
            // Without authentication, the name is free for users.
            Ok(topic) if topic.partition_count() < PARTITIONS => {
                let advice = "was created by a user: copy its records, and delete it";
                return Err(Error::invalid(AUDIT_TOPIC, advice));
            }
            found => return found,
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
            Ok(_) | Err(Error::TopicExists { .. }) => {
                self.lookup.find_topic(AUDIT_TOPIC, None).await
            }
            Err(error) => Err(error),
        }
    }
}

fn record(node: &str, entry: &AuditEntry) -> LogRecord {
    #[derive(Serialize)]
    struct Value<'a> {
        node: &'a str,
        #[serde(flatten)]
        entry: &'a AuditEntry,
    }
    let value = serde_json::to_vec(&Value { node, entry }).expect("it has only texts and numbers");
    LogRecord {
        value: Some(value.into()),
        timestamp_ms: Some(entry.time_ms),
        ..LogRecord::default()
    }
}

fn value_bytes(record: &LogRecord) -> usize {
    record.value.as_ref().map_or(0, |it| it.len())
}

fn appends(records: Vec<LogRecord>) -> Vec<Vec<LogRecord>> {
    let (mut appends, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for record in records {
        bytes += value_bytes(&record);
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
