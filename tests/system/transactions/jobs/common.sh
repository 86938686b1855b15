#!/bin/sh
# Functions for the transcripts of mod.rs.
quiet() { "$@" >log 2>&1 || cat log; }
# listed PATTERN: waits until the list of schedules has it.
listed() { until kelda schedule list | grep -q "$1"; do sleep 0.2; done; }
# field TOPIC NAME: this field of each schedule.
field() { kelda schedule list "$1" -o json | grep -o "\"$2\": *[^,}]*" | cut -d: -f2- | xargs; }
