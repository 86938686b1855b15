# Adds TLS, authentication and permissions to docker-compose.yml; docs/start/install.md has the commands.

x-node: &node
  environment:
    KELDA_INSECURE: "false"
    KELDA_SECRETS: /etc/kelda/secrets
  volumes:
    - secrets:/etc/kelda:ro
    # Hides the key of the CA and the administrator's token. Run `init` first, which creates this mount point.
    - {type: tmpfs, target: /etc/kelda/secrets/operator}

services:
  node1: *node
  node2: *node
  node3: *node

  # The command line as the first administrator: docker compose run --rm admin COMMAND
  admin:
    image: kelda:local
    pull_policy: never
    profiles: [admin]
    command: [auth, whoami]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}
    # It prints new tokens.
    logging: {driver: none}
    working_dir: /etc/kelda
    environment:
      KELDA_SERVER: node1:8080,node2:8080,node3:8080
      KELDA_CA_FILE: secrets/ca.crt
      KELDA_TOKEN_FILE: secrets/operator/admin.token
    volumes: ["secrets:/etc/kelda"]

  prometheus:
    command: [--config.file=/etc/prometheus/prometheus-secure.yml, --storage.tsdb.path=/prometheus]
    volumes:
      - {type: bind, source: ./credentials/ca.crt, target: /etc/kelda/ca.crt, read_only: true}
      - {type: bind, source: ./credentials/prometheus.token, target: /etc/kelda/prometheus.token, read_only: true}

volumes:
  secrets:
