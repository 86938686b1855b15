# Three nodes on 127.0.0.1:8081 to 8083; see docs/start/install.md. Works with Compose v2 and with docker-compose 1.29.

x-service: &service
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

# The health check comes from the image.
x-node: &node
  <<: *service
  image: kelda:local
  pull_policy: never
  read_only: true
  # CPU profiles need a temporary file.
  tmpfs: ["/tmp:size=64m"]
  # A node transfers its leaderships for up to 5 s before and after --stop-timeout, which is 10 s.
  stop_grace_period: 30s
  environment:
    # So all ports are published on loopback only. docker-compose.secure.yml adds TLS and authentication.
    KELDA_INSECURE: "true"
    KELDA_BOOTSTRAP_EXPECT: "3"
    KELDA_SEEDS: node1:7946,node2:7946,node3:7946
    # Taken from your shell, if they are set there.
    OTEL_EXPORTER_OTLP_ENDPOINT:
    OTEL_EXPORTER_OTLP_PROTOCOL:
    OTEL_TRACES_SAMPLER:
    OTEL_TRACES_SAMPLER_ARG:

x-observability: &observability
  <<: *service
  profiles: [observability]

services:
  node1:
    <<: *node
    # One build serves all nodes.
    build:
      context: .
      args:
        BINARY: ${IMAGE_BINARY:-source}
        PROFILE: ${IMAGE_PROFILE:-image}
        BUILD_KELDA_COMMIT: ${BUILD_KELDA_COMMIT:-}
    command: [serve, --node-id=node1]
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["node1:/var/lib/kelda"]

  node2:
    <<: *node
    command: [serve, --node-id=node2]
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["node2:/var/lib/kelda"]

  node3:
    <<: *node
    command: [serve, --node-id=node3]
    ports: ["127.0.0.1:8083:8080"]
    volumes: ["node3:/var/lib/kelda"]

  collector:
    <<: *observability
    image: otel/opentelemetry-collector:0.135.0
    read_only: true
    # For the spans of your own producers and consumers.
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    volumes: ["./deploy/observability/collector.yml:/etc/otelcol/config.yaml:ro"]
    depends_on: [jaeger]

  jaeger:
    <<: *observability
    image: jaegertracing/jaeger:2.10.0
    ports: ["127.0.0.1:16686:16686"]

  prometheus:
    <<: *observability
    image: prom/prometheus:v3.5.0
    read_only: true
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./deploy/observability:/etc/prometheus:ro
      - prometheus:/prometheus

  grafana:
    <<: *observability
    image: grafana/grafana:12.1.1
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./deploy/observability/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/observability/grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    depends_on: [prometheus]

volumes:
  node1:
  node2:
  node3:
  prometheus:
  grafana:
