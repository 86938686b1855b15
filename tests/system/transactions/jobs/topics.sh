#!/bin/sh
# A transcript for mod.rs: changes of a topic below its jobs.
echo 'syntax = "proto3"; message Job { int32 n = 1; }' >job.proto
quiet kelda topic create t
quiet kelda schedule set t a 'no JSON' --every 1s
quiet kelda schema update t --proto job.proto --message Job
listed 'a of topic t fails'
kelda schedule set t a '{"m": 1}' --every 1s 2>/dev/null || echo refused
#> refused
quiet kelda schedule set t a '{"n": 1}' --every 1s
kelda consume t --from latest --follow --max 1 2>/dev/null
#> {"n":1}
field t failure
#> null

add() { kelda produce t '{"n": 2}' --group q --unique-key k | grep -o '.*added'; }
quiet kelda group create q --topic t --mode queue
add && add
#> added
#> not added
quiet kelda topic trim t --before latest
add
#> added
quiet kelda topic delete t --yes
quiet kelda topic create t
add
#> added
kelda schedule list
#> no schedules: create one with kelda schedule set
printf 'a\nb\n' | kelda produce t --group q --unique-key two || true
#> error: --unique-key takes exactly one record: give its value as an argument
kelda schedule pause t a 2>/dev/null || echo $?
#> 4
