"""Guards the contracts of the releases. Run it at the top of the repository, with buf on the PATH.

python3 tools/baseline check           compares the protos with the baseline of each release
python3 tools/baseline record COMMIT   records the baseline of a new release
"""

import subprocess
import sys

import contract
import frozen


def check() -> list[str]:
    # A comparison with a changed baseline would mean nothing.
    return frozen.problems() or contract.problems(frozen.baselines())


def record(commit: str) -> list[str]:
    release = frozen.git("rev-parse", "--verify", "--end-of-options", f"{commit}^{{commit}}")[:7]
    baseline = frozen.FOLDER / f"{release}.binpb"
    if baseline.exists() or baseline in frozen.recorded():
        return [f"{baseline}: this release has its baseline, and a baseline is never renewed"]
    contract.build(release, baseline)
    frozen.add(baseline)
    contract.mark_released(baseline)
    print(f"recorded {baseline}: commit {frozen.FOLDER}")
    return []


def main() -> int:
    try:
        match sys.argv[1:]:
            case ["check"]:
                problems = check()
            case ["record", commit] if commit:
                problems = record(commit)
            case _:
                print(__doc__, file=sys.stderr)
                return 2
    except (OSError, subprocess.CalledProcessError) as error:
        problems = [str(error)]
    for problem in problems:
        print(problem, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
