"""The client for programs without an event loop.

It has the API of `kelda`, with blocking calls, `with` and `for`. The methods `producer`, `reader`, `table`
and `member` return their object open. All sync clients share one background thread, which ends when the last
of them closes. Threads may share a client or a producer, but not a reader. A client may be made before a
fork, but only used after it.
"""

from kelda.sync._admin import Admin, Schedules
from kelda.sync._client import Client
from kelda.sync._handlers import stop_signal
from kelda.sync._streams import Delivery, Member, Producer, Reader
from kelda.sync._tables import KeyValue, Table

__all__ = [
    "Admin",
    "Client",
    "Delivery",
    "KeyValue",
    "Member",
    "Producer",
    "Reader",
    "Schedules",
    "Table",
    "stop_signal",
]
