#!/bin/sh
# A transcript for mod.rs, as the administrator of a secured node.
with() (
  folder=$1 && shift && unset KELDA_TOKEN
  quiet kelda "$@" --cert-file "$folder/app.crt" --key-file "$folder/app.key"
)
quiet kelda topic create t
quiet kelda auth grant cert:app --produce t
quiet kelda secrets client-cert secrets app --out-dir old
quiet kelda secrets client-cert secrets app --out-dir new
with old schedule set t a --every 1s
quiet kelda backup create ./backups

quiet kelda secrets revoke-cert secrets old/app.crt
listed 'creator cert:app .* revoked'
quiet kelda topic delete t --yes
quiet kelda backup restore ./backups --topic t
listed 'creator cert:app .* revoked'
field t job_count
#> 0

with new schedule set t a --every 1s
listed 'active  *[1-9]'
