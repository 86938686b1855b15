"""Lets griffe compare the public API with a release: api.py RELEASED_SOURCES SOURCES."""

import sys

import griffe


def is_allowed(change: griffe.Breakage) -> bool:
    """Whether this is a new value of a version, or of the descriptor of a proto file."""
    is_value = change.kind is griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    return is_value and change.obj.name in {"__version__", "GRPC_GENERATED_VERSION", "DESCRIPTOR"}


released, today = (
    griffe.load("kelda", search_paths=[folder], resolve_aliases=True) for folder in sys.argv[1:]
)
breaks = [it.explain() for it in griffe.find_breaking_changes(released, today) if not is_allowed(it)]
sys.exit("\n".join(breaks) or None)
