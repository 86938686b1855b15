//! Logs with idempotency keys.

use kelda_proto::{
    batch,
    internal::v1::{BatchHeader, PartitionCommand, partition_command::Command},
    payload, v1,
};
use kelda_storage::{Config, Hooks, Part, Storage};
use kelda_types::{LogIndex, RaftGroupId};
use prost::Message as _;
use support::{TestNode, config, record};

use super::site::{SALVAGE, Site};

#[tokio::test]
async fn a_repeat_and_a_claim_that_were_not_applied_get_no_offsets() {
    let site = Site::empty();
    let node = TestNode::start(config(Some(&site.path("data")))).await;
    node.create_topic("orders", 1).await;
    let request = v1::ProduceRequest {
        topic: "orders".to_owned(),
        payload: payload::records(vec![record("once")]),
        idempotency_key: "key".to_owned(),
        ..Default::default()
    };
    node.produce().produce(request).await.unwrap();
    node.node.shutdown().await;

    let config = Config {
        data_dir: Some(site.path("data")),
        ..Config::in_memory()
    };
    let storage = Storage::open(config, Hooks::default()).unwrap();
    let store = storage.group(RaftGroupId(1));
    let last = store.load().await.unwrap().last.unwrap().index;
    let next = LogIndex(last.0 + 1);
    let mut entry = store.read(last, next, 1 << 20).await.unwrap().remove(0);
    let mut command = PartitionCommand::decode(entry.header).unwrap();
    let Some(Command::Append(append)) = &mut command.command else {
        panic!("the last entry has the record");
    };
    let mut idempotency = append.batches[0].idempotency;
    idempotency.as_mut().unwrap().key_low ^= 1;
    for records in [vec![], vec![record("claimed")]] {
        let (record_count, bytes) = (records.len() as u32, batch::encode_records(&records));
        append.batches.push(BatchHeader {
            record_count,
            idempotency,
            ..BatchHeader::default()
        });
        entry.parts.push(Part {
            crc32c: batch::crc32c(&bytes),
            bytes,
        });
    }
    (entry.id.index, entry.header) = (next, command.encode_to_vec().into());
    store.append(vec![entry], Box::new(drop)).await.unwrap();
    storage.close().await.unwrap();

    site.json(SALVAGE, 0);
    for directory in ["data", "saved"] {
        let dumped = site.run(&format!("storage dump --data-dir {directory} -o text"), 0);
        assert_eq!(dumped.stdout, "once\nclaimed\n");
    }
}
