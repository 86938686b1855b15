"""What bench/results.md says about each case. Figures that a run overwrites do not belong here."""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Case:
    """A section of the page. A figure with a goal is always shown."""

    name: str
    measures: str
    # Empty where no bound is known.
    bound: str = ""
    # Patterns with the groups `row` and `column`. Each makes a table of its matches.
    grids: tuple[str, ...] = ()
    # A pattern for the other figures without a goal that are shown. No key is empty.
    also: str = "^$"
    # Options of kelda-bench that it reads and most other cases ignore.
    options: tuple[str, ...] = ()
    # The columns of one table whose rows differ in their unit. Its figures are named `row: system` or `row: ratio`.
    systems: tuple[str, ...] = ()
    # By the number that a row begins with. Each is shown while such a row misses its goal.
    row_bounds: dict[str, str] = field(default_factory=dict)


IDLE = ("--idle-seconds",)
BY_COLON = r"^(?P<row>.+?): (?P<column>.+) \["

TWO_SYNCS = (
    "a delivery waits for two syncs in a row, of the record and of its lease. A build that delivered before the "
    "second was faster, but could lose the count of attempts "
    "([ADR 0049](../docs/internals/adr/0049-leases-are-made-just-before-a-write.md))."
)
PEER_BOUNDS = {
    "1": "each record is a Raft entry, with three turns of openraft's core. A build that bypassed openraft was more "
    "than a quarter faster, but would be a second path for partitions with one replica.",
    "2": "gRPC and the Go client share two cores with the node. A build that acked each record without checking or "
    "storing it reached 0.72 of Redis. The Go client alone takes two thirds of the CPU time that the goal allows, "
    "and the syncs cost a tenth of the rate.",
    "3": f"{TWO_SYNCS} Without syncs, the p99 was a third lower and met its goal. The Go client's garbage collector "
    "adds less than a tenth.",
    "4": "as for row 9. Checkpoints without their syncs lowered the p99 by a third, and hardly the p50.",
    "5": "the CPU, of which the Go client takes as much as the node. The node's "
    "largest costs are copies, the map of unsettled records, and their rows (`perf`).",
    "6": "each record waits for the commit of its lease, which only the few workers can share. Without syncs, the "
    "rate was 1.8 times as high. The column `kelda bench` is the rate without the Go client.",
    "7": "the node zeroes each byte once, verifies it once, and copies it at least three times: from the page cache, "
    "from redb's page, and to the socket. That takes 45 % of its CPU time (`perf`). Kafka uses `sendfile`. Batches in "
    "plain files would spare the zeroing and one copy.",
    "8": "the writer fills the page cache and then syncs, in turn.",
    "9": "a record takes one sync, and runs much code on cold caches. A build that bypassed openraft was a sixth "
    "faster, but would be a second path. With connection, Raft and commit on one thread, it is no faster.",
}

COMPARISONS = (
    Case(
        "peers",
        "One node of Kelda beside NATS JetStream, Kafka, Redis Streams and RabbitMQ's quorum queues, each through its "
        "Go client, and all with an fsync before the ack of a record. Kelda's client has its default options, except "
        "for the workers that hold 1, the batches of 1 MiB, and the reader, which reuses its buffers "
        "(`WithBufferReuse`). Records have 1 KiB unless the row says otherwise. "
        "In 1 and 2, each caller waits for the ack of its record; `kelda bench` makes unary calls there. Rows 3 and 4 "
        "are at 1,000 records/s. In 5 and 6 the workers settle a backlog, on Kafka as a share group. A ratio is that "
        "of Kelda's Go client to the peer in the same round.",
        systems=("Kelda", "`kelda bench`", "NATS", "Kafka", "Redis", "RabbitMQ"),
        row_bounds=PEER_BOUNDS,
    ),
    Case(
        "tables",
        "One partition with keys of 10 bytes and random values of 100, beside a compacted topic of Kafka and a bucket "
        "of NATS KV, through their Go clients and with an fsync before each ack. Row 1 lasts for one whole pass, which "
        "neither broker paces. Rows 3 and 4 spread evenly over all keys of a compacted table. The ack p99 is that of "
        "1,000 records/s, with a pass at its default pace. A start follows `kill -9`, with a warm page cache. Resident "
        "memory is the node's anonymous memory above that of an empty node. [README.md](README.md#tables) has the "
        "method.",
        "acks share the disk with the copy that a pass writes; [interference](#interference) has their p99 at today's "
        "default pace. The hashes of ten million keys exceed the default `--compaction-bytes`, so that pass marks in "
        "more than one round.",
        also=".",
        systems=("Kelda", "NATS", "Kafka", "earlier build"),
        row_bounds={
            "1": "the node, its pass and the Go client share two cores. The node's largest costs are new pages of the "
            "page cache, and the checks of each record (`perf`). The rounds differ by more than the miss."
        },
    ),
    Case(
        "watches",
        "Watches of single keys in one partition, 250 on each connection, beside etcd and a bucket of NATS KV, with an "
        "fsync before each ack. In rows 1 to 3 each watches a key of its own, while one caller puts another key. In "
        "row 4 all watch the same key. [README.md](README.md#watches) has the method.",
        systems=("Kelda", "etcd", "NATS"),
    ),
    Case(
        "kafka",
        "The same franz-go program on Kelda's Kafka port and on Kafka, with one partition, values of 1 KiB, an "
        "idempotent producer and an fsync before each ack. Row 3 reads from the page cache. Row 4 sends 1,000 "
        "records/s to a member of a consumer group. [README.md](README.md#kafka) has the method.",
        also=".",
        systems=("Kelda", "Kafka", "earlier build"),
        row_bounds={
            "1": "Kelda converts each batch to its own format, which costs a copy and a second checksum. Kafka stores "
            "the bytes that it receives.",
            "2": "Kelda decompresses, converts and compresses each batch. Kafka only decompresses it for its checks.",
            "3": "Kelda verifies and converts each batch. Kafka passes its files to the socket with `sendfile`.",
        },
    ),
    Case(
        "transactions",
        "`Transact` through Kelda's Go library, beside Kafka's transactions through franz-go, with values of 1 KiB and "
        "an fsync before each ack. [README.md](README.md#transactions) has the method.",
        also=".",
        systems=("Kelda", "Kafka", "earlier build"),
        row_bounds={
            "5": "one producer waits for the writer's work in the kernel and its fsyncs. Both builds have the same "
            "profile, without any code of transactions (`perf`). The rounds differ by more than the miss."
        },
    ),
    Case(
        "interference",
        "Small writes through the Go clients while another client imports into another topic, while each sync "
        "takes 1 ms longer, and beside background work. In the column of the second cluster, the import goes to other "
        "nodes on the same disk and cores. [README.md](README.md#interference) has the method.",
        bound="beside an upload, the store and the node's thread for it take the two cores from the acks. With both at "
        "the idle priority, the p99 meets its goal, and with either alone it hardly does. That priority would stop "
        "uploads on a busy node. "
        "With the client of a backup on a core of its own, the p99 was a third lower.",
        also=".",
        systems=("Kelda", "second cluster", "Kafka", "Redis"),
        row_bounds={
            "1": "the import and the record share two cores. With the import's client and the bulk thread at the idle "
            "priority, the p99 was a third lower, and so was the import's rate. A build without syncs had the same p99 "
            "as that one, and imported a fifth more.",
            "3": f"{TWO_SYNCS} The writer waits a moment for the lease, which the acks pay for: without "
            "that wait they are a tenth faster, and deliveries a twentieth slower.",
        },
    ),
    Case(
        "tiering",
        "Tiered topics beside untiered ones, with values of 1 KiB. The store is SeaweedFS on loopback, which shares "
        "the cores with the node and the client. [README.md](README.md#tiering) has the method.",
        "the two cores. The node and the store both hash each upload, with MD5 and SHA-256, and this processor has no "
        "instructions for either. The rate limits space the requests, but each one still takes both cores for some "
        "milliseconds. The store alone, serving 32 MiB/s to another program, raises the live p99 to about 4 ms, which "
        "is above the goal. A lower priority of the tier's thread and shorter reads reach neither goal.",
        also=".",
    ),
    Case(
        "regression",
        "The figures that tuning must not make worse, in turns with an earlier broker under the same client. A gain "
        "above 1 is an improvement. The node is killed right after a write to each partition.",
        grids=(BY_COLON,),
        options=IDLE,
    ),
    Case(
        "rates",
        "Small records and batches on one node, in turns with an earlier broker under the same client. A gain "
        "above 1 is an improvement.",
        "eight batches in flight mostly make transactions above 128 KiB, which take two syncs in both builds.",
        grids=(BY_COLON,),
    ),
)

ONE_NODE = (
    Case(
        "latency",
        "One producer with one record of 1 KiB in flight.",
        "the sync of the write-ahead log takes half of the time. The rest is spread over gRPC, Raft and the wake-ups "
        "between three threads: no function has 3 % of the CPU time (`perf`).",
        also="ack p|raw",
    ),
    Case(
        "unary",
        "200 producers that each send one record of 50 bytes a call. They share the connections of two client threads.",
        "the CPU. Broker and clients together keep both cores nearly busy.",
        also="p50|CPU",
    ),
    Case(
        "idle",
        "A node that has nothing to do, and one that scrubs 1 GiB after `kill -9`, which takes 17 minutes a day.",
        "the allocator keeps freed pages until the node falls idle; see the case `memory`.",
        also="CPU",
        options=IDLE,
    ),
    Case(
        "memory",
        "A lone node 30 s after its last call. The load is small records, batches of 64 KiB, and a read of all. "
        "The scrub verifies 64 MiB after `kill -9`. Nothing scrapes the metrics, which would map more of the program.",
        grids=(BY_COLON,),
        options=(*IDLE, "--entries"),
    ),
    Case(
        "soak",
        "Three nodes in one process, with TLS, tokens and the export of telemetry, repeat [a round of all features]"
        "(workload). They rest for 25 s after each round. Unless its name says otherwise, a figure is the mean of "
        "the samples at the end of these rests.",
        "each round leaves about 100 producer sessions on each node, with copies in the snapshots. They stay for 24 "
        "hours, or until they fill `--session-bytes`. Producers that ended their sessions would lift it.",
        grids=(BY_COLON,),
        also="^rounds",
        options=("--soak-minutes",),
    ),
    Case("start", "From the start of the process to the first ack in a new topic."),
)

STORAGE = (
    Case(
        "size",
        "Whether a node gets slower as it stores more. Old volumes become holes, so the disk can be smaller.",
        grids=(r"^(?P<row>\d+ GiB stored), (?:1 KiB, one in flight, )?(?P<column>.+) \[",),
        options=("--stored-gib",),
    ),
    Case(
        "restart",
        "From the start after `kill -9` until an old record is read and a new one acknowledged.",
        "a start after a crash verifies the active volume, whatever else is stored.",
        options=("--restart-mib",),
    ),
    Case("space", "Blocks on the disk for each byte of the records' values."),
    Case(
        "volumes",
        "Reading many volumes with a cold page cache, deleting a large topic, and the "
        "disk space of topics with different retention.",
        also="written",
    ),
    Case(
        "backup",
        "`kelda backup` of one partition, beside `consume` and `produce` of the same batches of 1 MiB. It writes "
        "to the node's own disk, and then about 2 GiB to tmpfs, which stands for storage that does not limit it. "
        "The acks are those of unary calls with one record of 1 KiB.",
        "the backup shares the node's two cores, and in the first run its disk. An ack waits for one sync, which "
        "queues behind a slice of the backup, and for cores that copy and verify its batches. "
        "A backup from another machine that read from a follower would lift both.",
        also=".",
        options=("--backup-mib",),
    ),
)

MANY = (
    Case(
        "scaling",
        "One node with ten times the partitions, consumer groups, members or backlog, and ten times the work. Each "
        "figure is the cost of one unit, so a ratio of 1 is linear growth. Memory is the node's growth, which "
        "includes caches of a fixed size.",
        "in mode `LOG`, each rebalance considers all members and partitions. The run with 1,000 partitions ends "
        "before its first checkpoint; apart from the checkpoints, a partition costs the same in both (`perf`).",
        grids=(r"^(?P<row>each of .+?): (?P<column>.+) \[", BY_COLON),
    ),
    Case(
        "cluster-idle",
        "Three nodes with 1,000 idle partitions of three replicas. The node that costs most counts.",
        options=IDLE,
    ),
    Case(
        "cpu-study",
        "CPU time of three idle nodes with 100 partitions, by thread, over five times "
        "`--idle-seconds`. The defaults are compared with an untuned profile of the "
        "same binary, which checks and reports at short, fixed intervals. Most "
        "background work is saved by pausing checks while all partitions are idle, "
        "not by longer intervals.",
        grids=(r"^(?P<row>.+), (?P<column>.+) \[",),
        options=IDLE,
    ),
)

REPLICATION = (
    Case(
        "replicas",
        "Packed batches to three replicas (RF 3) beside one, in turns on one cluster.",
        "three nodes each write what one writes, on one disk and two cores.",
        grids=(r"^(?P<row>batches of .+, RF \d), (?P<column>.+) \[(?!x RF)",),
    ),
    Case(
        "delay",
        "Three replicas with round trips of 20 and 40 ms between the nodes, beside none. With one of 2 ms, small "
        "writes during an import, beside an import into a second cluster.",
        "the window of HTTP/2, 4 MiB, limits a connection between nodes to 200 MB/s at a round trip of 20 ms.",
        grids=(r"^(?P<row>.+), RF 3, (?P<column>.+) \[",),
    ),
    Case(
        "failover",
        "From `kill -9` of one node of three until each of 1,000 partitions has taken "
        "a record. The time includes the start of 16 clients.",
        "in part the processor, as the same writes without a fault show.",
        also="undisturbed",
    ),
    Case(
        "nodes",
        "25 nodes beside 5 on one machine, each with 20 partitions of three replicas to lead. Every partition gets a "
        "record a second, a node is killed, and all records are read and compared. Costs are those of the mean node.",
        "each pair of nodes exchanges heartbeats, so the idle cost of a node grows with their number; see "
        "[the manual](../docs/run/cluster.md).",
        grids=(BY_COLON,),
    ),
    Case(
        "storm",
        "Three nodes share one core with other work for 25 s, while partitions of "
        "three replicas are created. Then the elections should end.",
        grids=(r", (?P<row>\d+ partitions) RF 3 created meanwhile, (?P<column>.+) \[",),
    ),
)

CLIENTS = (
    Case(
        "groups",
        "Consumer groups and queues, whose members do no work on their records. A "
        "gateway is a node that leads nothing. The members of a queue have a credit "
        "of 256, on a backlog of 100-byte records. Each consumer group has one commit "
        "in flight. Idle ones have one member each, and half of them are queues. The "
        "50 members get a record in each partition every 50 ms.",
        "a queue's delivery waits for the commit that is under way, and then for that "
        "of its lease. Commits on three nodes use both cores fully.",
        grids=(
            r"^(?P<row>\d nodes?, \w+ at 1000 records/s), (?P<column>ack p50|deliv.+) \[",
            (
                r"^(?P<row>\d nodes?), (?P<column>QUEUE|QUEUE_BY_KEY|commits)[, ](?!at )"
                r".*\[(?!per)"
            ),
            r"^(?P<row>\d nodes?, 1000 idle consumer groups over .+) (?P<column>)\[",
        ),
        also=r"\[MB/s|from kill",
    ),
    Case(
        "clients",
        "The five libraries beside those of Kafka and NATS JetStream: one node, one "
        "partition, random records of 1 KiB without compression. Kelda always fsyncs "
        "before it acknowledges. *With fsync* is `acks=all` and `flush.messages=1` "
        "for Kafka, and `sync_interval: always` for NATS; *by default* both "
        "acknowledge before the fsync. The ack latency is at 1,000 records/s, and "
        "includes the linger.",
        "Rust's reader checks and unpacks each batch, which `kelda bench` does not, "
        "and shares two cores with a broker that is bound by them.",
        grids=(
            (
                r"^(?P<row>\w+, Kelda|`kelda bench`), "
                r"(?P<column>producer|reader|ack p50|ack p99 above Rust's|ack p99).*\[(?!x)"
            ),
            r"^(?P<row>.+ on (?:Kafka|NATS)), (?P<column>.+) \[",
        ),
    ),
    Case(
        "overload",
        "One honest producer beside clients that take all they can get. The memory is "
        "what the broker gains during the attack.",
        grids=(BY_COLON,),
    ),
    Case(
        "tenants",
        "One tenant's producer beside 200 connections of another, from the same address, "
        "that send the costliest requests again and again. The memory is what the broker "
        "gains meanwhile. Its goal is the default budgets that requests can fill, plus 20 %.",
        grids=(BY_COLON,),
    ),
    Case(
        "telemetry",
        "What quotas, traces and a scrape cost, beside a node without them. A span "
        "that is dropped costs less than one that is exported, so read a ratio with "
        "its dropped spans.",
        grids=(r"^(?P<row>.+, (?:quotas not reached|\d+ % traced))(?:, )?(?P<column>\w*) \[",),
        options=IDLE,
    ),
    Case(
        "security",
        "Tokens, grants and TLS, in turns with the same build without them. The producer has 1,000 grants.",
        "clients and node share two cores. The check of token and grants takes about 2 % of the node's CPU time, "
        "including the `authorization` header, which h2 never indexes.",
        also="idle",
        options=IDLE,
    ),
)

WEB = (
    Case(
        "http",
        "200 producers with a connection each send one record of 50 bytes a call, in turns with gRPC. The client "
        "sends bare frames and costs next to nothing, so the ratios are those of the node.",
        grids=(BY_COLON,),
        also="^gRPC",
    ),
    Case(
        "console",
        "The console on one node with tokens, over HTTP/1.1. A first load lasts from a tab's first request, with an "
        "empty cache, until its view has painted data. The added CPU is the difference of two measurements, so noise "
        "can make it negative. The records of the tail have 100 bytes.",
        also=".",
        options=IDLE,
    ),
)

SCHEMAS = (
    Case(
        "typed",
        "Records of 200 bytes and ten fields, in packed batches of about 64 KiB. The five rules are a UUID, an email "
        "address, a length and two bounds. The filter compares one field and matches 1 % of the records. The rate of "
        "one core counts all of the broker's CPU time. The other client has one record in flight.",
        grids=(BY_COLON,),
        also="^scanned|^Python|^another",
    ),
)

FAULTS = (
    Case(
        "chaos",
        "Faults in three nodes under load, with three partitions of three replicas. A "
        "violation is a record that is lost, doubled, reordered or invented, or "
        "replicas that differ. The gap lasts from a fault until each of three "
        "retrying producers has an ack for an attempt that it began after it. For "
        "`roll`, the fault is the graceful stop of a leader.",
        grids=(BY_COLON,),
    ),
    Case(
        "chaos-kafka",
        "The same load, with an idempotent producer and a member of a consumer group on the Kafka port. Both are "
        "franz-go with its default timeouts and retries. Only in `freeze-leader` do they have two seconds for each "
        "attempt, and probe each node that they dial. A fatal error code, or a position that moves back, is a "
        "violation too. The gap is also at least the longest wait of one of their records for its ack or its delivery.",
        grids=(BY_COLON,),
    ),
    Case(
        "chaos-tiering",
        "The load of `chaos` on a tiered topic with a tiny local retention. Its bucket is in SeaweedFS, which is "
        "stopped and frozen too. A bucket that differs from the committed state afterwards is a violation.",
        grids=(BY_COLON,),
    ),
    Case(
        "chaos-groups",
        "Faults in consumer groups of each mode, at about 20 records/s. A duplicate "
        "is allowed only if its member was killed, frozen or cut off, or let its "
        "lease expire. After the kill of a node, the recovery lasts until the victim "
        "has settled a new record in each mode. In `rebalance-members`, it lasts "
        "until up to 50 members know their share of 100 partitions. Otherwise it "
        "lasts until others have the victim's records.",
        "a recovery includes a session of 4 s, a lease of 1.5 s, or the wait for a "
        "producer. Members ask for a record every 50 ms, so no gap is shorter.",
        grids=(r"^(?P<row>.+?): (?P<column>(?!longest gap).+) \[",),
    ),
    Case(
        "chaos-transactions",
        "Faults in three nodes during transfers between accounts, ordered appends, and a pipeline of two queues and a "
        "log. The faults from `kill-home` on hit single transactions at chosen steps. A violation is an aborted read, "
        "a torn or doubled transaction, a cycle, a wrong sum, an input without exactly one result, or a stage that is "
        "left over. The clients compete, and some send false conditions, so many calls are refused.",
        grids=(BY_COLON,),
    ),
    Case(
        "simulation",
        "Each seed simulates three nodes with a replicated partition, producers and "
        "readers. With `FAULTS=power`, all nodes lose power at once, mostly during a "
        "write or sync; any part of what was not synced is lost or torn.",
        also=".",
    ),
    Case(
        "simulation-large",
        "100 simulated nodes with 100 partitions of three replicas. Ten lose their power, then ten are cut off. "
        "Gossip and placement are not simulated.",
        also=".",
    ),
)

CHAPTERS = {
    "Comparisons": COMPARISONS,
    "One node": ONE_NODE,
    "Storage": STORAGE,
    "Many partitions": MANY,
    "Replication": REPLICATION,
    "Clients": CLIENTS,
    "HTTP and the console": WEB,
    "Typed topics and filters": SCHEMAS,
    "Faults": FAULTS,
}
