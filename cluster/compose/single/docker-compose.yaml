# One node and one Python worker. From this directory:
#
#   docker compose up -d --build
#   docker compose exec node meshnode run shout "hello mesh"
#   docker compose exec node cat /data/admin.token      # for http://127.0.0.1:7950
#
# MESHNODE_AGENTS names your own directory of definitions and Python files, and MESHNODE_AGENT_FILE the file to serve.

x-container: &container
  image: ${MESHNODE_IMAGE:-meshnode:python}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  working_dir: /agents
  # The worker reaches the node through the socket in /data.
  volumes: ["data:/data", "${MESHNODE_AGENTS:-../../examples/shout}:/agents:ro"]
  stop_grace_period: 35s

services:
  node:
    <<: *container
    build: {context: ../../.., dockerfile: cluster/Dockerfile, target: python}
    command: [start, --name, node, --replicas, "1", --bind, "127.0.0.1:7946", --definitions, /agents]
    ports: ["127.0.0.1:7950:7950"]
    healthcheck:
      test: [CMD, meshnode, status, --ready]
      interval: 5s
      timeout: 10s
      start_period: 30s

  worker:
    <<: *container
    command: [worker, "${MESHNODE_AGENT_FILE:-shout.py}"]
    init: true
    depends_on: {node: {condition: service_healthy}}

volumes:
  data:
