# Adds a backup into a volume that all nodes mount. See deploy/manual/compose.md.
x-shell: &shell
  image: ${REDIS_IMAGE:-valkey/valkey:9.1}
  user: "10001:10001"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
x-node: &node
  command: [serve, -c, /secrets/backup/node.toml]
  volumes: ["backup:/backup"]
  depends_on: {backup-files: {condition: service_completed_successfully}}
# For restore tests and restores in place. The image of a node has no server.
# It ends with the processes of its site, and so does not stay in a network that is gone.
x-scratch: &scratch
  <<: *shell
  entrypoint: [redis-server, /secrets/backup/scratch.conf]
  command: [--bind, 127.0.0.1, --port, "6390", --save, "", --enable-debug-command, local]
  volumes: ["secrets:/secrets:ro"]
  depends_on: {backup-files: {condition: service_completed_successfully}}
  restart: unless-stopped

services:
  # A new volume gets its owner from the first image that mounts it.
  backup-volume:
    <<: *shell
    image: ${PRIMACY_IMAGE:-localhost/primacy:0.7.0}
    command: [--version]
    network_mode: none
    volumes: ["backup:/var/lib/primacy"]
  backup-files:
    <<: *shell
    entrypoint: [sh]
    command: [/etc/primacy/backup.sh]
    network_mode: none
    volumes: [".:/etc/primacy:ro,z", "secrets:/secrets"]
    depends_on:
      init: {condition: service_completed_successfully}
      backup-volume: {condition: service_completed_successfully}

  east-node: *node
  east-scratch: {<<: *scratch, network_mode: "service:east", pid: "service:east"}
  north-node: *node
  north-scratch: {<<: *scratch, network_mode: "service:north", pid: "service:north"}
  west-node: *node
  west-scratch: {<<: *scratch, network_mode: "service:west", pid: "service:west"}

volumes: {backup: {}}
