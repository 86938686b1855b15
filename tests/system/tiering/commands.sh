#!/bin/sh
# A transcript for commands.rs, on a node with a store.
write() { echo "topics: {t: {$1}}" >kelda.yaml; }
kelda topic create t --tiered --local-retention 1m >/dev/null
#> note: retention still deletes records after 7d, in both tiers: --retention forever keeps them
kelda topic describe t | grep '^tiered\|^local' | xargs
#> tiered: true local retention: 1m local bytes limit: unlimited
kelda export >exported.yaml
kelda apply -f exported.yaml --dry-run >/dev/null

# A file from before tiering leaves it on.
write 'retention: forever'
kelda apply -f kelda.yaml 2>&1 | grep -o 'keeps tiered: true'
#> keeps tiered: true
kelda export | grep 'tiered\|retention' | xargs
#> retention: forever tiered: true local-retention: 1m
write 'compact: true'
kelda apply -f kelda.yaml --dry-run 2>&1 | grep -o 'compact and tiered.*'
#> compact and tiered exclude each other: set one to false

kelda topic create both --tiered --key-index 2>&1 | grep -o 'must be off with'
#> must be off with
kelda topic alter t --tiered=false >/dev/null
#> note: new records stay on the disks until retention deletes them; uploaded ones stay readable
kelda topic alter t --compact 2>&1 | grep -o 'a topic that has been tiered'
#> a topic that has been tiered

# A pass may end after its setting, so even a topic without compacted records is refused.
kelda topic create table --compact >/dev/null
kelda topic alter table --compact=false --tiered 2>&1 | grep -o 'has had compaction'
#> has had compaction
kelda topic alter table --compact=false >/dev/null 2>&1
kelda topic alter table --tiered 2>&1 | grep -o 'has had compaction'
#> has had compaction
