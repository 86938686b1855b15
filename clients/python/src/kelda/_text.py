"""Text as people type and save it: with a byte order mark, CRLF or spaces."""

import codecs
from collections.abc import Sequence


def decode(data: bytes) -> str:
    """Returns the text of a file: UTF-16 if its byte order mark says so, otherwise UTF-8."""
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    # A UnicodeDecodeError would hold the text, which may be a token.
    return data.decode("utf-16" if is_utf16 else "utf-8", errors="replace")


def trim(text: str) -> str:
    """Returns the text without the white space and the byte order mark around it."""
    return text.strip().strip("\ufeff").strip()


def entries(lists: str | Sequence[str]) -> list[str]:
    """Returns the entries of lists that have commas or line breaks between them."""
    joined = lists if isinstance(lists, str) else ",".join(lists)
    return [entry for entry in map(trim, joined.replace("\n", ",").split(",")) if entry]
