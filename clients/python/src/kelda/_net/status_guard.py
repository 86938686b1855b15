"""Works around https://github.com/grpc/grpc/issues/36066.

A write fails if the peer has just ended the stream. Then `grpc.aio` replaces the status of the call with
INTERNAL, so a final error would look like a broken connection. No public API returns the real status.
"""

from typing import Any


def guard_status(call: Any) -> None:
    """Makes a failed write on this call wait for the real status, and leave it as it is."""
    # The attribute is private. A gRPC without it should still work.
    if hasattr(call, "_cython_call"):
        call._cython_call = _Guarded(call._cython_call)


class _Guarded:
    def __init__(self, call: object) -> None:
        self._call = call

    def __getattr__(self, name: str) -> Any:
        return getattr(self._call, name)

    def set_internal_error(self, _text: str) -> None:
        """Does nothing. If no status ever comes, the owner of the stream ends it for its silence."""
