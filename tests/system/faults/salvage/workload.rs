//! The data that the tests damage, and the judge of what a node gives back.
//!
//! Every value repeats the name of its batch. So the bytes of a page show whose it is, without any code of the storage.

use std::{collections::BTreeSet, ops::Range};

use kelda_proto::{
    payload,
    v1::{
        self, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient,
    },
};
use support::{consume_service, files, queue, record};
use tokio::sync::OnceCell;
use tonic::{Code, Status, transport::Channel};

use super::{
    image::Image,
    site::{Served, Site},
};

pub(super) const TOPIC: &str = "orders";
/// The log start of each partition. The last is trimmed within a batch.
pub(super) const LOG_STARTS: [i64; 3] = [0, 0, 95];
pub(super) const NAME_BYTES: usize = 8;
const BATCHES: usize = 150;
const GROUPS: i64 = 4;
/// Records and bytes per record: batches that share a page, that have one chunk, and that have several.
const SHAPES: [(i64, usize); 7] = [
    (30, 16),
    (1, 200),
    (4, 5000),
    (20, 40),
    (2, 1000),
    (3, 34_000),
    (1, 16),
];

/// The names of batches and consumer groups.
pub(super) type Names = BTreeSet<String>;

#[derive(Clone)]
pub(super) struct Batch {
    pub(super) name: String,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offsets: Range<i64>,
    sequence: i64,
    value_bytes: usize,
}

/// The data directory after the workload.
pub(super) struct Images {
    pub(super) killed: Image,
    pub(super) stopped: Image,
}

pub(super) async fn images() -> &'static Images {
    static IMAGES: OnceCell<Images> = OnceCell::const_new();
    let make = async || {
        let site = Site::empty();
        drop(run(&site, "data").await);
        let killed = Image::of(&site.path("data"));
        assert!(files::volumes(&site.path("data")).len() > 1);
        site.serve("data").await.expect("it starts").stop().await;
        let stopped = Image::of(&site.path("data"));
        Images { killed, stopped }
    };
    IMAGES.get_or_init(make).await
}

/// Returns right after the last acknowledgement.
pub(super) async fn run(site: &Site, data_dir: &str) -> Served {
    let node = site.serve(data_dir).await.expect("it starts");
    let topic = |line: &str| site.run(&format!("--server {} topic {line}", node.address), 0);
    topic("create orders --partitions 3 --retention 30d");
    for (number, batch) in batches().iter().enumerate() {
        // A repeat is an entry without offsets, so counting records cannot rebuild the offset rows.
        for _ in 0..=usize::from(number % 11 == 3) {
            let base = produce(&node.channel, batch.request()).await;
            assert_eq!(base.expect("produced"), batch.offsets.start);
        }
        if number == BATCHES - 20 {
            topic(&format!("trim orders -p 2 --before {}", LOG_STARTS[2]));
        }
        if number == BATCHES / 2 || number == BATCHES - 5 {
            for (group, offset) in groups() {
                let offset = offset - i64::from(number == BATCHES / 2);
                queue::commit(&node.channel, &group, &[offset])
                    .await
                    .expect("committed");
            }
        }
    }
    node
}

pub(super) fn batches() -> Vec<Batch> {
    let mut ends = [0; LOG_STARTS.len()];
    let batch = |number: usize| {
        let (partition, (count, value_bytes)) =
            (number % ends.len(), SHAPES[number % SHAPES.len()]);
        ends[partition] += count;
        Batch {
            name: format!("<b{number:05}>"),
            topic: TOPIC.to_owned(),
            partition: partition as i32,
            offsets: ends[partition] - count..ends[partition],
            sequence: (number / ends.len()) as i64,
            value_bytes,
        }
    };
    (0..BATCHES).map(batch).collect()
}

/// The batches of a partition, without the trimmed records.
pub(super) fn visible(partition: usize) -> Vec<Batch> {
    let mut batches = batches();
    batches.retain_mut(|it| {
        it.offsets.start = it.offsets.start.max(LOG_STARTS[partition]);
        it.partition == partition as i32 && !it.offsets.is_empty()
    });
    batches
}

/// Each consumer group, with its last commit. The one before was one lower.
pub(super) fn groups() -> impl Iterator<Item = (String, i64)> {
    (1..=GROUPS).map(|number| (format!("group-{number:02}"), number * 10))
}

impl Batch {
    fn value(&self, offset: i64) -> String {
        self.name.repeat(self.value_bytes / NAME_BYTES) + &offset.to_string()
    }

    fn request(&self) -> v1::ProduceRequest {
        let records = self.offsets.clone().map(|it| record(&self.value(it)));
        let session = v1::ProducerSession {
            id: "producer".to_owned(),
            epoch: 0,
            sequence: self.sequence,
        };
        v1::ProduceRequest {
            topic: self.topic.clone(),
            partition: Some(self.partition),
            payload: payload::records(records.collect()),
            session: Some(session),
            ..Default::default()
        }
    }
}

async fn produce(channel: &Channel, request: v1::ProduceRequest) -> Result<i64, Status> {
    let response = ProduceServiceClient::new(channel.clone())
        .produce(request)
        .await?;
    Ok(response.into_inner().partitions[0]
        .base_offset
        .expect("it is stored"))
}

/// The batches and consumer groups that a node does not give back. Fails if it does not serve or take records at all.
///
/// # Panics
/// If it serves a wrong record, or gives an offset out again.
pub(super) async fn missing(node: &Served) -> Result<Names, Status> {
    let mut missing = Names::new();
    for partition in 0..LOG_STARTS.len() {
        missing.extend(missing_batches(node, &visible(partition)).await?);
    }
    for (group, committed) in groups() {
        let request = v1::FetchOffsetsRequest {
            group: group.clone(),
            ..Default::default()
        };
        let fetched = GroupServiceClient::new(node.channel.clone())
            .fetch_offsets(request)
            .await;
        let offset = fetched
            .ok()
            .and_then(|it| Some(it.into_inner().offsets.first()?.offset));
        assert!(offset <= Some(committed), "{group} is at {offset:?}");
        missing.extend((offset != Some(committed)).then_some(group));
    }
    Ok(missing)
}

/// As [`missing`], for the batches of one partition.
pub(super) async fn missing_batches(node: &Served, batches: &[Batch]) -> Result<Names, Status> {
    let (mut missing, mut next) = (Names::new(), batches[0].offsets.start);
    let holder = |offset| batches.iter().find(|it| it.offsets.contains(&offset));
    while let Some(batch) = holder(next) {
        let request = v1::FetchRequest {
            topic: batch.topic.clone(),
            partition: batch.partition,
            start: Some(v1::StartPosition::at(next)),
            bytes_max: 4 << 20,
            ..Default::default()
        };
        let records = match consume_service(&node.channel).fetch(request).await {
            Err(status) if matches!(status.code(), Code::DataLoss | Code::OutOfRange) => Vec::new(),
            fetched => fetched?.into_inner().records,
        };
        if records.is_empty() {
            missing.insert(batch.name.clone());
            next = batch.offsets.end;
        }
        for it in records {
            assert_eq!(it.offset, next, "records are skipped in silence");
            let expected = holder(next).map_or("new".to_owned(), |batch| batch.value(next));
            let value = it.record.and_then(|record| record.value);
            assert!(
                value == Some(expected.into()),
                "a wrong record at {next}, after {}",
                batch.name
            );
            next += 1;
        }
    }
    let new = v1::ProduceRequest {
        payload: payload::records(vec![record("new")]),
        session: None,
        ..batches[0].request()
    };
    let offset = produce(&node.channel, new).await?;
    assert!(offset >= next, "offset {offset} is given out twice");
    Ok(missing)
}
