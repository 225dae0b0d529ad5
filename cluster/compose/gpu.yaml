# Adds a node with the host's NVIDIA GPUs to docker-compose.yaml. It serves MESHNODE_MODELS/model.gguf with llama.cpp, for
# the agent in gpu/assistant.yaml. From this directory, after scripts/testbed up:
#
#   MESHNODE_GPU_IMAGE=IMAGE MESHNODE_MODELS=/models docker compose -f docker-compose.yaml -f gpu.yaml up -d
#   docker compose exec node1 meshnode run assistant "Hello"
#
# IMAGE has meshnode and an engine. Build it with cluster/Dockerfile, and set RUN_IMAGE to a Debian 12 image that has the
# engine. The host needs the NVIDIA Container Toolkit. This follows Docker's documentation, and has not been run with a GPU.
services:
  gpu1:
    image: ${MESHNODE_GPU_IMAGE:?name an image with meshnode and an engine}
    hostname: gpu1
    command: [start, --no-replicas]
    user: "7946:7946"
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    init: true
    networks: [mesh]
    depends_on: {token: {condition: service_completed_successfully}}
    stop_grace_period: 35s
    # Engines that use several GPUs exchange data through shared memory.
    shm_size: 2g
    environment:
      MESHNODE_NAME: gpu1
      MESHNODE_DATA: /data
      MESHNODE_TOKEN_FILE: /mesh/token
      MESHNODE_JOIN: node1,node2,node3,node4,node5
      MESHNODE_ZONE: gpu
      MESHNODE_DEFINITIONS: /definitions
      HOME: /data
    volumes: ["token:/mesh:ro", "gpu1:/data", "${MESHNODE_MODELS:-/models}:/models:ro", "./gpu:/definitions:ro"]
    deploy:
      resources:
        reservations:
          devices:
            # `utility` mounts NVML, and `compute` CUDA.
            - {driver: nvidia, count: all, capabilities: [gpu, utility, compute]}

volumes:
  gpu1:
