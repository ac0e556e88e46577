# Three sites on one machine, each with a node, a gate and a Valkey server, and a load. See deploy/manual/compose.md.
name: primacy

x-volumes:
  - &config ".:/etc/primacy:ro,z"
  - &secrets "secrets:/secrets:ro"
x-environment: &as-node
  PRIMACY_AS_NODE: /etc/primacy/node.toml
x-locked: &locked
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
x-primacy: &primacy
  <<: *locked
  image: ${PRIMACY_IMAGE:-localhost/primacy:0.7.0}
x-shell: &shell
  <<: *locked
  image: ${REDIS_IMAGE:-valkey/valkey:9.1}
  entrypoint: [sh]

# The name of a container vanishes with it. With fixed addresses, no client waits for DNS while a site is down.
x-hosts: &hosts ["east:10.213.7.11", "north:10.213.7.12", "west:10.213.7.13"]

# A site is a container that only holds a network and a PID namespace. So its node sees the process of its server, and
# either can die without the other.
x-site: &site
  <<: *shell
  extra_hosts: *hosts
  command: [-c, "trap exit TERM; sleep infinity & wait"]
x-node: &node
  <<: *primacy
  restart: unless-stopped
  stop_grace_period: 15s
  depends_on: {init: {condition: service_completed_successfully}}
x-redis: &redis
  <<: *shell
  command: [/etc/primacy/redis.sh]
  restart: unless-stopped
  stop_grace_period: 1m
x-kafka: &kafka
  profiles: [kafka]
  image: ${KAFKA_IMAGE:-apache/kafka:4.4.0}
  entrypoint: [sh, /etc/primacy/kafka.sh]
  command: []
  stop_grace_period: 30s

services:
  # Creates the certificates, the passwords and groups.toml, once.
  init:
    <<: *primacy
    command: [init, --sites, "east=east,north=north,west=west", --rtt, 1ms, --dir, /var/lib/primacy, --keep]
    network_mode: none
    volumes: ["secrets:/var/lib/primacy"]

  east:
    <<: *site
    hostname: east
    networks: {default: {ipv4_address: 10.213.7.11}}
    ports: ["127.0.0.1:6401:6400"]
  east-node:
    <<: *node
    network_mode: service:east
    pid: service:east
    environment: {<<: *as-node, PRIMACY_SITE: east}
    volumes: [*config, *secrets, "east:/var/lib/primacy"]
  east-redis:
    <<: *redis
    network_mode: service:east
    pid: service:east
    environment: {SITE: east}
    volumes: [*config, *secrets, "east:/var/lib/primacy"]
    depends_on: [east-node]

  north:
    <<: *site
    hostname: north
    networks: {default: {ipv4_address: 10.213.7.12}}
    ports: ["127.0.0.1:6402:6400"]
  north-node:
    <<: *node
    network_mode: service:north
    pid: service:north
    environment: {<<: *as-node, PRIMACY_SITE: north}
    volumes: [*config, *secrets, "north:/var/lib/primacy"]
  north-redis:
    <<: *redis
    network_mode: service:north
    pid: service:north
    environment: {SITE: north}
    volumes: [*config, *secrets, "north:/var/lib/primacy"]
    depends_on: [north-node]

  west:
    <<: *site
    hostname: west
    networks: {default: {ipv4_address: 10.213.7.13}}
    ports: ["127.0.0.1:6403:6400"]
  west-node:
    <<: *node
    network_mode: service:west
    pid: service:west
    environment: {<<: *as-node, PRIMACY_SITE: west}
    volumes: [*config, *secrets, "west:/var/lib/primacy"]
  west-redis:
    <<: *redis
    network_mode: service:west
    pid: service:west
    environment: {SITE: west}
    volumes: [*config, *secrets, "west:/var/lib/primacy"]
    depends_on: [west-node]

  load:
    <<: *shell
    command: [/etc/primacy/load.sh]
    extra_hosts: *hosts
    networks: {default: {ipv4_address: 10.213.7.14}}
    volumes: [*config, *secrets]
    depends_on: [east-redis, north-redis, west-redis]

  east-kafka:
    <<: *kafka
    network_mode: service:east
    pid: service:east
    environment: {SITE: east, CLUSTER_ID: cHJpbWFjeS1lYXN0LWthZg}
    volumes: [*config, "east-kafka:/var/lib/kafka/data"]
  north-kafka:
    <<: *kafka
    network_mode: service:north
    pid: service:north
    environment: {SITE: north, CLUSTER_ID: cHJpbWFjeS1ub3J0aC1rYQ}
    volumes: [*config, "north-kafka:/var/lib/kafka/data"]
  # Fails, and is started again, until both brokers answer.
  kafka-group:
    <<: *primacy
    profiles: [kafka]
    command: [apply, -f, /etc/primacy/kafka.toml]
    restart: on-failure:60
    environment: {<<: *as-node, PRIMACY_SITE: west}
    volumes: [*config, *secrets]
    depends_on: [east-kafka, north-kafka, west-node]

networks:
  default:
    ipam: {config: [{subnet: 10.213.7.0/24, ip_range: 10.213.7.128/25}]}

volumes: {secrets: {}, east: {}, north: {}, west: {}, east-kafka: {}, north-kafka: {}}
