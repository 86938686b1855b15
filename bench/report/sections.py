"""What the manual says about each case, and which of its figures it shows."""

from dataclasses import dataclass, field

SYSTEMS = ("Kelda", "NATS", "Kafka", "Redis", "RabbitMQ")


@dataclass(frozen=True)
class Section:
    """A case on the manual's page."""

    case: str
    text: str
    # The label of each row, and the pattern of its figure. The pattern's first group replaces `{}` in the label.
    # A group named `unit` gives the unit of a figure that has it in its name.
    rows: dict[str, str]
    # The label of each row of a table of all systems, and the pattern of its figures' names before the system.
    comparison: dict[str, str] = field(default_factory=dict)


OTHER_BROKERS = (
    Section(
        "peers",
        "One node of Kelda, NATS JetStream, Kafka (share groups for queues), Redis Streams and RabbitMQ (quorum "
        "queues), each with its Go client. All are set to fsync before each ack, which is not the default of NATS, "
        "Kafka or Redis. Records have 1 KiB unless a row names a size. Delivery is timed from the send, at 1,000 "
        "records/s. An empty cell was not measured.",
        {
            "Kelda's ack of a single record (p50), relative to NATS": "one record in flight, p50: ratio",
            "Kelda's rate with keys over 1,000 partitions": r"with keys, 1,000 partitions: Kelda \[",
        },
        {
            "One producer with default batches, MB/s": "default batches",
            "One reader, from the page cache, MB/s": "from the page cache",
            "200 connections, one record of 50 B per call, records/s": "200 connections, 50 B",
            "200 callers, one record per call, 1,000 partitions, records/s": "partitions in turn",
            "Delivery from a log, p50, ms": "mode LOG, p50",
            "Delivery from a log, p99, ms": "mode LOG, p99",
            "Delivery from a queue, p50, ms": "mode QUEUE, p50",
            "Delivery from a queue, p99, ms": "mode QUEUE, p99",
            "Queue, 8 workers that hold 256 records each, records/s": "256 each, 1 KiB",
            "Queue, 8 workers that hold one record of 100 B each, records/s": "1 each, 100 B",
        },
    ),
    Section(
        "kafka",
        "The same franz-go program on Kelda's Kafka port, relative to Kafka. Both fsync before each ack, and records "
        "have 1 KiB.",
        {
            "Rate of one producer": "uncompressed: ratio",
            "The rate with LZ4": "LZ4: ratio",
            "The rate with three replicas, uncompressed": "three replicas: ratio",
            "Rate of one reader, from the page cache": r"3\. one reader: ratio",
            "Time from produce to delivery (p99) at 1,000 records/s": "p99: ratio",
        },
    ),
    Section(
        "transactions",
        "`Transact` on one node, beside Kafka's transactions. Both fsync before each ack, and records have 1 KiB. "
        "Each worker commits ten inputs with their outputs in two partitions.",
        {
            "Eight workers": "eight workers: Kelda",
            "Their rate, relative to Kafka": "eight workers: ratio",
            "Time until their outputs are visible (p50), relative to Kafka": "visible, p50: ratio",
            "Rate of one writer with transactions of 1 MiB, relative to Kafka": "1 MiB: ratio",
            "Time of delivery (p50) beside an open transaction, relative to none": "open transaction, p50: ratio",
        },
    ),
)

ONE_NODE = (
    Section(
        "latency",
        "One producer sends a record of 1 KiB and waits for its ack.",
        {"Ack, p50": r"ack p50 \[", "Ack, p99": r"ack p99 \[", "A write and fdatasync alone, p50": "raw fdatasync p50"},
    ),
    Section(
        "unary",
        "200 producers share the connections of two client threads. Each sends one record of 50 bytes per call.",
        {"Rate": r"rate \[records/s", "Ack, p99": "ack p99"},
    ),
    Section(
        "idle",
        "A node with one topic and no clients. A scrub is the daily check of the stored data.",
        {"CPU": r"\d s, CPU", "Memory during a scrub of 1 GiB": "scrub, memory"},
    ),
)

STORAGE = (
    Section(
        "space",
        "The disk space that each byte of a record's value occupies.",
        {"In batches of 64 KiB": "64 KiB", "In single records of 50 bytes": "50 B"},
    ),
    Section(
        "restart",
        "The time from a start after `kill -9` until the node serves reads and writes.",
        {"{} GiB stored": r"with ([\d.]+) GiB stored"},
    ),
    Section(
        "size",
        "A node that stores much, relative to one that stores 1 GiB.",
        {
            "Ack (p50) with {} GiB": r"(\d+) GiB beside 1 GiB, ack p50",
            "Rate of batches with {} GiB": r"(\d+) GiB beside 1 GiB, batches of 1 MiB",
        },
    ),
    Section(
        "tiering",
        "Tiered topics with one replica. The store is SeaweedFS on the same cores, without TLS. Cold records are only "
        "in the store, and warm ones are in the page cache.",
        {
            "Peak rate of one producer during uploads, relative to an untiered topic": "produce, tiered / untiered",
            "The same with uploads at full speed, as under a lasting load": "limit / untiered",
            "Rate of a cold read, relative to a warm one": "read, cold / warm",
            "The rate with 30 ms of delay, relative to none": "30 ms / cold",
            "Live delivery (p99) beside a read of 100 cold partitions, relative to none": "cold partitions / alone",
            "The same with cold reads limited to 4 MiB/s": "MiB/s / alone",
            "The same without a limit": "limit / alone",
            "The same beside 100 warm partitions": "warm partitions / alone",
            "Move of 10 GiB, tiered": r"GiB, tiered \[",
            "The same untiered": r"GiB, untiered \[",
            "CPU for an upload": "for an upload",
            "CPU for a cold read": r"for a read, cold \[",
            "GETs of a cold read": "GETs",
            "Memory with 100,000 objects, relative to 1,000": "memory, 100,000 objects /",
            "The time of a start, likewise": "start, 100,000 objects /",
        },
    ),
    Section(
        "backup",
        "A backup of one partition to the node's own disk, while a producer sends one record at a time.",
        {
            "Backup": r"same disk: create \[MB/s",
            "Restore": r"same disk: restore \[MB/s",
            "Ack (p99) during a backup at 50 MiB/s, relative to no backup": "same disk: .* 1 in flight, backup at 50",
            "The same during a backup at full speed": "same disk: .* 1 in flight, backup at full",
        },
    ),
)

MANY_PARTITIONS = (
    Section(
        "scaling",
        "The growth of one node's memory for each unit, after its creation and a light load. A partition "
        "needs more once it has taken many writes.",
        {
            "A partition, among 10,000": "each of 10000 partitions: memory",
            "A consumer group in mode `LOG`, among 1,000": "each of 1000 consumer groups in mode LOG: memory",
            "A queue, among 1,000": "each of 1000 queues: memory",
            "A member of a queue, among 1,000": "each of 1000 members of a queue: memory",
        },
    ),
    Section(
        "memory",
        "The resident memory of a lone node, 30 seconds after its last call.",
        {
            "Empty": "empty: resident",
            "With 1,000 new partitions": "fresh: resident",
            "After {} writes to each": r"after (\d+) entries each: resident",
        },
    ),
    Section(
        "cluster-idle",
        "Three nodes hold 1,000 new, idle partitions with three replicas. The node that uses most counts.",
        {"CPU of a node": "CPU of a node", "Memory of a node": "memory of a node"},
    ),
)

CLUSTERS = (
    Section(
        "replicas",
        "One producer sends batches of 1 MiB to a partition with three replicas.",
        {"Rate": r"1 MiB, RF 3, rate \[MB/s", "Rate relative to one replica": r"1 MiB, RF 3, rate \[x"},
    ),
    Section(
        "delay",
        "The rate of batches of 1 MiB to three distant replicas, relative to replicas without a delay.",
        {"Round trip of 20 ms": "1 MiB, .* 20 ms", "Round trip of 40 ms": "1 MiB, .* 40 ms"},
    ),
    Section(
        "failover",
        "One node of three gets `kill -9`. The time includes the start of 16 client processes.",
        {"Until all 1,000 partitions have accepted a record": "kill -9"},
    ),
    Section(
        "chaos",
        "`make chaos` injects faults into three nodes under load, and then checks every record. A pause lasts from "
        "the fault until all producers get acks again.",
        {
            "Median pause when a leader stops gracefully": "^roll: gap p50",
            "Median pause when a leader is cut off": "^cut-leader: gap p50",
            "Median pause when a leader freezes": "^freeze-leader: gap p50",
            "Lost, duplicated or reordered records": "^violations",
        },
    ),
    Section(
        "nodes",
        "Each pair of nodes exchanges heartbeats, so an idle node uses more CPU in a larger cluster.",
        {
            "CPU of an idle node among 5": "idle node, (?P<unit>.+): 5 nodes",
            "CPU of an idle node among 25": "idle node, (?P<unit>.+): 25 nodes",
        },
    ),
)

FEATURES = (
    Section(
        "groups",
        "Consumer groups on three nodes, with members that do no work on their records.",
        {
            "A queue with 8 members and records of 100 bytes": "3 nodes, QUEUE, 8 members",
            "From `kill -9` of a coordinator until another serves its consumer groups": "takeover of .* from kill -9",
        },
    ),
    Section(
        "typed",
        "Batches of protobuf records with 200 bytes and ten fields. The filter matches 1 % of them.",
        {
            "Rate of a typed topic, relative to an untyped one": "^typed beside untyped",
            "The same with five validation rules": "five rules beside untyped",
            "Records that a filter scans on one core": "scanned by one core",
            "p99 of another client during a scan, relative to no scan": r"another client's p99.*\[x",
        },
    ),
    Section(
        "tables",
        "One partition with a million keys and values of 100 bytes. Kafka and NATS KV also fsync before each ack.",
        {
            "One producer during a pass of compaction, relative to Kafka": "while compacting: ratio",
            "One reader of a compacted topic, relative to Kafka": "compacted topic: ratio",
            "Gets of random keys by 200 callers": "gets by 200 callers: Kelda",
            "The gets relative to NATS KV": "gets by 200 callers: ratio",
            "Conditional writes by 200 callers": "conditional writers: Kelda",
            "The writes relative to NATS KV": "conditional writers: ratio",
            "Ack (p99) during a pass, relative to no pass": "beside none",
            "Memory of an idle node with a key index": "at rest, 1,000,000 keys",
            "The memory with ten million keys": "at rest, 10,000,000 keys",
            "From a start after `kill -9` until keys are served": "served, 1,000,000 keys",
            "The start with ten million keys": "served, 10,000,000 keys",
        },
    ),
    Section(
        "watches",
        "Watches of single keys on one node, 250 on each connection.",
        {
            "Memory for each of {} watches": r"each of ([\d,]+) watches: Kelda",
            "CPU for a put beside {} watches of other keys, relative to none": r"beside ([\d,]+) watches: ratio",
            "From a put until all of {} watchers have it (p50)": r"reaches ([\d,]+) watchers, p50: Kelda",
            "That time relative to the better of etcd and NATS KV": "watchers, p50: ratio",
        },
    ),
    Section(
        "http",
        "The rate of 200 producers of single records over HTTP/1.1, relative to gRPC.",
        {
            "Plain route": "plain route: HTTP/1.1",
            "Connect with JSON": "JSON: HTTP/1.1",
            "Connect with protobuf": "protobuf: HTTP/1.1",
        },
    ),
    Section(
        "security",
        "The rate of 200 producers of single records, relative to a node without security.",
        {
            "With TLS": r"producers, TLS \[",
            "With tokens and 1,000 grants": "producers, tokens and grants",
            "With both": "producers, TLS, tokens and grants",
        },
    ),
    Section(
        "telemetry",
        "The rate of 200 producers of single records, relative to a node without traces.",
        {"1 % of the calls traced": r"producers, 1 % traced \[", "All calls traced": r"producers, 100 % traced \["},
    ),
)

CHAPTERS = {
    "Beside other brokers": OTHER_BROKERS,
    "One node": ONE_NODE,
    "Storage": STORAGE,
    "Many partitions": MANY_PARTITIONS,
    "Clusters": CLUSTERS,
    "Features": FEATURES,
}
SECTIONS = [section for chapter in CHAPTERS.values() for section in chapter]
