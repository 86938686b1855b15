"""Passes calls on to a broker, but refuses the first of each method as a busy one would: busy.py HOST:PORT [unready]

It prints its own port. A client gets through only if it retries by clients/service-config.json.
With `unready`, its health is NOT_SERVING, and a client with that config must not get through.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc

WATCH = "/grpc.health.v1.Health/Watch"
NOT_SERVING = b"\x08\x02"


class Busy(grpc.GenericRpcHandler):
    def __init__(self, broker):
        self.broker = grpc.insecure_channel(broker)
        self.refused = set()

    def service(self, call):
        # On the wire a single answer is a stream of one.
        return grpc.unary_stream_rpc_method_handler(lambda *arguments: self.answer(call.method, *arguments))

    def answer(self, method, request, context):
        if method == WATCH and "unready" in sys.argv:
            yield NOT_SERVING
            threading.Event().wait()
        # A broker never refuses the health watch of a connection.
        if method != WATCH and method not in self.refused:
            self.refused.add(method)
            context.set_trailing_metadata([("grpc-retry-pushback-ms", "1")])
            reading = method.startswith("/kelda.v1.ConsumeService/")
            context.abort(grpc.StatusCode.UNAVAILABLE if reading else grpc.StatusCode.RESOURCE_EXHAUSTED, "busy")
        try:
            yield from self.broker.unary_stream(method)(request)
        except grpc.RpcError as error:
            context.abort(error.code(), error.details())


server = grpc.server(ThreadPoolExecutor(), handlers=[Busy(sys.argv[1])])
print(server.add_insecure_port("127.0.0.1:0"), flush=True)
server.start()
server.wait_for_termination()
