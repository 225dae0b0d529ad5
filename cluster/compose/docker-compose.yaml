# Five nodes in two zones, agents, a scripted model and two Python workers. For `docker compose` and for docker-compose 1.29.
#
# scripts/testbed builds the image and brings this up; by hand, from this folder, it is `docker compose up -d`.
# No node is the first: all get the same token and each other's names, and the mesh is whoever finds each other
# (docs/guides/operating.md). A node that finds nobody waits; none ever makes a mesh of its own.

x-environment: &environment
  MESHNODE_DATA: /data
  MESHNODE_TOKEN_FILE: /mesh/token
  MESHNODE_JOIN: node1,node2,node3,node4,node5
  # Of the example actor: what it counted.
  WORDCOUNT_JOURNAL: /data/wordcount.journal
  # Where `ctx.chat("openai:...")` goes.
  OPENAI_BASE_URL: http://model:8000/v1
  OPENAI_API_KEY: testbed-placeholder

x-hardened: &hardened
  image: ${MESHNODE_IMAGE:-meshnode:testbed}
  user: "7946:7946"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]

x-node: &node
  <<: *hardened
  command: [start]
  # Reaps what the programs of actors leave behind.
  init: true
  # Handlers run in the daemon's folder.
  working_dir: /handlers
  networks: [mesh]
  depends_on: {token: {condition: service_completed_successfully}}
  # A node that dies must be seen dead.
  restart: "no"
  # The daemon itself gives up leaving after 30 s.
  stop_grace_period: 35s
  pids_limit: 512
  mem_limit: 512m
  healthcheck:
    test: [CMD, meshnode, status, --ready]
    interval: 5s
    timeout: 10s
    retries: 3
    start_period: 30s

# What the sandbox of run_code needs. single/sandbox.yaml also gives it /proc, with an option that Compose 1.29 lacks.
x-sandbox-node: &sandbox-node
  <<: *node
  security_opt: ["no-new-privileges:true", "seccomp=unconfined", "apparmor=${MESHNODE_APPARMOR:-unconfined}"]

x-worker: &worker
  <<: *hardened
  image: ${MESHNODE_IMAGE:-meshnode:testbed}-python
  init: true
  working_dir: /agents
  networks: [mesh]
  depends_on: [node2, node4, model]
  volumes: ["node2:/node2", "node4:/node4", "./testbed:/agents:ro"]

services:
  # Makes the mesh's token once; started again, it leaves it as it is.
  token:
    <<: *hardened
    network_mode: none
    entrypoint: [sh, -euc]
    command:
      - umask 077; test -s /mesh/token || { meshnode token --new --nodes 5 >/mesh/token.new; mv /mesh/token.new /mesh/token; }
    volumes: ["token:/mesh"]

  node1:
    <<: *node
    hostname: node1
    environment: {<<: *environment, MESHNODE_NAME: node1, MESHNODE_ZONE: east, MESHNODE_DEFINITIONS: /definitions}
    volumes: ["token:/mesh:ro", "node1:/data", "../examples/wordcount:/handlers:ro", "./testbed:/definitions:ro"]

  node2:
    <<: *node
    hostname: node2
    environment: {<<: *environment, MESHNODE_NAME: node2, MESHNODE_ZONE: east}
    volumes: ["token:/mesh:ro", "node2:/data", "../examples/wordcount:/handlers:ro"]

  node3:
    <<: *sandbox-node
    hostname: node3
    environment: {<<: *environment, MESHNODE_NAME: node3, MESHNODE_ZONE: east}
    volumes: ["token:/mesh:ro", "node3:/data", "../examples/wordcount:/handlers:ro"]

  node4:
    <<: *node
    hostname: node4
    environment: {<<: *environment, MESHNODE_NAME: node4, MESHNODE_ZONE: west}
    volumes: ["token:/mesh:ro", "node4:/data", "../examples/wordcount:/handlers:ro"]

  node5:
    <<: *sandbox-node
    hostname: node5
    environment: {<<: *environment, MESHNODE_NAME: node5, MESHNODE_ZONE: west, MESHNODE_CAPABILITY: "gpu.count=1,gpu.0.model=testbed"}
    volumes: ["token:/mesh:ro", "node5:/data", "../examples/wordcount:/handlers:ro"]

  # A member without replicas, which comes and goes: scripts/testbed workstation on|off.
  workstation:
    <<: *node
    profiles: [workstation]
    hostname: workstation
    command: [start, --no-replicas]
    # After a rotation of the keys, it needs a newer token than the one in the file.
    environment: {<<: *environment, MESHNODE_NAME: workstation, MESHNODE_TOKEN: "${TESTBED_TOKEN:-}"}
    volumes: ["token:/mesh:ro", "workstation:/data", "../examples/wordcount:/handlers:ro"]

  # The model and the tool of the agents `clerk`, `packer` and `shell`.
  model:
    <<: *hardened
    entrypoint: [python3, /agents/model.py]
    init: true
    networks: [mesh]
    volumes: ["./testbed:/agents:ro"]

  # Serves `shout` and `packer`, through the socket of a node of either zone.
  worker:
    <<: *worker
    command: [worker, packer.py]
    environment: {MESHNODE_NODE: "unix:/node2/api.sock,unix:/node4/api.sock"}

  # The same over TCP, so that a partition can cut it off. Each node generates its own admin token.
  worker2:
    <<: *worker
    entrypoint: [sh, -euc]
    command:
      - |
        until test -s /node4/admin.token && test -s /node2/admin.token; do sleep 1; done
        export MESHNODE_ADMIN_TOKEN="$$(cat /node4/admin.token),$$(cat /node2/admin.token)"
        exec meshnode worker packer.py
    environment: {MESHNODE_NODE: "http://node4:7950,http://node2:7950", MESHNODE_ZONE: west}

networks:
  mesh:

volumes:
  token:
  node1:
  node2:
  node3:
  node4:
  node5:
  workstation:
