# Builds and tests the packages and the image from a tag, and keeps them as artifacts. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Compare the tag with the version
        run: |
          version="$(python3 scripts/packages/versions.py)"
          if [[ "$GITHUB_REF_NAME" != "v$version" ]]; then
            echo "the tag is $GITHUB_REF_NAME, but the sources have version $version" >&2
            exit 1
          fi
          echo "IMAGE=meshnode:$version" >>"$GITHUB_ENV"

      # It installs the TypeScript compiler, for the npm archive.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba

      # The tests install each package in a Debian root of their own, which needs privileges.
      - name: Build and test the packages
        run: |
          docker run --rm --privileged --volume "$PWD:/source" --workdir /source \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" swift:6.3-bookworm bash -euc '
            git config --global --add safe.directory /source
            scripts/package dist
            apt-get install --yes --no-install-recommends debootstrap
            MESHNODE=.build/release/meshnode MESHNODE_PACKAGES=/source/dist scripts/integration test_packages
            cluster/collect-binary .build/release/meshnode cluster/.image
            chown -R --reference=. dist'

      - name: Build and test the image
        run: |
          docker build --file cluster/Dockerfile --build-arg BINARY=host --target run --tag "$IMAGE" .
          docker run --detach --name node "$IMAGE"
          timeout 60 sh -c 'until docker exec node meshnode status; do sleep 1; done'
          docker exec node meshnode kv put greeting hello
          docker restart node
          timeout 60 sh -c 'until docker exec node meshnode kv get greeting | grep hello; do sleep 1; done'
          docker save "$IMAGE" | gzip >"dist/meshnode-image-${{ matrix.arch }}.tar.gz"

      - uses: actions/upload-artifact@v4
        with:
          name: meshnode-${{ matrix.arch }}
          path: dist/
          if-no-files-found: error
