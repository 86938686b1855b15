#!/bin/sh
# A transcript for mod.rs, as the administrator of a secured node.
token() { quiet kelda auth token create "$@" --token-out "$1.token"; }
by() { who=$1 && shift && KELDA_TOKEN=$(cat "$who.token") kelda "$@" 2>&1; }
quiet kelda topic create t
token anna --produce t
token bert --produce t
token other --produce elsewhere
token operator --manage t --produce t --monitor
quiet by anna schedule set t a secret --every 1s

by anna schedule list -o json | grep -o secret
#> secret
by bert schedule list -o json | grep -o 'secret\|anna\|interval_ms'
#> interval_ms
by other schedule list
#> no schedules: create one with kelda schedule set
(by bert schedule delete t a || by bert schedule set t a --every 1h) | grep -c 'token:bert --manage t'
#> 2

quiet kelda auth revoke anna --produce t
listed 'creator token:anna lacks produce'
quiet kelda auth grant anna --produce t
listed active
quiet kelda auth token revoke anna
listed failing

# A restore does not lend it the rights of the caller.
quiet kelda backup create ./backups
quiet kelda topic delete t --yes
by operator backup restore ./backups --topic t | grep -o 'schedule .* is paused'
#> schedule t/a is paused
quiet kelda topic delete t --yes
quiet kelda backup restore ./backups --topic t
listed 'creator token:anna lacks produce'
field t job_count
#> 0

rm anna.token
token anna --produce t
listed active
quiet kelda quota set principal/anna bytes-in 1
listed 'fails: .*quota'
by operator schedule delete t a
#> deleted schedule a of topic t
