"""A program for the first release, 0.1, on plain stubs of its protos: tests/outside/legacy.py HOST:PORT

It expects what the broker of that release does. tests/outside/legacy.sh generates the stubs and starts a node.
"""

import gzip
import json
import queue
import struct
import sys
import unittest
import urllib.request
from collections.abc import Callable
from typing import Any

import grpc
from google.rpc import error_details_pb2
from grpc_status import rpc_status
from kelda.v1 import cluster_service_pb2 as cluster_pb
from kelda.v1 import (
    cluster_service_pb2_grpc,
    consume_service_pb2_grpc,
    errors_pb2,
    produce_service_pb2_grpc,
    topic_service_pb2_grpc,
)
from kelda.v1 import consume_service_pb2 as consume_pb
from kelda.v1 import produce_service_pb2 as produce_pb
from kelda.v1 import record_pb2 as record_pb
from kelda.v1 import topic_service_pb2 as topic_pb

ADDRESS = sys.argv.pop(1)
CHANNEL = grpc.insecure_channel(ADDRESS, options=[("grpc.enable_http_proxy", 0)])
PRODUCER = produce_service_pb2_grpc.ProduceServiceStub(CHANNEL)
CONSUMER = consume_service_pb2_grpc.ConsumeServiceStub(CHANNEL)
TOPICS = topic_service_pb2_grpc.TopicServiceStub(CHANNEL)
CLUSTER = cluster_service_pb2_grpc.ClusterServiceStub(CHANNEL)

Code = grpc.StatusCode
Record = record_pb.Record
Append = produce_pb.ProduceStreamRequest.Append
Hello = produce_pb.ProduceStreamRequest.Hello


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def lz4_frame(data: bytes) -> bytes:
    """Python has no codec for it. The frame has one stored block, of at most 64 KiB."""
    return b"\x04\x22\x4d\x18\x60\x40\x82" + struct.pack("<I", len(data) | 1 << 31) + data + bytes(4)


def zstd_frame(data: bytes) -> bytes:
    """The same, of at most 1 KiB."""
    return b"\x28\xb5\x2f\xfd\x00\x00" + (len(data) << 3 | 1).to_bytes(3, "little") + data


CODECS: dict[int, Callable[[bytes], bytes]] = {
    record_pb.COMPRESSION_UNSPECIFIED: bytes,
    record_pb.COMPRESSION_LZ4: lz4_frame,
    record_pb.COMPRESSION_ZSTD: zstd_frame,
    record_pb.COMPRESSION_GZIP: gzip.compress,
}


def pack(values: list[bytes], compression: int = record_pb.COMPRESSION_UNSPECIFIED) -> record_pb.RecordBatch:
    records = record_pb.RecordSet(records=[Record(value=value) for value in values])
    data = CODECS[compression](records.SerializeToString())
    return record_pb.RecordBatch(compression=compression, record_count=len(values), crc32c=crc32c(data), records=data)


class OldProgram(unittest.TestCase):
    """Each test has a topic of its own name, with one partition."""

    def setUp(self) -> None:
        self.topic = self.id().rpartition(".")[2]
        self.created = TOPICS.CreateTopic(topic_pb.CreateTopicRequest(name=self.topic)).topic

    def produce(self, **fields: Any) -> produce_pb.PartitionAck:
        return PRODUCER.Produce(produce_pb.ProduceRequest(topic=self.topic, partition=0, **fields)).partitions[0]

    def stream(self, *appends: Append, **hello: Any) -> list[produce_pb.ProduceStreamResponse]:
        requests = [produce_pb.ProduceStreamRequest(hello=Hello(topic=self.topic, **hello))]
        requests += [produce_pb.ProduceStreamRequest(append=append) for append in appends]
        return list(PRODUCER.ProduceStream(iter(requests)))

    def fetch(self, **fields: Any) -> consume_pb.FetchResponse:
        return CONSUMER.Fetch(consume_pb.FetchRequest(topic=self.topic, **fields))

    def trim(self, before_offset: int) -> int:
        trims = [topic_pb.PartitionTrim(before_offset=before_offset)]
        trimmed = TOPICS.DeleteRecords(topic_pb.DeleteRecordsRequest(topic=self.topic, partitions=trims))
        return trimmed.offsets[0].offset

    def refused(self, call: Callable[[], object], code: Code, reason: str, **metadata: str) -> list[str]:
        """Asserts the error, and returns the fields that it names."""
        with self.assertRaises(grpc.RpcError) as caught:
            call()
        info, bad = error_details_pb2.ErrorInfo(), error_details_pb2.BadRequest()
        for detail in rpc_status.from_call(caught.exception).details:
            detail.Unpack(info)
            detail.Unpack(bad)
        self.assertEqual((caught.exception.code(), info.reason, dict(info.metadata)), (code, reason, metadata))
        return [violation.field for violation in bad.field_violations]

    def invalid(self, call: Callable[[], object], *fields: str) -> None:
        self.assertEqual(self.refused(call, Code.INVALID_ARGUMENT, "INVALID_FIELD"), list(fields))

    def test_plain_records(self) -> None:
        headers = [record_pb.Header(key="h", value=b"1")]
        keys = [None, b"", b"invoice-1", b"88", b"\x0a\x04anna"]
        sent = [Record(key=key, value=value, timestamp_ms=7) for key in keys for value in (None, b"paid")]
        sent.append(Record(value=b"", headers=headers, timestamp_ms=8))
        for offset, record in enumerate(sent):
            self.assertEqual(self.produce(records=[record]).base_offset, offset)
        _, answer = self.stream(Append(correlation_id=5, records=sent))
        self.assertEqual((answer.ack.correlation_id, answer.ack.ok.partitions[0].record_count), (5, len(sent)))
        self.assertEqual([it.record for it in self.fetch().records], sent + sent)
        ack = self.produce(records=[Record(key=b"invoice-1")])
        (last,) = self.fetch(offset=ack.base_offset).records
        self.assertEqual(last.record, Record(key=b"invoice-1", timestamp_ms=ack.append_time_ms))

    def test_compressions(self) -> None:
        sent = [pack([b"a", b"b"], compression) for compression in CODECS]
        for batch in sent:
            self.produce(batch=batch)
            self.assertTrue(self.stream(Append(batch=batch))[1].ack.HasField("ok"))
        twice = [batch for batch in sent for _ in range(2)]
        self.assertEqual([it.batch for it in self.fetch(format=record_pb.RECORD_FORMAT_BATCHES).batches], twice)
        self.assertEqual([it.record.value for it in self.fetch(offset=1).records], [b"b"] + [b"a", b"b"] * 7)
        request = consume_pb.ConsumeRequest(topic=self.topic, format=record_pb.RECORD_FORMAT_BATCHES)
        started, *middle, end = CONSUMER.Consume(request)
        self.assertEqual((started.started.positions[0].end_offset, end.end.positions[0].next_offset), (16, 16))
        self.assertEqual([it.batch for event in middle for it in event.records.batches], twice)

    def test_acks_none(self) -> None:
        ack = self.produce(records=[Record(value=b"v")], acks=record_pb.ACKS_NONE)
        self.assertEqual(ack, produce_pb.PartitionAck(base_offset=-1, record_count=1))

    def test_trim(self) -> None:
        self.produce(batch=pack([b"a", b"b", b"c"]))
        self.assertEqual([self.trim(0), self.trim(1)], [0, 1])
        bounds = {"log_start_offset": "1", "end_offset": "3"}
        self.refused(self.fetch, Code.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", offset="0", **bounds)
        self.refused(lambda: self.trim(-2), Code.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", offset="-2", **bounds)
        request = consume_pb.ConsumeRequest(topic=self.topic, start=consume_pb.StartPosition(offset=0))
        self.refused(
            lambda: list(CONSUMER.Consume(request)), Code.OUT_OF_RANGE, "OFFSET_OUT_OF_RANGE", offset="0", **bounds
        )
        request.on_out_of_range = consume_pb.OUT_OF_RANGE_POLICY_EARLIEST
        events = [event.WhichOneof("event") for event in CONSUMER.Consume(request)]
        self.assertEqual(events, ["started", "gap", "records", "end"])
        self.assertEqual(self.trim(-1), 3)

    def test_follow(self) -> None:
        events = CONSUMER.Consume(consume_pb.ConsumeRequest(topic=self.topic, follow=True, heartbeat_interval_ms=100))
        self.assertEqual(next(events).WhichOneof("event"), "started")
        add = topic_pb.AddPartitionsRequest(name=self.topic, partition_count=2)
        self.assertEqual(len(TOPICS.AddPartitions(add).topic.partitions), 2)
        self.invalid(lambda: TOPICS.AddPartitions(add), "partition_count")
        PRODUCER.Produce(produce_pb.ProduceRequest(topic=self.topic, partition=1, batch=pack([b"added"])))
        self.produce(batch=pack([b"known"]))
        while (event := next(events)).HasField("heartbeat"):
            self.assertEqual(len(event.heartbeat.positions), 1)
        self.assertEqual([it.record.value for it in event.records.records], [b"known"])
        self.assertEqual(len(next(events).heartbeat.positions), 1)
        events.cancel()

    def test_describe(self) -> None:
        self.assertEqual(list(self.created.partitions), [topic_pb.Partition(leader=1, replicas=[1])])
        batch = pack([b"a", b"b"])
        self.produce(batch=batch)
        (partition,) = TOPICS.GetTopic(topic_pb.GetTopicRequest(name=self.topic)).topic.partitions
        self.assertEqual(
            partition, topic_pb.Partition(leader=1, replicas=[1], end_offset=2, size_bytes=len(batch.records))
        )
        offsets = TOPICS.ListOffsets(topic_pb.ListOffsetsRequest(topic=self.topic))
        self.assertEqual(offsets, topic_pb.ListOffsetsResponse(offsets=[topic_pb.PartitionOffset(end_offset=2)]))
        config = topic_pb.TopicConfig(record_bytes_max=100)
        updated = TOPICS.UpdateTopic(topic_pb.UpdateTopicRequest(name=self.topic, config=config)).topic
        self.assertEqual(list(TOPICS.ListTopics(topic_pb.ListTopicsRequest(prefix=self.topic)).topics), [updated])
        self.assertEqual(self.stream()[0].welcome.limits.record_bytes_max, 1 << 20)
        TOPICS.DeleteTopic(topic_pb.DeleteTopicRequest(name=self.topic))
        self.refused(self.fetch, Code.NOT_FOUND, "UNKNOWN_TOPIC", topic=self.topic)

    def test_cluster(self) -> None:
        status = CLUSTER.GetStatus(cluster_pb.GetStatusRequest())
        self.assertEqual((len(status.cluster_id), status.catalog_leader, status.storage.free_bytes), (32, 1, -1))
        (listed,) = CLUSTER.ListNodes(cluster_pb.ListNodesRequest()).nodes
        events = CLUSTER.WatchCluster(cluster_pb.WatchClusterRequest())
        (watched,) = next(events).state.nodes
        events.cancel()
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{ADDRESS}/cluster/status"
        ) as page:
            shown = json.load(page)
        self.assertEqual({status.node.address, listed.address, watched.address, shown["node"]["address"]}, {ADDRESS})
        self.assertEqual((shown["catalog_leader"], shown["start_time_ms"]), (1, status.start_time.ToMilliseconds()))
        self.assertFalse(CLUSTER.GetAssignmentPlan(cluster_pb.GetAssignmentPlanRequest()).moves)
        self.assertFalse(CLUSTER.Rebalance(cluster_pb.RebalanceRequest()).moves)
        CLUSTER.TransferLeadership(cluster_pb.TransferLeadershipRequest(topic=self.topic, node=1))
        self.refused(
            lambda: CLUSTER.DrainNode(cluster_pb.DrainNodeRequest(node=9)), Code.NOT_FOUND, "UNKNOWN_NODE", node="9"
        )
        remove = cluster_pb.RemoveNodeRequest(node=1)
        self.refused(lambda: CLUSTER.RemoveNode(remove), Code.FAILED_PRECONDITION, "LAST_NODE", node="1")

    def test_errors_of_a_produce(self) -> None:
        one = [Record(value=b"v")]
        offsets = {"expected_offset": "9", "next_offset": "0"}
        self.refused(
            lambda: self.produce(records=one, expected_offset=9),
            Code.FAILED_PRECONDITION,
            "EXPECTED_OFFSET_MISMATCH",
            **offsets,
        )
        error = self.stream(Append(partition=0, records=one, expected_offset=9))[1].ack.error
        self.assertEqual((error.code, error.reason), (9, errors_pb2.ERROR_REASON_EXPECTED_OFFSET_MISMATCH))
        self.assertEqual(dict(error.metadata), offsets)
        self.assertIn("expected_offset", error.message)
        counts = {"size_bytes": "65537", "limit_bytes": "65536"}
        self.refused(
            lambda: self.produce(records=[Record()] * 65537), Code.INVALID_ARGUMENT, "BATCH_TOO_LARGE", **counts
        )
        bomb = gzip.compress(record_pb.RecordSet(records=[Record(value=bytes(1_000_000))] * 17).SerializeToString())
        batch = record_pb.RecordBatch(
            compression=record_pb.COMPRESSION_GZIP, record_count=17, crc32c=crc32c(bomb), records=bomb
        )
        self.refused(
            lambda: self.produce(batch=batch),
            Code.RESOURCE_EXHAUSTED,
            "DECOMPRESSED_TOO_LARGE",
            limit_bytes=str(16 << 20),
        )
        self.invalid(self.produce, "records")
        self.invalid(lambda: self.produce(records=one, batch=pack([b"v"])), "records")
        self.invalid(lambda: self.produce(records=[Record(headers=[record_pb.Header()] * 65)]), "records[0].headers")
        unknown = pack([b"v"], record_pb.COMPRESSION_GZIP)
        unknown.compression = 4
        self.invalid(lambda: self.produce(batch=unknown), "batch.compression")
        self.assertEqual(self.fetch().end_offset, 0)

    def test_sessions(self) -> None:
        def produce(epoch: int, sequence: int) -> produce_pb.PartitionAck:
            session = produce_pb.ProducerSession(id="till", epoch=epoch, sequence=sequence)
            return self.produce(records=[Record(value=b"v")], session=session)

        self.assertEqual([produce(2, 0).duplicate, produce(2, 0).duplicate], [False, True])
        code = Code.FAILED_PRECONDITION
        self.refused(lambda: produce(1, 0), code, "PRODUCER_FENCED", session="till", epoch="1", current_epoch="2")
        self.refused(
            lambda: produce(2, 5), code, "SEQUENCE_OUT_OF_ORDER", session="till", sequence="5", expected_sequence="1"
        )
        append = Append(partition=0, records=[Record(value=b"v")], sequence=1)
        welcome, answer = self.stream(append, session_id="till", session_epoch=2)
        self.assertEqual(list(welcome.welcome.last_sequences), [produce_pb.PartitionSequence()])
        self.assertEqual(answer.ack.ok.partitions[0].base_offset, 1)
        # Without a session, epoch and sequence mean nothing.
        self.assertEqual(self.stream(append, session_epoch=2)[1].ack.ok.partitions[0].base_offset, 2)
        self.invalid(lambda: self.stream(session_id="x" * 65), "session.id")

    def test_fenced_stream(self) -> None:
        def append(partition: int, sequence: int) -> Append:
            return Append(correlation_id=partition, partition=partition, records=[Record()], sequence=sequence)

        TOPICS.AddPartitions(topic_pb.AddPartitionsRequest(name=self.topic, partition_count=2))
        self.stream(append(0, 0), append(1, 0), session_id="till", session_epoch=1)
        self.stream(append(0, 0), session_id="till", session_epoch=2)
        welcome, *answers = self.stream(append(0, 1), append(0, 2), append(1, 1), session_id="till", session_epoch=1)
        self.assertEqual(list(welcome.welcome.last_sequences), [produce_pb.PartitionSequence(partition=1)])
        *fenced, stored = sorted((it.ack for it in answers), key=lambda it: it.correlation_id)
        error = (9, errors_pb2.ERROR_REASON_PRODUCER_FENCED, {"session": "till", "epoch": "1", "current_epoch": "2"})
        self.assertEqual([(it.error.code, it.error.reason, dict(it.error.metadata)) for it in fenced], [error] * 2)
        self.assertEqual(stored.ok.partitions[0].base_offset, 1)

    def test_session_without_acks(self) -> None:
        append = Append(partition=0, records=[Record()])
        welcome, *answers = self.stream(append, append, session_id="till", acks=record_pb.ACKS_NONE)
        self.assertEqual(welcome.welcome.window, 32)
        self.assertEqual([it.ack.error.reason for it in answers], [errors_pb2.ERROR_REASON_INVALID_FIELD] * 2)
        self.assertEqual(self.fetch().end_offset, 0)

    def test_stream_outlives_its_topic(self) -> None:
        requests: queue.SimpleQueue[produce_pb.ProduceStreamRequest | None] = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        answers = PRODUCER.ProduceStream(iter(requests.get, None))
        requests.put(produce_pb.ProduceStreamRequest(hello=Hello(topic=self.topic)))
        self.assertTrue(next(answers).HasField("welcome"))
        append = produce_pb.ProduceStreamRequest(append=Append(records=[Record(value=b"v")]))
        TOPICS.DeleteTopic(topic_pb.DeleteTopicRequest(name=self.topic))
        requests.put(append)
        self.assertEqual(next(answers).ack.error.reason, errors_pb2.ERROR_REASON_UNKNOWN_TOPIC)
        TOPICS.CreateTopic(topic_pb.CreateTopicRequest(name=self.topic))
        requests.put(append)
        self.assertEqual(next(answers).ack.WhichOneof("result"), "ok")
        self.assertEqual(self.fetch().end_offset, 1)

    def test_reads_end_between_batches(self) -> None:
        for _ in range(2):
            self.produce(batch=pack([b"a", b"b", b"c"], record_pb.COMPRESSION_GZIP))
        fetched = self.fetch(offset=1, max_bytes=1)
        self.assertEqual(([it.offset for it in fetched.records], fetched.next_offset), ([1, 2], 3))
        _, *events, _ = CONSUMER.Consume(consume_pb.ConsumeRequest(topic=self.topic, max_message_bytes=1))
        self.assertEqual([[it.offset for it in event.records.records] for event in events], [[0, 1, 2], [3, 4, 5]])

    def test_positions_in_the_order_of_the_request(self) -> None:
        TOPICS.AddPartitions(topic_pb.AddPartitionsRequest(name=self.topic, partition_count=3))
        named = [consume_pb.PartitionStart(partition=partition) for partition in (2, 0, 1)]
        started, end = CONSUMER.Consume(consume_pb.ConsumeRequest(topic=self.topic, partitions=named))
        for positions in (started.started.positions, end.end.positions):
            self.assertEqual([it.partition for it in positions], [2, 0, 1])

    def test_page_tokens_are_names(self) -> None:
        names = [f"{self.topic}.{letter}" for letter in "abc"]
        for name in names:
            TOPICS.CreateTopic(topic_pb.CreateTopicRequest(name=name))
        page = TOPICS.ListTopics(topic_pb.ListTopicsRequest(prefix=self.topic, page_size=1, page_token=names[0]))
        self.assertEqual(([it.name for it in page.topics], page.next_page_token), ([names[1]], names[1]))

    def test_errors_of_other_calls(self) -> None:
        def create(name: str, replication_factor: int = 0) -> None:
            TOPICS.CreateTopic(topic_pb.CreateTopicRequest(name=name, replication_factor=replication_factor))

        self.refused(lambda: create(self.topic), Code.ALREADY_EXISTS, "TOPIC_EXISTS", topic=self.topic)
        self.refused(lambda: create("a b"), Code.INVALID_ARGUMENT, "INVALID_TOPIC_NAME", topic="a b")
        self.refused(
            lambda: create("three", 3), Code.INVALID_ARGUMENT, "NOT_ENOUGH_NODES", replication_factor="3", nodes="1"
        )
        self.refused(
            lambda: self.fetch(partition=7),
            Code.NOT_FOUND,
            "UNKNOWN_PARTITION",
            topic=self.topic,
            partition="7",
            partition_count="1",
        )
        self.invalid(
            lambda: self.fetch(max_wait_ms=-1, min_bytes=-1, max_bytes=-1), "max_wait_ms", "min_bytes", "max_bytes"
        )
        request = consume_pb.ConsumeRequest(topic=self.topic, max_message_bytes=-1)
        self.invalid(lambda: list(CONSUMER.Consume(request)), "max_message_bytes")
        for name in ("", "a b"):
            self.topic = name
            self.refused(self.fetch, Code.NOT_FOUND, "UNKNOWN_TOPIC", topic=self.topic)
            self.refused(self.stream, Code.NOT_FOUND, "UNKNOWN_TOPIC", topic=self.topic)
        with self.assertRaises(grpc.RpcError) as caught:
            TOPICS.ListTopics(topic_pb.ListTopicsRequest(prefix="x" * 1000), compression=grpc.Compression.Deflate)
        self.assertEqual(caught.exception.code(), Code.UNIMPLEMENTED)


if __name__ == "__main__":
    unittest.main()
