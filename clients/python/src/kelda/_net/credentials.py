import os
import ssl
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

import grpc

from kelda._text import decode, trim
from kelda.errors._base import InvalidArgumentError, require

File = str | os.PathLike[str]
Metadata = tuple[tuple[str, str], ...]

_FILE_AGE_MAX = 1.0


@dataclass(frozen=True, kw_only=True)
class Tls:
    """Turns TLS on. The files are PEM.

    The client reads them again after a second, and after UNAUTHENTICATED. If they have changed, later calls
    and streams get new connections. While a file is broken, or the key does not fit the certificate, the last
    contents stay. If one of them is a pipe, the client reads them only once.
    """

    ca_file: File | None = None
    """Certificates to trust. None: those of the system, or gRPC's own where Python finds no such file."""
    cert_file: File | None = None
    """The client's certificate chain, if the server asks for one."""
    key_file: File | None = None
    """The key of that certificate."""


class Credentials:
    """The token and the files of TLS, which may be renewed while the client runs."""

    def __init__(self, tls: Tls | None, token: str | None, token_file: File | None) -> None:
        require(token is None or token_file is None, "give token or token_file, not both")
        self.metadata = () if token is None else _bearer(token)
        self.channel: grpc.ChannelCredentials | None = None
        self.is_renewable = token_file is not None or (tls is not None and tls.cert_file is not None)
        self._tls = tls
        self._token_file = token_file
        self._pems: list[bytes | None] = []
        self._version = 0
        self._read_at = monotonic()
        self._read_token()
        self._read_tls()

    def refresh(self, *, at_once: bool = False) -> int:
        """Reads the files if that is due. Returns a number that grows with each change."""
        if at_once or monotonic() >= self._read_at + _FILE_AGE_MAX:
            self._read_at = monotonic()
            for read in (self._read_token, self._read_tls):
                # A file that is being replaced may be missing or empty for a moment.
                with suppress(OSError, ValueError):
                    read()
        return self._version

    def _read_token(self) -> None:
        if self._token_file is None:
            return
        metadata = _bearer(decode(Path(self._token_file).read_bytes()))
        if metadata != self.metadata:
            self.metadata = metadata
            self._version += 1

    def _read_tls(self) -> None:
        if self._tls is None or (self._pems and _has_pipe(self._tls)):
            return
        if (pems := _read_pems(self._tls)) == self._pems:
            return
        roots, key, chain = pems
        _check(self._tls, roots)
        # The check has read the pair by itself, and may have seen a later one.
        if self._pems and _read_pems(self._tls) != pems:
            return
        roots = roots or _read_pem(ssl.get_default_verify_paths().cafile)
        self.channel, self._pems = grpc.ssl_channel_credentials(roots, key, chain), pems
        self._version += 1


def _has_pipe(tls: Tls) -> bool:
    """Whether a second read would find nothing, or wait for ever."""
    return any(Path(file).is_fifo() for file in (tls.ca_file, tls.key_file, tls.cert_file) if file)


def _read_pems(tls: Tls) -> list[bytes | None]:
    require((tls.cert_file is None) == (tls.key_file is None), "give both cert_file and key_file, or neither")
    return [_read_pem(file) for file in (tls.ca_file, tls.key_file, tls.cert_file)]


def _read_pem(file: File | None) -> bytes | None:
    # Only the comments in such a file have other letters.
    return trim(decode(Path(file).read_bytes())).encode("ascii", "ignore") if file else None


def _check(tls: Tls, roots: bytes | None) -> None:
    """Parses the files. gRPC does that only when it connects, and reports a node that is down."""
    # gRPC would trust its own roots instead.
    require(tls.ca_file is None or bool(roots), "ca_file is empty")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if roots:
            context.load_verify_locations(cadata=roots.decode())
    except ssl.SSLError as cause:
        raise InvalidArgumentError(f"{tls.ca_file} has no certificate in PEM") from cause
    try:
        if tls.cert_file and not _has_pipe(tls):
            # Without a password, OpenSSL would ask the terminal for one.
            context.load_cert_chain(tls.cert_file, tls.key_file, password="")
    except ssl.SSLError as cause:
        message = f"{tls.cert_file} and {tls.key_file} are not a certificate and its key in PEM"
        raise InvalidArgumentError(message) from cause


def _bearer(text: str) -> Metadata:
    token = trim(text)
    require(bool(token) and token.isascii() and token.isprintable(), "a token must be one line of ASCII")
    return (("authorization", f"Bearer {token}"),)
