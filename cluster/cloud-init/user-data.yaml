#cloud-config
# Makes three Debian 12 machines into one mesh. Replace the four values that are marked, and give the same file to each
# machine as its user data. docs/guides/operating.md#with-cloud-init has the steps.

package_update: true
packages: [ca-certificates, curl]

write_files:
  - path: /etc/meshnode/join.token
    permissions: "0600"
    # Replace: the output of `meshnode token --new --nodes 3`.
    content: JOIN_TOKEN

runcmd:
  - |
    set -eu
    # Replace: the private addresses of the three machines.
    members=node-a.example:7946,node-b.example:7946,node-c.example:7946
    # Replace: where you have put the Debian package, and its checksum from SHA256SUMS.
    package_url=https://files.example/meshnode.deb
    package_sha256=CHECKSUM

    package=/var/cache/meshnode.deb
    curl --fail --silent --show-error --location --retry 5 --output "$package" "$package_url"
    echo "$package_sha256  $package" | sha256sum --check
    DEBIAN_FRONTEND=noninteractive apt-get install --yes -o DPkg::Lock::Timeout=300 "$package"

    # The package has created this group.
    chgrp meshnode /etc/meshnode/join.token
    chmod 640 /etc/meshnode/join.token
    printf '%s\n' "MESHNODE_JOIN=$members" MESHNODE_TOKEN_FILE=/etc/meshnode/join.token >>/etc/meshnode/meshnode.env
    # The service is ready only when all three machines are up, so do not wait for it.
    systemctl enable meshnode
    systemctl start --no-block meshnode
