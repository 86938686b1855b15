#!/usr/bin/env bash
# Installs the package in a fresh environment, in each way that the README names, and runs smoke.py: scripts/smoke.sh PROGRAM...
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
: "${KELDA_SERVER:?name a broker}" "${1:?name the programs of the releases}"

package=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"${PYTHON:-python3}" -m venv "$work/venv"
export PATH=$work/venv/bin:$PATH PIP_CONSTRAINT=$package/requirements-dev.txt PIP_COMPILE=false PIP_DISABLE_PIP_VERSION_CHECK=true

for heading in "From a git URL" "From a package"; do
    (cd "$work" && "$package/../follow-readme" python "$heading")
    python scripts/smoke.py
    pip uninstall --quiet --yes kelda
done

# This wheel was built from the sdist.
pip install --quiet build/dist/*.whl fastapi uvicorn
python scripts/smoke.py "$@"
