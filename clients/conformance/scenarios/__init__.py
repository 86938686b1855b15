"""The scenarios, in the order of the table."""

from . import vectors, basics, producing, reading, nodes, groups, endings, handlers, adapting, features, typed, security, outlasting, agreeing, declaring, keys, compacted, tiered, transactions, mistakes, slow_links, proxies  # noqa: F401  # isort: skip
from .registry import SCENARIOS

__all__ = ["SCENARIOS"]
