version: v2
clean: true
inputs:
  - directory: ../../proto
    paths:
      - ../../proto/kelda/v1
      - ../../proto/google/rpc
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: src/gen
    strategy: all
    opt:
      - target=ts
      - import_extension=js
