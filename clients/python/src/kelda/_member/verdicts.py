"""Queues: the settlement for the outcome of a handler."""

from typing import NamedTuple

from kelda._member.call import Call
from kelda._member.handler import NackError, RejectError
from kelda.v1 import group_pb2

# The broker keeps no more of a detail.
_DETAIL_BYTES_MAX = 256


class Verdict(NamedTuple):
    """The fields of a `Settlement` that do not name its records."""

    action: group_pb2.SettleAction.ValueType
    detail: str = ""
    duration_ms: int | None = None
    batch_failed: bool | None = None


ACK = Verdict(group_pb2.SETTLE_ACTION_ACK)
RELEASE = Verdict(group_pb2.SETTLE_ACTION_RELEASE)


def judge(call: Call, error: BaseException) -> Verdict:
    """Returns the verdict for all records of a handler that has raised."""
    is_batch = len(call.jobs) > 1
    if isinstance(error, RejectError) and not is_batch:
        return Verdict(group_pb2.SETTLE_ACTION_REJECT, _detail("", error))
    is_own_failure = call.is_overdue or call.is_stopper or isinstance(error, NackError | RejectError)
    if call.is_cancelled or (call.is_signalled and not is_own_failure):
        return RELEASE
    delay_ms = round(error.delay * 1000) if isinstance(error, NackError) and error.delay is not None else None
    return Verdict(
        group_pb2.SETTLE_ACTION_NACK, _detail(f"{type(error).__name__}: ", error), delay_ms, is_batch
    )


def _detail(prefix: str, error: BaseException) -> str:
    try:
        text = prefix + str(error)
    except Exception:
        # Otherwise its record would never be settled.
        text = prefix
    return text.encode(errors="replace")[:_DETAIL_BYTES_MAX].decode(errors="ignore")
