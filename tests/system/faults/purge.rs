//! A purge takes its snapshot from a saved state, and a replica that starts from there equals the others.

use std::path::Path;

use kelda_proto::internal::v1::{
    BatchHeader, PartitionCommand, SessionStamp,
    partition_command::{Append, Command, Trim},
};
use kelda_server::{
    consensus::{Members, PartitionGroup, Proposal},
    peers::AddressBook,
    storage::Part,
    types::{NodeId, OffsetRow, RaftGroupId},
};
use tokio::sync::watch;

use super::{
    catching_up::{Node, keep_pulse, node, node_in},
    retention::damage_head,
};
use support::wait::{eventually, soon};

const GROUP: RaftGroupId = RaftGroupId(1);
const OLD: NodeId = NodeId(1);
const NEW: NodeId = NodeId(2);
const MARK: &[u8] = b"<<marked>>";

/// The only replica of a partition.
struct Replica {
    node: Node,
    book: watch::Sender<AddressBook>,
    partition: PartitionGroup,
}

impl Replica {
    async fn open(directory: &Path) -> Self {
        let (book, addresses) = watch::channel(AddressBook::default());
        let node = node_in(Some(directory), OLD, addresses);
        let partition = node
            .groups
            .open_partition(GROUP, &[OLD])
            .await
            .expect("opened");
        Self {
            node,
            book,
            partition,
        }
    }

    /// One with 256 records of 16 KiB. The head of the record at `damaged` is damaged.
    async fn damaged(directory: &Path, damaged: usize) -> Self {
        let replica = Self::open(directory).await;
        for offset in 0..256 {
            let bytes = if offset == damaged {
                MARK.to_vec()
            } else {
                vec![7; 16 << 10]
            };
            replica.append(bytes, BatchHeader::default()).await;
        }
        replica.trim(0).await;
        replica.close().await;
        damage_head(directory, MARK);
        Self::open(directory).await
    }

    async fn close(self) {
        self.partition.group().stop().await;
        self.node.storage.close().await.expect("closed");
    }

    async fn propose(&self, command: Command, parts: Vec<Part>) -> Proposal {
        let command = PartitionCommand {
            command: Some(command),
        };
        self.partition
            .propose(&command, parts)
            .await
            .expect("it leads")
    }

    async fn append(&self, bytes: Vec<u8>, header: BatchHeader) {
        let append = Append {
            append_time_ms: 1,
            batches: vec![BatchHeader {
                record_count: 1,
                ..header
            }],
            ..Append::default()
        };
        let part = Part {
            crc32c: kelda_proto::batch::crc32c(&bytes),
            bytes: bytes.into(),
        };
        self.propose(Command::Append(append), vec![part]).await;
    }

    /// Trims and purges. Returns the offset of the first record that is still stored.
    async fn trim(&self, log_start_offset: i64) -> u64 {
        let trim = self
            .propose(Command::Trim(Trim { log_start_offset }), Vec::new())
            .await;
        soon("the trim", trim.wait()).await.expect("applied");
        self.partition.purge().await.expect("purged");
        let first = kelda_server::storage::Search::EndBytesAbove(0);
        let first = self.partition.store().find(first).await.expect("searched");
        first.expect("a record").base_offset.0
    }

    async fn add_learner(&self) -> (Node, PartitionGroup) {
        let new = node(NEW, self.book.subscribe());
        let entry = |id, node: &Node| (id, String::new(), node.address.to_string());
        self.book
            .send_replace(AddressBook::new([entry(OLD, &self.node), entry(NEW, &new)]));
        let copy = new.groups.open_partition(GROUP, &[]).await.expect("opened");
        keep_pulse(&self.node.groups, &[OLD, NEW]).await;
        let wanted = Members {
            voters: [OLD].into(),
            learners: [NEW].into(),
            ..Members::default()
        };
        let group = self.partition.group();
        eventually("it is a learner", async || {
            let _ = group.approach(&wanted).await;
            group.members().learners.contains(&NEW).then_some(())
        })
        .await;
        (new, copy)
    }

    async fn assert_copied(&self, copy: &PartitionGroup) {
        eventually("it has caught up", async || {
            (copy.view() == self.partition.view()).then_some(())
        })
        .await;
        assert_eq!(rows(copy).await, rows(&self.partition).await);
    }
}

async fn rows(partition: &PartitionGroup) -> Vec<OffsetRow> {
    let view = partition.view();
    let batches = partition
        .store()
        .read_batches(view.log_start, view.end, usize::MAX);
    let rows: Vec<_> = batches
        .await
        .expect("read")
        .iter()
        .map(|it| it.row)
        .collect();
    assert_eq!(rows.len() as u64, view.end.0 - view.log_start.0);
    rows
}

#[tokio::test]
async fn a_purge_reads_nothing_that_it_deletes_also_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let replica = Replica::damaged(directory.path(), 7).await;
    let saved = async || {
        replica
            .partition
            .store()
            .load()
            .await
            .expect("loaded")
            .state_rows
            .len()
    };
    let before = saved().await;
    let first = replica.trim(40).await;
    assert!((24..40).contains(&first), "a saved state ends at {first}");
    assert!(replica.partition.store().damage().is_none());
    assert_eq!(replica.partition.stored_bytes(), 216 * (16 << 10));
    replica.trim(40).await;
    assert_eq!(saved().await, before - 2, "used states are deleted");
    assert_eq!(
        replica.trim(250).await,
        250,
        "it leaves little beside the records"
    );
    replica.close().await;
}

#[tokio::test]
async fn a_replica_that_starts_from_a_saved_state_gives_the_same_verdicts() {
    let directory = tempfile::tempdir().expect("a directory");
    let replica = Replica::open(directory.path()).await;
    let stamp = |id: &str, sequence| SessionStamp {
        owner: 0,
        records: None,
        id: id.to_owned(),
        epoch: 0,
        sequence,
    };
    let of = |id, sequence| BatchHeader {
        session: Some(stamp(id, sequence)),
        ..BatchHeader::default()
    };
    replica.append(vec![1], of("early", 0)).await;
    for sequence in 0..200 {
        replica
            .append(vec![2; 16 << 10], of("busy", sequence))
            .await;
        // A gap, which a later state would accept, and a repeat, which a state without sessions would.
        replica.append(vec![3], of("busy", sequence + 2)).await;
        replica.append(vec![1], of("early", 0)).await;
    }
    replica.trim(0).await;
    replica.close().await;
    let replica = Replica::open(directory.path()).await;
    assert!(replica.trim(100).await > 90);
    let (_node, copy) = replica.add_learner().await;
    replica.assert_copied(&copy).await;
    assert_eq!(copy.session_count(), 2);
    for (stamp, offset) in [(stamp("early", 0), 0), (stamp("busy", 190), 191)] {
        assert_eq!(
            copy.first_append(&stamp).map(|it| it.base_offset),
            Some(offset)
        );
    }
    replica.close().await;
}

#[tokio::test]
async fn a_purge_passes_damage_after_the_last_saved_state_and_no_new_replica_lacks_records() {
    let directory = tempfile::tempdir().expect("a directory");
    let replica = Replica::damaged(directory.path(), 228).await;
    assert_eq!(replica.trim(235).await, 235);
    replica.close().await;
    let replica = Replica::open(directory.path()).await;
    assert_eq!(rows(&replica.partition).await.len(), 21);
    let (_node, copy) = replica.add_learner().await;
    // No call reveals that the leader has held its snapshot back.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(
        copy.view().end.0,
        0,
        "the snapshot includes visible records"
    );
    replica.trim(245).await;
    replica.assert_copied(&copy).await;
    replica.close().await;
}
