#!/bin/sh
# A transcript for mod.rs, as the administrator of a secured node.
quiet kelda topic create t
quiet kelda auth token create anna --produce t --token-out anna.token
for name in a b c d; do
  quiet env KELDA_TOKEN="$(cat anna.token)" kelda schedule set t "$name" --every 1s
done
for subject in principal/token:anna topic/t; do
  quiet kelda quota set "$subject" requests 1
  listed "fails: .*quota of $subject:requests"
  quiet kelda quota delete "$subject" requests
done
while kelda schedule list | grep failing >/dev/null; do sleep 0.2; done
