"""How far ahead a topic lets records be scheduled."""

import math
from time import monotonic, time

from kelda._net.transport import Transport
from kelda._values import DELAY_MS_MAX
from kelda.errors import KeldaError
from kelda.errors._base import require
from kelda.v1.topic_service_pb2 import GetTopicRequest

_AGE_MAX = 60.0
_AGE_MAX_TO_REFUSE = 1.0
_TIMEOUT = 10.0


class Horizon:
    """The broker refuses a whole batch for one record beyond the retention, which no welcome has."""

    def __init__(self, transport: Transport, topic: str) -> None:
        self._transport = transport
        self._topic = topic
        self._ahead_ms = DELAY_MS_MAX
        self._read_at = -math.inf

    def forget(self) -> None:
        """Notes that the topic may have changed."""
        self._read_at = -math.inf

    def allows(self, deliver_at_ms: int) -> bool:
        """Whether the time is known to fit. Any thread may ask."""
        ahead_ms = deliver_at_ms - time() * 1000
        return ahead_ms <= 0 or (ahead_ms <= self._ahead_ms and monotonic() < self._read_at + _AGE_MAX)

    async def check(self, deliver_at_ms: int) -> None:
        """Refuses a time that does not fit. It asks the broker if that is due."""
        if self.allows(deliver_at_ms):
            return
        if monotonic() >= self._read_at + _AGE_MAX_TO_REFUSE:
            self._ahead_ms, self._read_at = await self._read(), monotonic()
        require(
            deliver_at_ms - time() * 1000 <= self._ahead_ms,
            f"the record is due in more than {self._ahead_ms / 1000:.0f} s, after which {self._topic} "
            "deletes it: give an earlier time, or raise the retention of the topic",
        )

    async def _read(self) -> int:
        request = GetTopicRequest(name=self._topic)
        try:
            answer = await self._transport.call(lambda it: it.topics.GetTopic, request, timeout=_TIMEOUT)
        except KeldaError:
            # A proxy may allow only to produce. The broker still checks the record.
            return DELAY_MS_MAX
        config = answer.topic.config
        if config.retention_ms > 0 and not config.keep_until_settled:
            return min(config.retention_ms, DELAY_MS_MAX)
        return DELAY_MS_MAX
