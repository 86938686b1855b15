#!/bin/sh
# A transcript for mod.rs: apply, export, backup and restore.
write() { echo "{prefix: t, topics: {t: {}}, schedules: {t: {$1}}}" >kelda.yaml; }

write 'a: {cron: "0 0 30 2 *"}'
kelda apply 2>&1 | grep -o 'no change.*\|must match.*'
#> no change was made
#> must match a time in the next 10 years
write 'a: {cron: "@yearly", value: " x "}'
kelda apply | grep '^+'
#> + create topic t
#> + create schedule t/a

# A pause by an operator is no difference, and outlasts a change.
quiet kelda schedule pause t a
kelda apply --dry-run
#> no changes: the cluster matches kelda.yaml
write 'a: {cron: "@yearly", value: " x ", time-zone: Asia/Tokyo}'
kelda apply
#> ~ update schedule t/a
#>     time-zone: UTC -> Asia/Tokyo
#> 1 change made
quiet kelda schedule set t b '{"n": 1}' --every 366d --key '' -H z=1 -H y=null --ttl 1h --grace 90500ms --missed-ticks all
kelda export >before.yaml
kelda apply -f before.yaml --dry-run
#> no changes: the cluster matches before.yaml

quiet kelda backup create ./backups
kelda apply --prune
#> - delete schedule t/b
#> 1 change made
quiet kelda topic delete t --yes
kelda backup restore ./backups 2>&1 | grep schedule
#> note: restored 2 schedules; the ticks since the backup get no jobs
kelda export | cmp - before.yaml
field t paused
#> true false
kelda backup restore ./backups --topic t --as copy 2>&1 | grep -o 'schedule .* is paused'
#> schedule copy/b is paused
field copy paused
#> true true
