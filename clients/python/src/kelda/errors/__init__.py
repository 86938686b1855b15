"""Errors: a class for each reason of the broker, and some for errors without a reason.

All derive from `KeldaError`. Catch them by class, never by message.
"""

from kelda.errors import _reasons
from kelda.errors._base import (
    ClosedError,
    DataLossError,
    InvalidArgumentError,
    KeldaError,
    TimedOutError,
    UnavailableError,
    UnsupportedRuntimeError,
    WrongTypeError,
)
from kelda.errors._reasons import *  # noqa: F403

__all__ = [
    "ClosedError",
    "DataLossError",
    "InvalidArgumentError",
    "KeldaError",
    "TimedOutError",
    "UnavailableError",
    "UnsupportedRuntimeError",
    "WrongTypeError",
]
__all__ += _reasons.__all__
