# This workflow checks the histories in histories/. It simulates nothing.
name: squall
on:
  pull_request:
  workflow_dispatch:

# This workflow runs untrusted pull request code, so it only gets read access.
permissions:
  contents: read

env:
  # The repository and revision to install squall from.
  SQUALL_GIT: SOURCE
  SQUALL_REV: REVISION

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        id: installed
        with:
          path: ~/.cargo/bin/squall
          key: squall-${{ runner.os }}-${{ runner.arch }}-${{ env.SQUALL_REV }}
      - name: Install squall
        if: ${{ steps.installed.outputs.cache-hit != 'true' }}
        run: cargo install --locked --git "$SQUALL_GIT" --rev "$SQUALL_REV" squall-cli
      # Add a step here that runs your tests and writes their client histories to histories/.
      - name: Check the histories
        run: |
          worst=0
          for history in histories/*; do squall check "$history" || worst=$?; done
          exit "$worst"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ failure() }}
        with:
          name: histories
          path: histories
