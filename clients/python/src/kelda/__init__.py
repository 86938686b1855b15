"""The asyncio client of Kelda, a partitioned, replicated log.

Start with `Client`. Open its producers, readers and members with `async with`, or with `await` and a later
`close`. `kelda.sync` has the same API for programs without an event loop. Durations are seconds, unless
their name ends in `_ms`. The logger `kelda` warns of waits, gaps, failed records and failed handlers.

A later version may add fields to `Record`, `Gap`, `Partition`, `Position`, `Tls` and the messages of
`kelda.v1`, values to enums and literal types, and classes to `kelda.errors`. Use attributes by name, give a
`match` a `case _`, and catch `KeldaError` last. `Receipt` is a tuple, and gains nothing.
"""

from kelda import batch, errors, sync, testing
from kelda._admin import Admin
from kelda._append import Appended, NewRecord
from kelda._client import Client
from kelda._group_options import Mode
from kelda._member.call import Partition
from kelda._member.handler import BatchHandler, NackError, RejectError, Transform, stop_signal
from kelda._member.member import Member
from kelda._net.credentials import Tls
from kelda._position import Position, Start
from kelda._producer.delivery import Delivery, Receipt
from kelda._producer.producer import Producer
from kelda._reader.progress import Gap
from kelda._reader.reader import Reader
from kelda._record import Record
from kelda._schedules import Schedules
from kelda._tables.entry import Current, Entry
from kelda._tables.key_value import KeyValue
from kelda._tables.table import Table
from kelda._transaction import Output
from kelda._values import json_value
from kelda._version import __version__ as __version__
from kelda.errors import KeldaError
from kelda.errors._base import Violation

__all__ = [
    "Admin",
    "Appended",
    "BatchHandler",
    "Client",
    "Current",
    "Delivery",
    "Entry",
    "Gap",
    "KeldaError",
    "KeyValue",
    "Member",
    "Mode",
    "NackError",
    "NewRecord",
    "Output",
    "Partition",
    "Position",
    "Producer",
    "Reader",
    "Receipt",
    "Record",
    "RejectError",
    "Schedules",
    "Start",
    "Table",
    "Tls",
    "Transform",
    "Violation",
    "batch",
    "errors",
    "json_value",
    "stop_signal",
    "sync",
    "testing",
]
