"""The options that a member and the creation of a consumer group share."""

import re
from collections.abc import Sequence
from typing import Literal

from kelda.errors._base import InvalidArgumentError, WrongTypeError, require
from kelda.v1.group_pb2 import (
    GROUP_MODE_LOG,
    GROUP_MODE_QUEUE,
    GROUP_MODE_QUEUE_BY_KEY,
    GroupMode,
    GroupTopics,
    QueueConfig,
)

Mode = Literal["log", "queue", "queue_by_key", "queue-by-key"]
"""How the members of a consumer group share records. The spellings of the other libraries work too."""

_MODES = {"log": GROUP_MODE_LOG, "queue": GROUP_MODE_QUEUE, "queuebykey": GROUP_MODE_QUEUE_BY_KEY}


def parse_mode(text: str) -> GroupMode.ValueType:
    """Returns the mode of any spelling."""
    name = re.sub("[-_]", "", text.lower()).removeprefix("groupmode") if isinstance(text, str) else ""
    if name not in _MODES:
        raise InvalidArgumentError("mode must be log, queue or queue_by_key")
    return _MODES[name]


def group_topics(topics: str | Sequence[str], prefix: str = "") -> GroupTopics:
    """Returns the message for one name or several."""
    return GroupTopics(names=[topics] if isinstance(topics, str) else topics, prefix=prefix)


def queue_config(
    lease: float | None, attempts_max: int | None, retry_delay: float | None, rest: QueueConfig | None = None
) -> QueueConfig | None:
    """Returns only the values that are given, since the broker takes each as a wish."""
    config = QueueConfig()
    if rest is not None:
        config.CopyFrom(rest)
    config.MergeFrom(
        QueueConfig(
            lease_ms=to_ms(lease, "lease"),
            attempts_max=attempts_max,
            retry_delay_ms=to_ms(retry_delay, "retry_delay"),
        )
    )
    return config if config.ListFields() else None


def to_ms(seconds: float | None, name: str) -> int | None:
    """Converts the option of this name."""
    if seconds is None:
        return None
    if not hasattr(seconds, "__float__"):
        raise WrongTypeError(f"{name} must be a number of seconds, not {type(seconds).__name__}")
    require(0 <= seconds * 1000 < 2**31, f"{name} is out of range")
    return round(seconds * 1000)
