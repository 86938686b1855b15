"""The clusters, processes and checks of clients/conformance."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "clients/conformance"))

import checks
import machine
from checks import Failure, all_of, require, same, soon, until
from cluster import NAMES, NODES, Cluster, lag
from records import value
from secure import SecureCluster

# KafkaJS needs up to a minute to replace its coordinator, and JVMs start slowly on a busy machine.
checks.PATIENCE_SECONDS = 180

__all__ = [
    "NAMES", "NODES", "Cluster", "Failure", "SecureCluster",
    "all_of", "lag", "machine", "require", "same", "soon", "until", "value",
]  # fmt: skip
