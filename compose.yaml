# Three nodes for development, on 127.0.0.1:7001, 7002 and 7003: docker compose up
# See docs/operating/containers.md.
name: warlock

x-container: &container
  image: warlock:source
  pull_policy: never
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-settings: &settings
  # Clients need no login, so publish the ports only on the loopback interface.
  WARLOCK_SECURITY_PROTECTED: "off"

x-node: &node
  <<: *container
  network_mode: service:warlock
  # warlock-admin import and export need temporary files.
  tmpfs: ["/tmp:mode=1777"]
  depends_on:
    warlock: { condition: service_started, restart: true }
  command:
    - --data_dir=/var/lib/warlock/data
    # Only all three together found a cluster, so a node with an empty volume cannot.
    - --cluster.initial_members=1=127.0.0.1:7101,2=127.0.0.1:7102,3=127.0.0.1:7103
  healthcheck:
    test: [CMD, warlock-admin, wait-ready, --timeout=3s]
    interval: 5s
    timeout: 5s
    start_period: 1m

services:
  # This only holds the network that the nodes share. Thus the addresses that they tell their
  # clients are right both on the host and in each container, whichever node is stopped.
  warlock:
    <<: *container
    build:
      context: .
      dockerfile: config/Dockerfile
      args: { BUILDER: "rust:1.100-bookworm" }
    entrypoint: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
    healthcheck:
      test: [CMD, "true"]
      interval: 5s
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:7002:7002", "127.0.0.1:7003:7003"]
    # Otherwise each `up` would leave an anonymous volume behind.
    tmpfs: [/var/lib/warlock]

  n1:
    <<: *node
    volumes: ["n1:/var/lib/warlock"]
    environment:
      <<: *settings
      WARLOCK_NODE_ID: "1"
      WARLOCK_CLIENT_LISTEN: 0.0.0.0:7001
      WARLOCK_CLIENT_ADVERTISE: 127.0.0.1:7001
      WARLOCK_PEER_LISTEN: 127.0.0.1:7101
      WARLOCK_HTTP_LISTEN: 0.0.0.0:7201
      WARLOCK_ADDR: 127.0.0.1:7001

  n2:
    <<: *node
    volumes: ["n2:/var/lib/warlock"]
    environment:
      <<: *settings
      WARLOCK_NODE_ID: "2"
      WARLOCK_CLIENT_LISTEN: 0.0.0.0:7002
      WARLOCK_CLIENT_ADVERTISE: 127.0.0.1:7002
      WARLOCK_PEER_LISTEN: 127.0.0.1:7102
      WARLOCK_HTTP_LISTEN: 0.0.0.0:7202
      WARLOCK_ADDR: 127.0.0.1:7002

  n3:
    <<: *node
    volumes: ["n3:/var/lib/warlock"]
    environment:
      <<: *settings
      WARLOCK_NODE_ID: "3"
      WARLOCK_CLIENT_LISTEN: 0.0.0.0:7003
      WARLOCK_CLIENT_ADVERTISE: 127.0.0.1:7003
      WARLOCK_PEER_LISTEN: 127.0.0.1:7103
      WARLOCK_HTTP_LISTEN: 0.0.0.0:7203
      WARLOCK_ADDR: 127.0.0.1:7003

volumes:
  n1:
  n2:
  n3:
