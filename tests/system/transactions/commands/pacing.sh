# shellcheck shell=sh
cat >kelda.yaml <<'END'
topics: {bulk: {}, urgent: {}}
groups:
  mail:
    topics: [bulk, urgent]
    mode: queue-by-key
    ranks: {bulk: -1}
    weights: {urgent: 2}
    key-interval: 1h
END
kelda apply -f kelda.yaml >/dev/null
kelda export >exported.yaml
kelda apply -f exported.yaml >/dev/null
kelda group describe mail | grep -E '^(priorities|key interval)' | tr -s ' '
#> priorities: bulk rank -1, urgent weight 2
#> key interval: 1h

# The second record of a key lets a lower rank pass.
echo 'c=news' | kelda produce bulk --key-separator = >/dev/null 2>&1
printf 'a=first\na=second\n' | kelda produce urgent --key-separator = >/dev/null 2>&1
kelda consume --group mail --follow --max 2 2>/dev/null
#> first
#> news
kelda group alter mail --key-interval 0s --rank urgnet=1
#> warning: the queue does not read topic urgnet, so its priority has no effect
#> altered consumer group mail
kelda consume urgent --group mail --follow --max 1 2>/dev/null
#> second
kelda group describe mail | grep '^priorities' | tr -s ' '
#> priorities: bulk rank -1, urgent weight 2, urgnet rank 1

kelda group alter mail --weight urgent=0 2>&1 | grep -o 'must be .*0'
#> must be 1 to 1000
kelda group create plain --topic bulk --mode queue --key-interval 1s 2>&1 | grep -o 'only in the mode queue-by-key'
#> only in the mode queue-by-key
