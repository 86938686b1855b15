"""Runs all checks, also after one has failed, so that one run shows every finding. Started by tools/lint."""

import os
import sys

from checks import CHECKS
from languages import EXEMPT, survey


def main() -> int:
    os.chdir(sys.argv[1])
    found = survey()
    for problem in found.problems:
        print(problem)
    failed = ["coverage"] if found.problems else []
    for name, language, check in CHECKS:
        if files := found.files.get(language):
            print(f"-- {name}", flush=True)
            if not check(files):
                failed.append(name)
    if failed:
        print(f"tools/lint: failed: {', '.join(failed)}", file=sys.stderr)
        return 1
    checked = sum(map(len, found.files.values()))
    print(f"no findings in {checked} files; those in {EXEMPT} were not checked")
    return 0


if __name__ == "__main__":
    sys.exit(main())
