//! Backups, restores and the storage commands on compacted topics.

mod ages;
mod calls;
mod create;
mod restore;
mod storage;

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use kelda_proto::v1::TopicConfig;
use operator::Operator;
use support::{cluster::Cluster, connect, wait::eventually};
use tonic::transport::Channel;

use crate::cluster::backup::operator;
use crate::tables::fixtures::{self, keyed};

/// Their records fill several carries.
const KEYS: usize = 300;

impl Operator {
    /// One node with an empty table of one partition.
    async fn with_table() -> Self {
        let operator = Self::of(Cluster::single().await);
        let config = TopicConfig {
            tombstone_retention_ms: Some(0),
            ..fixtures::indexed()
        };
        fixtures::create(&operator.channel().await, 1, config).await;
        operator
    }

    async fn channel(&self) -> Channel {
        connect(self.cluster[0].address()).await
    }

    /// Writes values of 1 kB that begin with `text`, and do not compress.
    async fn put(&self, keys: impl IntoIterator<Item = usize>, text: &str) {
        let record = |key: &usize| {
            let mut hasher = DefaultHasher::new();
            let noise = (0..64).map(|_| {
                (key, text).hash(&mut hasher);
                format!("{:016x}", hasher.finish())
            });
            keyed(
                &format!("k{key}"),
                Some(&format!("{text}{}", String::from_iter(noise))),
            )
        };
        let channel = self.channel().await;
        for some in Vec::from_iter(keys).chunks(25) {
            fixtures::produce(&channel, some.iter().map(record))
                .await
                .expect("produced");
        }
    }

    async fn compact(&self) {
        fixtures::compact(&self.channel().await).await;
    }

    /// Deletes a key, and compacts until its tombstone is gone.
    async fn erase(&self, key: &str) {
        let channel = self.channel().await;
        let end = fixtures::describe(&channel).await.expect("described")[0].end_offset;
        let records = [keyed(key, None), keyed("last", Some("stays"))];
        fixtures::produce(&channel, records)
            .await
            .expect("produced");
        eventually("the tombstone is dropped", async || {
            (fixtures::compact(&channel).await[0].tombstone_horizon > end).then_some(())
        })
        .await;
    }

    /// Leaves a base with holes and a horizon, and a batch after it.
    async fn churn(&self) {
        self.put(0..KEYS, "first").await;
        self.put((0..KEYS).step_by(3), "second").await;
        self.erase("k1").await;
        self.put(4..8, "third").await;
    }

    /// The newest record of each key.
    fn table(&self, topic: &str) -> Vec<String> {
        let records = self.ok(&format!("consume {topic} --format %k/%o/%T/%v\\n"));
        let newest = BTreeMap::from_iter(records.lines().map(|it| (it.split('/').next(), it)));
        newest.into_values().map(str::to_owned).collect()
    }

    /// All that readers and the calls about keys see of the table.
    async fn seen(&self) -> Vec<String> {
        let mut seen = self.records("table");
        seen.extend(["k3", "k4", "k299"].map(|key| {
            self.json(&format!("kv get table {key}"))["revision"]
                .as_u64()
                .expect("a revision")
                .to_string()
        }));
        seen.push(self.json("topic describe table")["config"].to_string());
        let it = fixtures::describe(&self.channel().await)
            .await
            .expect("described")[0];
        seen.push(format!(
            "{:?}",
            (
                it.log_start_offset,
                it.end_offset,
                it.tombstone_horizon,
                it.key_count
            )
        ));
        seen
    }
}
