name: squall
on:
  pull_request:
  workflow_dispatch:

# The code of a pull request runs here: it may read the repository, and nothing else.
permissions:
  contents: read

env:
  # Where squall comes from.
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
        run: cargo install --locked --git "$SQUALL_GIT" --rev "$SQUALL_REV" squall
      # Here your tests run: each writes what its clients saw to a file in histories/.
      - name: Judge every history
        run: |
          worst=0
          for history in histories/*; do squall check "$history" || worst=$?; done
          exit "$worst"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ failure() }}
        with:
          name: histories
          path: histories
