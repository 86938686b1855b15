# The image of a node and of the command line; see docs/start/install.md.

# "source" compiles the binary; "prebuilt" takes dist/kelda.
ARG BINARY=source

# Docker's classic builder runs every stage, needed or not. So these two only choose a base, and the next one does the work.
FROM docker.io/library/rust:1.100.1-slim-trixie AS source
FROM docker.io/library/debian:trixie-slim AS prebuilt

FROM ${BINARY} AS binary
ARG BINARY
# The profile of Cargo.toml: "image" builds in less time, "release" runs faster.
ARG PROFILE=image
# The commit for --version, where the context cannot tell it: in a git worktree.
ARG BUILD_KELDA_COMMIT=""
WORKDIR /src
COPY . .
RUN if [ "$BINARY" = prebuilt ]; then \
        install dist/kelda /kelda; \
    else \
        cargo build --locked --profile "$PROFILE" -p kelda-cli && mv target/*/kelda /kelda && rm -r target; \
    fi
# For collectors and buckets behind https. Only the Rust image has CA certificates.
RUN mkdir /certs && if [ -f /etc/ssl/certs/ca-certificates.crt ]; then cp /etc/ssl/certs/ca-certificates.crt /certs; fi

FROM docker.io/library/debian:trixie-slim
LABEL org.opencontainers.image.title="Kelda" \
      org.opencontainers.image.description="A durable, partitioned log that speaks gRPC" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY LICENSE /usr/share/doc/kelda/
COPY --from=binary /certs /etc/ssl/certs
COPY --from=binary /kelda /usr/local/bin/kelda
# A binary for another platform fails here, not in production. A new volume inherits the owner of the directory.
RUN kelda --version && install -d -o 10001 -g 10001 -m 700 /var/lib/kelda && install -d -o 10001 -g 10001 /etc/kelda
# A number, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
# The image sets neither --secrets nor --insecure: that is the operator's decision.
ENV KELDA_ADDRESS=0.0.0.0 KELDA_DATA_DIR=/var/lib/kelda
VOLUME /var/lib/kelda
EXPOSE 8080 7946 7946/udp 8946
HEALTHCHECK --interval=5s --timeout=5s --start-period=1m --retries=3 CMD ["kelda", "health", "--timeout", "3s"]
ENTRYPOINT ["kelda"]
CMD ["serve"]
