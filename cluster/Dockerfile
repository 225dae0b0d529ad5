# Fetches the base images, Debian packages, anydoc, uv and, for a build from source, Swift packages (pinned only by a Package.resolved).
# Needs BuildKit (DOCKER_BUILDKIT=1 before Docker 23).
#
#   docker build -f cluster/Dockerfile --target run -t meshnode .                         builds from source
#   docker build -f cluster/Dockerfile --target run -t meshnode --build-arg BINARY=host . takes cluster/.image/ as it is
#   docker build -f cluster/Dockerfile --target python -t meshnode:python .               adds the Python SDK
#   docker build -f cluster/Dockerfile --target backup -t meshnode:backup .               adds rclone and meshnode-backup
#
# scripts/testbed builds them too. docs/internals/testbed.md tells how to build where there is no registry.
ARG BUILD_IMAGE=swift:6.3-bookworm
ARG RUN_IMAGE=debian:bookworm-slim
# Its /usr/local has Node and npm, for TypeScript workers. The value of RUN_IMAGE leaves them out.
ARG NODE_IMAGE=node:24-bookworm-slim
# `build` or `host`; BuildKit leaves the other stage out.
ARG BINARY=build

FROM ${BUILD_IMAGE} AS build
WORKDIR /source
COPY . .
# scripts/package and `scripts/test release` build the daemon with the same function.
RUN scripts/setup --demo \
    && bash -euc 'source scripts/common.sh; build_release --product meshnode' \
    && cluster/collect-binary .build/release/meshnode /image

FROM scratch AS host
COPY cluster/.image/ /image/

FROM ${BINARY} AS binary

FROM ${NODE_IMAGE} AS node

FROM ${RUN_IMAGE} AS base
# What the daemon is linked against, certificates for model providers, time zones for schedules, the interpreter of the
# example actors, the readers of PDF and DOCX, the sandbox, and git for coding agents and deployed dependencies.
# An image that has all of it needs no package archive.
ARG RUN_PACKAGES="librocksdb7.8 libsodium23 liblz4-1 libxxhash0 libstdc++6 libyaml-0-2 libpcre2-8-0 libedit2 libgumbo1 libssl3 ca-certificates tzdata python3 python3-venv poppler-utils pandoc bubblewrap libseccomp2 skopeo umoci git"
RUN dpkg -s ${RUN_PACKAGES} >/dev/null 2>&1 \
    || { apt-get update -qq && apt-get install -y -qq --no-install-recommends ${RUN_PACKAGES} \
    && rm -rf /var/lib/apt/lists/*; }

FROM base AS run
# The reader of office documents. An empty value leaves it out.
ARG ANYDOC=firecrawl-anydoc==0.2.5
RUN [ -z "${ANYDOC}" ] || [ -d /usr/local/lib/meshnode/anydoc ] || { python3 -m venv /tmp/pip \
    && /tmp/pip/bin/pip install --no-cache-dir --only-binary :all: --target /usr/local/lib/meshnode "${ANYDOC}" \
    && rm -rf /tmp/pip; }
# Installs the uv.lock of a deployed project. The packages have the same version.
ARG UV=uv==0.14.0
RUN python3 -m venv /tmp/pip && /tmp/pip/bin/pip install --no-cache-dir --only-binary :all: "${UV}" \
    && install -D /tmp/pip/bin/uv /opt/meshnode/uv \
    && cp -r /tmp/pip/lib/*/site-packages/uv-*.dist-info/licenses /usr/share/uv-licenses && rm -rf /tmp/pip
COPY --from=node /usr/local/ /opt/node/
ENV PATH=$PATH:/opt/node/bin
COPY --from=binary /image/ /opt/meshnode/
# A node installs the SDKs from here for deployed projects.
COPY cluster/sdk/ /opt/meshnode/sdk/
# For a laptop without Linux. Node finds this link from any project that has not installed the SDK.
COPY cluster/packages/meshnode-dev /usr/local/bin/
RUN mkdir /node_modules && ln -s /opt/meshnode/sdk/typescript /node_modules/meshnode
# A new volume takes the mode of the directory that it is mounted over, and any user id must be able to write there.
# What the daemon creates inside is closed to other users.
RUN ln -s /opt/meshnode/meshnode /usr/local/bin/meshnode \
    && install -d -m 1777 -o 7946 -g 7946 /data /mesh /home/meshnode \
    && echo 'meshnode:x:7946:7946::/home/meshnode:/usr/sbin/nologin' >>/etc/passwd \
    && echo 'meshnode:x:7946:' >>/etc/group \
    && chmod -R a+rX /opt/meshnode/sdk \
    && meshnode version
# For a user id that /etc/passwd does not have. PyTorch needs a user name, and many libraries a home for their caches.
ENV USER=meshnode HOME=/home/meshnode
ENV MESHNODE_DATA=/data
# A published port cannot reach the container's loopback. Requests need the admin token.
# Whoever publishes the port decides who reaches it. With MESHNODE_TLS_CERT, it serves only HTTPS.
ENV MESHNODE_HTTP=0.0.0.0:7950
ENV MESHNODE_PLAIN_HTTP=true
USER 7946:7946
VOLUME /data
EXPOSE 7946/tcp 7946/udp 7950/tcp
# As process 1, `meshnode start` passes on signals and reaps orphans.
ENTRYPOINT ["meshnode"]
CMD ["start"]

# `python3` has the SDK here. Add your own packages with `pip install`, as root.
FROM run AS python
USER root
COPY cluster/sdk/python /tmp/sdk
RUN python3 -m venv /opt/python && /opt/python/bin/pip install --no-cache-dir /tmp/sdk && rm -rf /tmp/sdk
ENV PATH=/opt/python/bin:$PATH
USER 7946:7946

# For the chart's CronJob.
FROM run AS backup
USER root
RUN apt-get update -qq && apt-get install -y -qq --no-install-recommends rclone && rm -rf /var/lib/apt/lists/*
COPY cluster/systemd/meshnode-backup /usr/local/bin/
USER 7946:7946
ENTRYPOINT ["meshnode-backup"]
CMD ["store"]

# What scripts/testbed disturbs the network with, from inside a node's network namespace.
FROM base AS faults
ARG FAULT_PACKAGES="iptables iproute2"
RUN dpkg -s ${FAULT_PACKAGES} >/dev/null 2>&1 \
    || { apt-get update -qq && apt-get install -y -qq --no-install-recommends ${FAULT_PACKAGES} \
    && rm -rf /var/lib/apt/lists/*; }
