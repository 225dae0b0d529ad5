# Runs .ci/run on each push.
name: test

on: push

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.ref != 'refs/heads/main' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false

      # With it, scripts/setup installs Node, TypeScript, Biome, Gitea and other versions of Python.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba

      - name: Allow the user namespaces that the sandbox needs
        run: sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0

      # The tests create networks and sandboxes, which needs privileges.
      - name: Run .ci/run
        run: |
          docker run --rm --init --privileged --volume "$PWD:/source" --workdir /source \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" swift:6.3.1-bookworm bash -euc '
            git config --global --add safe.directory /source
            .ci/run'

      - name: Keep the logs of a failure
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: test-logs
          path: .build/test-logs/
          include-hidden-files: true
