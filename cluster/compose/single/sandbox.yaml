# Turns on the sandbox of the node in docker-compose.yaml, which run_code needs. It requires Compose v2. From this directory:
#
#   docker compose -f docker-compose.yaml -f sandbox.yaml up -d --build
#   docker compose exec node meshnode doctor
#
# On Ubuntu 24.04 or later, first load cluster/apparmor/meshnode on the host, and set MESHNODE_APPARMOR=meshnode.
# The container still has no capability. docs/reference/sandbox.md has the details.
services:
  node:
    security_opt:
      # Docker's default profiles forbid new namespaces, and mounts in them.
      - seccomp=unconfined
      - apparmor=${MESHNODE_APPARMOR:-unconfined}
      # With Docker's masked paths, a sandbox has no /proc.
      - systempaths=unconfined
