"""Names the proxy and its setting in errors that gRPC describes only in terms of HTTP/2."""

import re

_STATUS = re.compile(r"http2 header with status: (\d{3})")
# The broker refuses streams with other codes.
_RESET = re.compile(r"RST_STREAM with error code [0128]\b")
_HTTP_1 = re.compile(r"http1\.x server|Expected SETTINGS frame|missing selected ALPN", re.IGNORECASE)
_TIMEOUTS = (
    "grpc_read_timeout and client_body_timeout in nginx, or timeout server and timeout client in HAProxy"
)
_ADVICE = {
    "408": f"raise {_TIMEOUTS}",
    "413": "the request exceeds its limit: raise that, such as client_max_body_size in nginx",
    "502": "it reaches no node over HTTP/2: check grpc_pass in nginx, or `proto h2` in HAProxy",
    "503": "it has no node that serves: check its backends",
    "504": f"no node has answered it in time: check its backends, or raise {_TIMEOUTS}",
}
_CUT = (
    f"the stream was reset, probably by a proxy: check its limits, such as client_max_body_size, {_TIMEOUTS}"
)
_NO_HTTP_2 = "the peer does not speak HTTP/2; if it is a proxy, set http2 in nginx, or `proto h2` in HAProxy"


def explain(details: str) -> str:
    """Returns the text for a failure that has no status of the broker."""
    if status := _STATUS.search(details):
        advice = _ADVICE.get(status[1], "check that it passes gRPC on to the nodes")
        return f"a proxy answered with HTTP {status[1]}; {advice}"
    if _HTTP_1.search(details):
        return f"{_NO_HTTP_2} ({details})"
    return f"{_CUT} ({details})" if _RESET.search(details) else details


def is_too_large(error: Exception) -> bool:
    """Whether a proxy has refused the size of a request, so that no repeat can pass."""
    return _ADVICE["413"] in str(error)


def is_cut(error: Exception) -> bool:
    """Whether something between the client and the broker has ended a stream, but not its connection."""
    return _CUT in str(error)
