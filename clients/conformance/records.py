"""Records in the form of the driver's protocol."""

from wire import b64, unb64


def record(value, key=None, **more):
    return {"key": b64(key), "value": b64(value), **more}


def numbered(start, end):
    """The texts of the numbers in [start, end)."""
    return [str(number) for number in range(start, end)]


def value(it):
    return unb64(it["value"]).decode()


def values(records):
    return [value(it) for it in records]


def place(it):
    return it.get("partition"), it.get("offset")


def content(it, timestamp=True):
    """A record without its place, in a form that can be compared."""
    headers = [(header["key"], header.get("value") or "") for header in it.get("headers") or []]
    return it.get("key"), it.get("value"), headers, it.get("timestamp_ms") if timestamp else None


def contents(actual, expected):
    """Both lists, to be compared. A record that is expected without a timestamp may have any."""
    timed = [it.get("timestamp_ms") is not None for it in expected] + [False] * len(actual)
    return list(map(content, actual, timed)), list(map(content, expected))


def from_command_line(it):
    """Converts a line of `kelda consume -o json`."""

    def data(owner, name):
        return owner.get(f"{name}_base64") or b64(owner.get(name))

    headers = [{"key": header["key"], "value": data(header, "value")} for header in it.get("headers", [])]
    return {**it, "key": data(it, "key"), "value": data(it, "value"), "headers": headers}
