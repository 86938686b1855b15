#!/usr/bin/env bash
# The driver of kcat. drivers.py describes its commands.
set -euo pipefail
options=(-b "$2")
[[ -z ${SCRAM_USER:-} ]] || options+=(-X security.protocol=SASL_SSL -X "ssl.ca.location=$CA_FILE"
    -X sasl.mechanism=SCRAM-SHA-512 -X "sasl.username=$SCRAM_USER" -X "sasl.password=$SCRAM_PASSWORD")
case $1 in
produce) exec kcat "${options[@]}" -P -t "$3" ;;
consume) exec kcat "${options[@]}" -u -q -X auto.offset.reset=earliest -G "$4" "$3" ;;
esac
