"""Lets griffe compare the public API with a release: api.py RELEASED_SOURCES SOURCES."""

import sys

import griffe


def is_allowed(change: griffe.Breakage) -> bool:
    """Whether this is a new value of a version, of a proto file's descriptor, or of a `Literal`."""
    if change.kind is griffe.BreakageKind.PARAMETER_CHANGED_DEFAULT:
        # The number is the same.
        return str(change.new_value.default) == f"Default({change.old_value.default})"
    if change.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE:
        return False
    old, new = str(change.old_value), str(change.new_value)
    if old.startswith("Literal["):
        return new.startswith(f"{old[:-1]}, ")
    return change.obj.name in {"__version__", "GRPC_GENERATED_VERSION", "DESCRIPTOR"}


released, today = (
    griffe.load("kelda", search_paths=[folder], resolve_aliases=True) for folder in sys.argv[1:]
)
breaks = [it.explain() for it in griffe.find_breaking_changes(released, today) if not is_allowed(it)]
if list(released["Receipt"].attributes) != list(today["Receipt"].attributes):
    breaks.append("Receipt has other fields, and programs unpack it")
sys.exit("\n".join(breaks) or None)
