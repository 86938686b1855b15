"""Addresses of nodes, as the command line takes them."""

import ipaddress
import re
from collections.abc import Sequence

from kelda._net.credentials import Tls
from kelda._text import entries
from kelda.errors._base import InvalidArgumentError, require

_ADDRESS = re.compile(r"(?:(https?)://)?((?:\[[^]\s]+\]|[^:/\s]+):[0-9]+)/?")


def parse(servers: str | Sequence[str], tls: Tls | None) -> tuple[list[str], Tls | None]:
    """Returns the addresses as `host:port`, and the TLS that they need."""
    addresses, schemes = [], set()
    for entry in entries(servers):
        if (match := _ADDRESS.fullmatch(entry)) is None:
            forms = "host:8080, [::1]:8080 or https://host:8080"
            raise InvalidArgumentError(f"the address {entry!r} must look like {forms}")
        schemes.add(match[1])
        addresses.append(match[2])
    require(bool(addresses), "give at least one server")
    if tls is None and "https" in schemes:
        tls = Tls()
    require(tls is None or "http" not in schemes, "an address is plain, but TLS is on: leave out http://")
    return addresses, tls


def is_loopback(address: str) -> bool:
    """Goes by the text alone, since a name may resolve differently the next time."""
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"
