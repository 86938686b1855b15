#!/bin/sh
# A transcript for mod.rs: dead letters whose keys have newer values.
work() { kelda consume "$@" --group "$1" --mode queue --attempts-max 1 2>/dev/null; }

for topic in compact key-index; do
  kelda topic create "$topic" "--$topic" >/dev/null
  kelda produce "$topic" old --key k 2>/dev/null
  work "$topic" --exec false || true
  until kelda dlq peek "$topic" 0 >/dev/null 2>&1; do sleep 0.1; done
  kelda produce "$topic" new --key k 2>/dev/null
  kelda dlq redrive "$topic" 2>&1 | grep -o -e 'is a table' -e "kelda dlq retry $topic" | xargs
  work "$topic"
done
#> is a table kelda dlq retry compact
#> new
#> is a table kelda dlq retry key-index
#> new

kelda topic compact compact
#> compacted topic compact: it has 1 record
kelda dlq retry compact >/dev/null 2>&1
work compact
#> old
kelda consume compact
#> new

kelda dlq redrive key-index --to key-index
#> 1 dead letter redriven, 0 skipped
kelda kv get key-index k
#> old
