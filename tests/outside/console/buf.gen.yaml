version: v2
inputs:
  - directory: ../../../proto
    paths:
      - ../../../proto/kelda/v1
      - ../../../proto/google/rpc
plugins:
  - local: protoc-gen-es
    out: build
    strategy: all
    opt:
      - target=dts
      - json_types=true
