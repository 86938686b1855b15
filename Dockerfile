# The image of a node and of the command line; see docs/deploy.md.

# "source" compiles the binary; "prebuilt" takes dist/kelda.
ARG BINARY=source

# Docker's classic builder runs every stage, needed or not. ONBUILD defers the steps to the stage that is chosen.
FROM rust:1.95.0-slim-trixie AS source
WORKDIR /src
ONBUILD COPY . .
ONBUILD RUN cargo build --release --locked -p kelda-cli && mv target/release/kelda /kelda && rm -r target

FROM debian:trixie-slim AS prebuilt
ONBUILD COPY dist/kelda /kelda

FROM ${BINARY} AS binary

FROM debian:trixie-slim
LABEL org.opencontainers.image.title="Kelda" \
      org.opencontainers.image.description="A durable, partitioned log that speaks gRPC" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY LICENSE /usr/share/doc/kelda/
COPY --from=binary /kelda /usr/local/bin/kelda
# A binary for another platform fails here, not in production. A new volume inherits the owner of the directory.
RUN kelda --version && install -d -o 10001 -g 10001 -m 700 /var/lib/kelda
# A number, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
# The image does not set --insecure: that is the operator's decision.
ENV KELDA_ADDRESS=0.0.0.0 KELDA_DATA_DIR=/var/lib/kelda
VOLUME /var/lib/kelda
EXPOSE 8080 7946 7946/udp 8946
HEALTHCHECK --interval=5s --timeout=5s --start-period=1m --retries=3 CMD ["kelda", "health", "--timeout", "3s"]
ENTRYPOINT ["kelda"]
CMD ["serve"]
