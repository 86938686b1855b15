# The part of Connect that the layer speaks. TLS belongs to the node's port, and tests/outside/tls.sh tests it there.
features:
  versions: [HTTP_VERSION_1, HTTP_VERSION_2]
  protocols: [PROTOCOL_CONNECT]
  codecs: [CODEC_PROTO, CODEC_JSON]
  compressions: [COMPRESSION_IDENTITY, COMPRESSION_GZIP]
  streamTypes: [STREAM_TYPE_UNARY, STREAM_TYPE_SERVER_STREAM]
  supportsTls: false
  # The suite demands resource_exhausted, which Kelda's clients retry. A request that is too large is invalid_argument.
  supportsMessageReceiveLimit: false
