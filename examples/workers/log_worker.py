"""A member of a consumer group in LOG mode: log_worker.py HOST:PORT[,HOST:PORT...] GROUP TOPIC"""

import itertools, queue, signal, sys, threading, time

import grpc
from kelda.v1 import consume_service_pb2_grpc as service, group_pb2 as group
from kelda.v1.subscribe_pb2 import SubscribeHello, SubscribeRequest as Request, SubscribeResponse

RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.DEADLINE_EXCEEDED)


def handle(record):
    print(record.value.decode(errors="replace"), flush=True)


class Worker:
    def __init__(self, name, topic):
        self.hello = SubscribeHello(group=name, topics={"names": [topic]}, mode=group.GROUP_MODE_LOG)
        self.interval, self.silence, self.stopping, self.inbox = 1, 30, False, queue.SimpleQueue()
        self.done = {}  # The next offset, by topic, partition and epoch.

    def stop(self, *_):
        self.stopping = True
        self.inbox.put(SubscribeResponse())

    def write(self, outbox):  # On a thread of gRPC, so heartbeats go on while `handle` runs.
        yield from (Request(hello=self.hello), Request(credit={"records": 100, "bytes": 1 << 20}))
        while True:
            try:
                return (yield from iter(lambda: outbox.get(timeout=self.interval), None))
            except queue.Empty:
                yield Request(heartbeat={})

    def read(self, call, inbox):
        try:
            for message in call:
                inbox.put(message)
        except grpc.RpcError:
            pass  # `run` asks the call for its code.
        inbox.put(None)

    def commit(self, send, key):
        send(Request(commit={"offsets": [dict(topic=key[0], partition=key[1], epoch=key[2], offset=self.done[key])]}))

    def react(self, kind, event, send):
        if kind == "welcome":
            self.hello.resume_token, self.done = event.resume_token, self.done if event.resumed else {}
            self.interval, self.silence = event.heartbeat_interval_ms / 1000, event.silence_ms_max / 1000
        elif kind == "assign":
            stored = {(it.topic, it.partition, it.epoch): it.offset for it in event.partitions}
            self.done = {key: self.done.get(key, offset) for key, offset in stored.items()}
            for key in stored:
                if self.done[key] > stored[key]:  # The commit may have been lost with the last stream.
                    self.commit(send, key)
        elif kind == "records" and not self.stopping:
            key = (event.topic, event.partition, event.epoch)
            for consumed in event.records:
                if consumed.offset >= self.done[key] and not self.stopping:  # A resumed stream repeats records.
                    handle(consumed.record)
                    self.done[key] = consumed.offset + 1
            self.commit(send, key)
            send(Request(credit=event.credit))
        elif kind == "revoke":  # The commits for all earlier records are ahead of this answer.
            send(Request(revoke_done={"partitions": event.partitions}))
        elif kind in ("gap", "throttled") or (kind == "confirm" and event.outcome.refused_indexes):
            print(kind, event, file=sys.stderr)

    def run(self, addresses):
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self.stop)
        for address in itertools.takewhile(lambda _: not self.stopping, itertools.cycle(addresses)):
            self.inbox, outbox = queue.SimpleQueue(), queue.SimpleQueue()
            with grpc.insecure_channel(address) as channel:
                call = service.ConsumeServiceStub(channel).Subscribe(self.write(outbox))
                threading.Thread(target=self.read, args=(call, self.inbox), daemon=True).start()
                try:
                    while (message := self.inbox.get(timeout=self.silence)) is not None:
                        if kind := message.WhichOneof("event"):
                            self.react(kind, getattr(message, kind), outbox.put)
                        if self.stopping:
                            outbox.put(None)  # Leaves: the broker confirms the last commits and ends the stream.
                    if call.code() not in RETRYABLE:
                        sys.exit(0 if call.code() == grpc.StatusCode.OK else call.details())
                    print(f"{address}: {call.details()}", file=sys.stderr)
                except queue.Empty:
                    print(f"{address} is silent", file=sys.stderr)
            time.sleep(0.25)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    Worker(sys.argv[2], sys.argv[3]).run(sys.argv[1].split(","))
