#!/bin/sh
# A transcript for mod.rs: kelda kv.
code() { "$@" >/dev/null 2>&1 || echo "exit $?"; }
kelda topic create t --compact --key-index >/dev/null

odd=$(printf ' a/%%\377\n,b')
printf '\0\377\r\n' >value
kelda kv put t "$odd" <value
#> 0
kelda kv get t "$odd" --format %v | cmp - value
kelda kv list t --prefix ' a' -o json | grep -o '"key".*'
#> "key":null,"key_base64":"IGEvJf8KLGI=","value":null,"value_base64":"AP8NCg=="}
kelda kv put t '' '' -H a=b
#> 1
kelda kv get t '' --format '%o %K %V %h\n'
#> 1 0 0 a=b

code kelda kv get t absent
#> exit 10
code kelda kv history t absent
#> exit 10
code kelda kv get missing k
#> exit 4
code kelda kv put t absent -1 --if-revision 0
#> exit 9
code kelda kv delete t absent --if-present
#> exit 9
code kelda kv put t k v --if-revision ''
#> exit 2
code kelda kv put t k v --topic-id 999
#> exit 1
code kelda kv put t k </dev/null
#> exit 2

# More than two pages.
seq 2500 | sed 's/.*/k&:v/' | kelda produce t -K : 2>/dev/null
kelda kv list t --prefix k --keys-only | sort -u | grep -c .
#> 2500

echo 'syntax = "proto3"; message User { int32 age = 1; }' >user.proto
kelda topic create typed --key-index --proto user.proto --message User >/dev/null
echo '{ "age": 7 }' | kelda kv put typed anna
#> 0
printf '\010\010' | kelda kv put typed anna --raw
#> 1
code kelda kv put typed anna '{"age": "old"}'
#> exit 1
kelda kv history typed anna
#> 0	{"age":7}
#> 1	{"age":8}
kelda kv get typed anna --raw --format '%V\n'
#> 2
kelda kv watch typed --max 2 -o json | while read -r line; do
    echo "$line" | sed 's/"topic".*"key"/"key"/'
    case $line in *current*) kelda kv delete typed anna >/dev/null ;; esac
done
#> {"event":"put","key":"anna","value":{"age":8}}
#> {"event":"current"}
#> {"event":"delete","key":"anna","value":null}
