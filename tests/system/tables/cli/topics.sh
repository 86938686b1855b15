#!/bin/sh
# A transcript for mod.rs: the other commands on a table.
fill() { (echo a:1; echo b:1; seq 100 | sed s/^/c:/; seq 100 | sed s/^/d:/) | kelda produce "$@" -K : 2>/dev/null; }
records() { kelda topic describe "$1" | awk 'END { print $6 }'; }

kelda topic create t --retention 1d >/dev/null
fill t
kelda topic alter t --compact >/dev/null
#> note: compaction will delete the records that a later one with the same key replaces, also existing ones
#> note: retention still deletes each key 1d after its last write: --retention forever keeps it
kelda topic compact t
#> compacted topic t: it has 4 records
kelda produce t keyless 2>&1 | grep -o 'give each.*separator'
#> give each record a key, as with --key or --key-separator
kelda produce t 1 --key e 2>/dev/null
for last in 1 2 3 4 9; do kelda consume t --last $last --format '%o '; echo; done
#> 202
#> 201 202
#> 101 201 202
#> 1 101 201 202
#> 0 1 101 201 202
kelda consume t --from 50 --max 1
#> 100
kelda topic trim t --before 50 --dry-run 2>&1 | grep -e compaction -e 'would delete'
#> note: the counts for topic t may include records that compaction has removed
#> would delete the records at 50 of 203 offsets in 1 partition of topic t
kelda topic trim t --before 50 --dry-run 2>&1 | grep -o 'warning.*trimmed'
#> warning: topic t is a table, and loses each live key whose newest record is trimmed
kelda topic alter t --compact=false >/dev/null
records t
#> 5
kelda topic trim t --before 50 >/dev/null 2>&1
kelda topic describe t >/dev/null
#> note: the number of records is an upper bound: it may include those that a trim or retention has deleted since the last compaction

kelda topic create work --compact >/dev/null
kelda group create workers --topic work --mode queue >/dev/null
fill work
kelda topic compact work
#> note: compaction has stopped at offset 0 in partition 0, since a backup or a consumer group needs the next records, or does not respond: see kelda group list
#> compacted topic work in part: it has 202 records
kelda topic describe work -o json | grep -o '"hold": "[a-z_]*"'
#> "hold": "consumer_group"

kelda topic create placed --partitions 2 >/dev/null
for partition in 0 1; do kelda produce placed v --key k --partition $partition 2>/dev/null; done
kelda topic alter placed --key-index >/dev/null
#> warning: the key index of topic placed ignores 1 record whose key belongs to another partition: write those keys again
kelda topic describe placed 2>/dev/null | grep -o '1 key'
#> 1 key
kelda topic list --prefix placed | awk 'END { print $4, $7 }'
#> forever key-index
kelda topic alter placed --key-index=false >/dev/null
#> note: the topic now keeps all records: --retention limits their age

kelda topic create grown --compact --key-index >/dev/null
kelda topic alter grown --compact --key-index=false >/dev/null
fill grown
kelda topic alter grown --partitions 1 >/dev/null
kelda topic alter grown --partitions 2 >/dev/null
#> warning: keys may now map to other partitions, and their old values stay in the old ones, where later writes and deletions do not replace them
kelda topic alter grown --compact-within 0s 2>&1 | grep -o -e '--compact-within' -e 'more than 0' | head -2
#> --compact-within
#> more than 0
