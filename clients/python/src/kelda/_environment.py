"""The variables with which the command line finds its cluster."""

import os
from typing import TypedDict

from kelda._net import address
from kelda._net.credentials import File, Tls
from kelda._text import trim
from kelda.errors._base import InvalidArgumentError, require


class Connection(TypedDict):
    """Arguments of a client."""

    servers: list[str]
    tls: Tls | None
    token: str | None
    token_file: File | None


def connection(tls: Tls | None, token: str | None, token_file: File | None) -> Connection:
    """Takes from the environment what the caller has not given."""
    tls = tls or _tls()
    try:
        servers, tls = address.parse(os.environ.get("KELDA_SERVER", "127.0.0.1:8080"), tls)
    except InvalidArgumentError as error:
        raise InvalidArgumentError(f"KELDA_SERVER: {error}") from None
    if token is None and token_file is None:
        token = _variable("KELDA_TOKEN")
        require(
            not (token and _variable("KELDA_TOKEN_FILE")),
            "KELDA_TOKEN and KELDA_TOKEN_FILE are both set: unset one of them",
        )
        token_file = _file("KELDA_TOKEN_FILE")
        require(
            not (token or token_file) or tls is not None or all(map(address.is_loopback, servers)),
            f"the token of {'KELDA_TOKEN' if token else 'KELDA_TOKEN_FILE'} is not sent to another machine "
            "without TLS: set KELDA_CA_FILE, or use an https:// address",
        )
    return Connection(servers=servers, tls=tls, token=token, token_file=token_file)


def _tls() -> Tls | None:
    ca, cert, key = _file("KELDA_CA_FILE"), _file("KELDA_CERT_FILE"), _file("KELDA_KEY_FILE")
    require((cert is None) == (key is None), "set both KELDA_CERT_FILE and KELDA_KEY_FILE, or neither")
    return Tls(ca_file=ca, cert_file=cert, key_file=key) if ca or cert else None


def _file(name: str) -> str | None:
    path = _variable(name)
    if path is not None and not os.path.lexists(path):
        # No shell has expanded a file of variables, such as that of systemd.
        first, _, rest = path.partition("/")
        if first in {"~", "$HOME", "${HOME}"}:
            path = os.path.expanduser(f"~/{rest}")
    # The error does not show the value, which may be a secret in place of its file.
    require(path is None or os.path.exists(path), f"{name} must be the name of a file that exists")
    return path


def _variable(name: str) -> str | None:
    return trim(os.environ.get(name, "")) or None
