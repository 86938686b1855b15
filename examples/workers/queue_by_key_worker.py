"""A member of a consumer group in QUEUE_BY_KEY mode: queue_by_key_worker.py HOST:PORT[,HOST:PORT...] GROUP TOPIC

The broker keeps the order of each key, so only the mode differs from queue_worker.py.
"""

import sys

from kelda.v1.group_pb2 import GROUP_MODE_QUEUE_BY_KEY
from queue_worker import Worker, handle

if len(sys.argv) != 4:
    sys.exit(__doc__)
Worker(sys.argv[2], sys.argv[3], GROUP_MODE_QUEUE_BY_KEY, handle).run(sys.argv[1].split(","))
