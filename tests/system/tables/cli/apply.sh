#!/bin/sh
# A transcript for mod.rs: kelda apply and export. A dry run fails if it finds a change.
write() { echo "topics: {t: {$1}}" >kelda.yaml; }
settings() {
    kelda export >exported.yaml
    kelda apply -f exported.yaml --dry-run >/dev/null
    grep '^    ' exported.yaml | grep -v 'partitions\|replication' | xargs
}
kelda topic create t >/dev/null
kelda produce t v --key k 2>/dev/null

# The retention equals the old default, and must not follow the new one.
write 'compact: true, retention: 7d, compact-after: 1h'
kelda apply -f kelda.yaml 2>&1 | grep -o 'it has.*'
#> it has 1 record, and compact deletes all but the newest of each key: to go on, add --delete-records t
kelda apply -f kelda.yaml --delete-records t >/dev/null
settings
#> retention: 7d compact: true compact-after: 1h

write 'compact: true, key-index: true, compact-within: 90d'
kelda apply -f kelda.yaml >/dev/null
#> note: topic t keeps compact-after: 1h, since the default may delete records: write that into the file, or compact-after: 0s
settings
#> compact: true key-index: true compact-after: 1h compact-within: 90d

write 'key-index: true, partitions: 2'
kelda apply -f kelda.yaml --dry-run 2>&1 | grep -o 'with a key index.*'
#> with a key index, topic t cannot get more partitions: write partitions: 1
# The broker would refuse these two, after the earlier steps of a plan.
write 'partitions: 2'
kelda apply -f kelda.yaml --dry-run 2>&1 | grep -o 'with a key index.*'
#> with a key index, topic t cannot get more partitions: write partitions: 1
kelda topic create g.dlq >/dev/null
echo 'topics: {g.dlq: {compact: true}}' | kelda apply -f - --dry-run 2>&1 | grep -o 'a dead-letter.*'
#> a dead-letter topic cannot be a table: leave out compact
kelda topic delete g.dlq --yes >/dev/null

write ''
kelda apply -f kelda.yaml >/dev/null
#> note: topic t keeps retention: forever, since the default may delete records: write that into the file, or retention: 7d
settings
#> retention: forever
