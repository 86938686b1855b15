#!/bin/sh
# `make driver` copies this to build/driver.
build=$(cd "$(dirname "$0")" && pwd)
PYTHONPATH=$build/../src exec "$build/venv/bin/python" "$build/../conformance/driver.py"
