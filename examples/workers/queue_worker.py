"""A member of a consumer group in QUEUE mode: queue_worker.py HOST:PORT[,HOST:PORT...] GROUP TOPIC"""

import itertools, json, queue, signal, sys, threading, time

import grpc
from kelda.v1 import consume_service_pb2_grpc as service, group_pb2 as group
from kelda.v1.subscribe_pb2 import SubscribeHello, SubscribeRequest as Request, SubscribeResponse

RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.DEADLINE_EXCEEDED)


def handle(record):
    print(json.dumps(json.loads(record.value)), flush=True)


class Worker:
    def __init__(self, name, topic, mode, handler):
        self.hello, self.handler = SubscribeHello(group=name, topics={"names": [topic]}, mode=mode), handler
        self.interval, self.silence, self.stopping, self.inbox = 0.1, 30, False, queue.SimpleQueue()
        self.unconfirmed, self.extension = {}, None

    def stop(self, *_):
        self.stopping = True
        self.inbox.put(SubscribeResponse())

    def write(self, outbox):  # On a thread of gRPC, so it extends the lease while the handler runs.
        yield from (Request(hello=self.hello), Request(credit={"records": 1}))
        while True:
            try:
                return (yield from iter(lambda: outbox.get(timeout=self.interval), None))
            except queue.Empty:
                yield self.extension or Request(heartbeat={})

    def read(self, call, inbox):
        try:
            for message in call:
                inbox.put(message)
        except grpc.RpcError:
            pass  # `run` asks the call for its code.
        inbox.put(None)

    def work(self, leased):  # With a credit of 1, a lease has one record.
        lease = dict(topic=leased.topic, partition=leased.partition, lease_id=leased.lease_id)
        self.extension = Request(settle={"settlements": [dict(lease, action=group.SETTLE_ACTION_EXTEND)]})
        try:
            self.handler(leased.records[0].record)
            lease.update(action=group.SETTLE_ACTION_ACK)
        except Exception as error:
            lease.update(action=group.SETTLE_ACTION_NACK, detail=repr(error)[:256])
        self.extension = None
        return Request(settle={"correlation_id": leased.lease_id, "settlements": [lease]})

    def react(self, kind, event, send):
        if kind == "welcome":
            self.hello.resume_token, self.silence = event.resume_token, event.silence_ms_max / 1000
            self.interval = min(event.heartbeat_interval_ms, event.config.lease_ms / 3) / 1000
            if not event.resumed:
                self.unconfirmed, self.hello.last_lease_id = {}, 0
            for request in self.unconfirmed.values():
                send(request)
        elif kind == "records" and not self.stopping:
            self.hello.last_lease_id, self.unconfirmed[event.lease_id] = event.lease_id, self.work(event)
            send(self.unconfirmed[event.lease_id])
            send(Request(credit={"records": 1}))
        elif kind == "confirm":
            self.unconfirmed.pop(event.correlation_id, None)
        if kind in ("gap", "throttled") or (kind == "confirm" and event.outcome.refused_indexes):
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
                            outbox.put(None)  # Leaves: the broker confirms the last acks and ends the stream.
                    if call.code() not in RETRYABLE:
                        sys.exit(0 if call.code() == grpc.StatusCode.OK else call.details())
                    print(f"{address}: {call.details()}", file=sys.stderr)
                except queue.Empty:
                    print(f"{address} is silent", file=sys.stderr)
            time.sleep(0.25)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    Worker(sys.argv[2], sys.argv[3], group.GROUP_MODE_QUEUE, handle).run(sys.argv[1].split(","))
