from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from types import UnionType

from google.protobuf.message import DecodeError
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc import StatusCode

_CODES = {code.value[0]: code for code in StatusCode}
_RETRYABLE = (StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED, StatusCode.RESOURCE_EXHAUSTED)
_BY_REASON: dict[str, type["KeldaError"]] = {}


class KeldaError(Exception):
    """An error of the broker or of the client. A reason that this version does not know has this class."""

    code: StatusCode = StatusCode.UNKNOWN
    """The gRPC code."""
    reason: str | None = None
    """The broker's reason, such as `UNKNOWN_TOPIC`. Errors of the client or of a proxy have none."""
    retryable: bool = False
    """Whether the same call may succeed later. The client has already repeated it as far as it may."""
    retry_after: float | None = None
    """Seconds that the broker asks the caller to wait."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.metadata: Mapping[str, str] = {}
        """Facts about the error. The class of each reason lists their keys."""

    def __init_subclass__(cls) -> None:
        if cls.reason is not None:
            _BY_REASON.setdefault(cls.reason, cls)

    @staticmethod
    def from_status(status: Status) -> "KeldaError":
        """Returns the error for a `google.rpc.Status`. It skips details that it cannot decode."""
        info, retry = ErrorInfo(), RetryInfo()
        for detail in status.details:
            with suppress(DecodeError):
                if not info.reason:
                    detail.Unpack(info)
                detail.Unpack(retry)
        code = _CODES.get(status.code, StatusCode.UNKNOWN)
        known = _BY_REASON.get(info.reason) if info.domain == "kelda" else None
        plain = KeldaError if info.reason else _WITHOUT_REASON.get(code, KeldaError)
        error = (known or plain)(status.message)
        error.code = code
        error.reason = info.reason or None
        error.retryable = known.retryable if known else code in _RETRYABLE
        error.metadata = dict(info.metadata)
        if retry.HasField("retry_delay"):
            error.retry_after = max(0.0, retry.retry_delay.seconds + retry.retry_delay.nanos / 1e9)
        return error


class TimedOutError(KeldaError, TimeoutError):
    """No answer came in time. The call or the record may have taken effect."""

    code = StatusCode.DEADLINE_EXCEEDED
    retryable = True


class UnavailableError(KeldaError, ConnectionError):
    """No node answers, or the connection broke."""

    code = StatusCode.UNAVAILABLE
    retryable = True


class ClosedError(KeldaError):
    """The object is not open, or a close gave the record up. Such a record may have been written."""

    code = StatusCode.CANCELLED


class DataLossError(KeldaError):
    """A batch cannot be unpacked."""

    code = StatusCode.DATA_LOSS


class InvalidArgumentError(KeldaError, ValueError):
    """The client refuses a record, a position or an option."""

    code = StatusCode.INVALID_ARGUMENT


class WrongTypeError(InvalidArgumentError, TypeError):
    """An argument has a wrong type or shape."""


class UnsupportedRuntimeError(KeldaError, RuntimeError):
    """gRPC cannot work here: after a fork, under gevent, or on another event loop than that of the client."""

    code = StatusCode.FAILED_PRECONDITION


@dataclass(frozen=True)
class Violation:
    """The first fault of a record that the schema of its topic refuses."""

    field: str
    """A path such as `items[2].sku`. It is empty for the value as a whole."""
    rule: str
    """The id of the rule, such as `string.min_len`."""
    cause: str
    """The cause in words."""


class ViolationError(KeldaError):
    """The base of the generated `InvalidRecordError`."""

    @property
    def violation(self) -> Violation:
        """The fault of the record, which is not written."""
        return Violation(*(self.metadata.get(key, "") for key in ("field", "rule", "cause")))


class RevisionError(KeldaError):
    """The base of the generated `RevisionMismatchError`."""

    @property
    def revision(self) -> int | None:
        """The present revision of the key, or None if the key is absent."""
        text = self.metadata.get("revision", "")
        return int(text) if text.isdecimal() else None


_WITHOUT_REASON: dict[StatusCode, type[KeldaError]] = {
    kind.code: kind for kind in (TimedOutError, UnavailableError)
}


def require(condition: bool, message: str) -> None:
    """Refuses an argument unless the condition holds."""
    if not condition:
        raise InvalidArgumentError(message)


def require_type(value: object, kind: type | UnionType, name: str) -> None:
    """Refuses an argument of another type."""
    if not isinstance(value, kind):
        raise WrongTypeError(f"{name} must be {getattr(kind, '__name__', kind)}, not {type(value).__name__}")


def ignored_error(feature: str) -> KeldaError:
    """Returns the error for a part of a request that the answer does not confirm."""
    left = "; the topic now exists without it" if feature == "schema" else ""
    error = KeldaError(f"the broker is too old, and has ignored the {feature}{left}: upgrade all nodes")
    error.code = StatusCode.UNIMPLEMENTED
    return error


def protocol_error(detail: str) -> KeldaError:
    """Returns the error for a message that the contract does not allow."""
    error = KeldaError(f"the broker broke the protocol: {detail}")
    error.code = StatusCode.INTERNAL
    return error
