# Adds Kafka's protocol to docker-compose.yml, on 127.0.0.1:9091 to 9093; docs/use/kafka.md has the commands.
#
# The advertised addresses suit clients on this machine. For clients in containers of this project, use node1:9092 and so on.

x-kafka: &kafka
  KELDA_KAFKA_PORT: "9092"
  KELDA_KAFKA_AUTO_CREATE: "true"

services:
  node1:
    environment:
      <<: *kafka
      KELDA_ADVERTISE_KAFKA_ADDRESS: "${NODE1_KAFKA_ADDRESS:-127.0.0.1:9091}"
    ports: ["127.0.0.1:9091:9092"]

  node2:
    environment:
      <<: *kafka
      KELDA_ADVERTISE_KAFKA_ADDRESS: "${NODE2_KAFKA_ADDRESS:-127.0.0.1:9092}"
    ports: ["127.0.0.1:9092:9092"]

  node3:
    environment:
      <<: *kafka
      KELDA_ADVERTISE_KAFKA_ADDRESS: "${NODE3_KAFKA_ADDRESS:-127.0.0.1:9093}"
    ports: ["127.0.0.1:9093:9092"]
