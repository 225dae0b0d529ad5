# Builds and tests the packages and the image from a tag, and attaches them to a release.
# The wheels, the npm archive and the image go to registries only if the repository's variables say so:
# docs/internals/contributing.md#publishing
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
    # Arm has never been built, and its failure must not withhold the release for x86-64.
    continue-on-error: ${{ matrix.arch == 'arm64' }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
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
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba

      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0

      # The tests install each package in a Debian root of their own, which needs privileges.
      # The quick tests run again here, because CI has a debug build and cannot see the optimizer's mistakes.
      - name: Build and test the packages
        run: |
          docker run --rm --privileged --volume "$PWD:/source" --workdir /source \
            --env "MESHNODE_REPOSITORY=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" swift:6.3.1-bookworm bash -euc '
            git config --global --add safe.directory /source
            scripts/package dist
            MESHNODE=.build/release/meshnode scripts/test release
            apt-get install --yes --no-install-recommends debootstrap
            MESHNODE=.build/release/meshnode MESHNODE_PACKAGES=/source/dist scripts/integration test_packages
            cluster/collect-binary .build/release/meshnode cluster/.image
            chown -R --reference=. dist'

      # The chart's workers need the SDK, which this target adds.
      - name: Build and test the image
        run: |
          docker build --file cluster/Dockerfile --build-arg BINARY=host --target python --tag "$IMAGE" .
          docker run --detach --name node "$IMAGE"
          timeout 60 sh -c 'until docker exec node meshnode status; do sleep 1; done'
          docker exec node meshnode kv put greeting hello
          docker restart node
          timeout 60 sh -c 'until docker exec node meshnode kv get greeting | grep hello; do sleep 1; done'
          docker save "$IMAGE" | gzip >"dist/meshnode-image-${{ matrix.arch }}.tar.gz"

      - uses: actions/upload-artifact@v6
        with:
          name: meshnode-${{ matrix.arch }}
          path: dist/
          if-no-files-found: error

  release:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false

      - uses: actions/download-artifact@v7
        with:
          name: meshnode-amd64
          path: built/amd64

      - uses: actions/download-artifact@v7
        continue-on-error: true
        with:
          name: meshnode-arm64
          path: built/arm64

      # Both builds have the files that fit any processor. Those of x86-64 are kept.
      - name: Gather the files
        run: |
          mkdir dist
          if [[ -f built/arm64/meshnode-image-arm64.tar.gz ]]; then
            cp built/arm64/* dist/
          else
            echo "::warning::The build for Arm has failed, so this release has only x86-64."
          fi
          cp built/amd64/* dist/
          cd dist
          sha256sum LICENSES.txt meshnode* >SHA256SUMS

      - uses: actions/upload-artifact@v6
        with:
          name: wheels
          path: dist/*.whl
          if-no-files-found: error
          overwrite: true

      - uses: actions/upload-artifact@v6
        with:
          name: npm
          path: dist/meshnode-[0-9]*.tgz
          if-no-files-found: error
          overwrite: true

      # The release exists already if the tag was made on its page, or if this job is repeated.
      - name: Attach them to the release
        env:
          GH_TOKEN: ${{ github.token }}
          CHANGELOG: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/docs/changelog.md
        run: |
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" dist/* --clobber
          else
            gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "meshnode ${GITHUB_REF_NAME#v}" \
              --notes "Read the [changelog]($CHANGELOG) before you upgrade."
          fi

  wheels:
    needs: release
    if: vars.PUBLISH_WHEELS == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: wheels
          path: dist

      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

  npm:
    needs: release
    if: vars.PUBLISH_NPM == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: npm
          path: dist

      # Trusted publishing needs npm 11.5.1, which comes with this version.
      - uses: actions/setup-node@v6
        with:
          node-version: 24

      - name: Publish the archive, unless an earlier run has
        run: |
          version="${GITHUB_REF_NAME#v}"
          if [[ "$(npm view "meshnode@$version" version 2>/dev/null)" != "$version" ]]; then
            npm publish "./dist/meshnode-$version.tgz"
          fi

  image:
    needs: release
    if: vars.PUBLISH_IMAGE != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    env:
      REPOSITORY: ${{ vars.PUBLISH_IMAGE }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: meshnode-*
          merge-multiple: true
          path: built

      - name: Sign in to the registry
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: |
          if [[ "$REPOSITORY" != *.*/* || -z "$REGISTRY_USER" || -z "$REGISTRY_TOKEN" ]]; then
            echo "set PUBLISH_IMAGE to HOST/OWNER/NAME, and add the secrets REGISTRY_USER and REGISTRY_TOKEN" >&2
            exit 1
          fi
          docker login "${REPOSITORY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"

      - name: Push the tested images under one tag
        run: |
          version="${GITHUB_REF_NAME#v}"
          images=()
          for arch in amd64 arm64; do
            [[ "$arch" == amd64 || -f "built/meshnode-image-$arch.tar.gz" ]] || continue
            docker load --input "built/meshnode-image-$arch.tar.gz"
            docker tag "meshnode:$version" "$REPOSITORY:$version-$arch"
            docker push "$REPOSITORY:$version-$arch"
            images+=("$REPOSITORY:$version-$arch")
          done
          docker buildx imagetools create --tag "$REPOSITORY:$version" "${images[@]}"
