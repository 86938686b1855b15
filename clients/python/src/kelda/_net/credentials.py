import os
import ssl
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

import grpc

from kelda._text import decode, trim
from kelda.errors._base import require

File = str | os.PathLike[str]

_TOKEN_AGE_MAX = 1.0


@dataclass(frozen=True, kw_only=True)
class Tls:
    """Turns TLS on. The files are PEM, and the client reads them once."""

    ca_file: File | None = None
    """Certificates to trust. None: those of the system, or gRPC's own where Python finds no such file."""
    cert_file: File | None = None
    """The client's certificate chain, if the server asks for one."""
    key_file: File | None = None
    """The key of that certificate."""


def channel_credentials(tls: Tls) -> grpc.ChannelCredentials:
    """Reads the files."""
    require((tls.cert_file is None) == (tls.key_file is None), "give both cert_file and key_file, or neither")
    files = (tls.ca_file or ssl.get_default_verify_paths().cafile, tls.key_file, tls.cert_file)
    roots, key, chain = (Path(file).read_bytes() if file else None for file in files)
    # gRPC would trust its own roots instead.
    require(tls.ca_file is None or bool(tls.ca_file and roots), "ca_file is empty")
    return grpc.ssl_channel_credentials(roots, key, chain)


Metadata = tuple[tuple[str, str], ...]


class Token:
    """The bearer token, if there is one."""

    def __init__(self, text: str | None, file: File | None) -> None:
        require(text is None or file is None, "give token or token_file, not both")
        self._file = None if file is None else Path(file)
        if self._file is not None:
            text = decode(self._file.read_bytes())
        self._metadata = () if text is None else _bearer(text)
        self._read_at = monotonic()

    def metadata(self, *, fresh: bool = False) -> Metadata:
        """Returns the metadata for a call."""
        if self._file is not None and (fresh or monotonic() >= self._read_at + _TOKEN_AGE_MAX):
            self._read_at = monotonic()
            # A file that is being replaced may be missing or empty for a moment.
            with suppress(OSError, ValueError):
                self._metadata = _bearer(decode(self._file.read_bytes()))
        return self._metadata


def _bearer(text: str) -> Metadata:
    token = trim(text)
    require(bool(token) and token.isascii() and token.isprintable(), "a token must be one line of ASCII")
    return (("authorization", f"Bearer {token}"),)
