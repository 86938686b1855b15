"""Starts the runner, which shares the brokers and the form of its results with bench/clients."""

import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1] / "clients"))

import runner

sys.exit(runner.main())
