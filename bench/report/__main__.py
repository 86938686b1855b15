"""Generates the manual's page, the full tables, their chart and the README's figures from bench/results."""

import argparse
import sys
from pathlib import Path

import chart
import manual
import readme
import results
import tables

PROGRAM = "python3 -B bench/report"


def main() -> int:
    """Writes or checks the four files; returns the exit code."""
    parser = argparse.ArgumentParser(prog=PROGRAM, description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if one is stale")
    check = parser.parse_args().check
    root = Path(__file__).resolve().parents[2]
    try:
        measured = results.load(root / "bench/results")
        texts = {
            "docs/reference/benchmarks.md": manual.render(measured),
            "bench/results.md": tables.render(measured),
            "bench/peers.svg": chart.render(results.current(measured)),
            "README.md": readme.render((root / "README.md").read_text("utf-8"), measured),
        }
    except results.ReportError as error:
        print(error, file=sys.stderr)
        return 1
    code = 0
    for name, text in texts.items():
        file = root / name
        if file.exists() and file.read_text("utf-8") == text:
            continue
        if check:
            print(f"{name} is stale: run `{PROGRAM}`", file=sys.stderr)
            code = 1
        else:
            file.write_text(text, "utf-8")
            print(f"wrote {name}")
    return code


if __name__ == "__main__":
    sys.exit(main())
