# This workflow tests the system that this crate passes to `squall::main`.
name: squall
on:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

# The test job runs code from pull requests, so it only gets read access. Failures appear in the job
# summary. A separate job, which runs no untrusted code, posts the reproduction command as a comment.
permissions:
  contents: read

defaults:
  run:
    # Naming the shell enables `pipefail`.
    shell: bash

jobs:
  sweep:
    runs-on: ubuntu-latest
    outputs:
      again: ${{ steps.again.outputs.commands }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
          key: target-${{ runner.os }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: cargo test
      - name: Run the regression corpus
        if: ${{ hashFiles('traces/**') != '' }}
        run: cargo run --release -F cli -- corpus verify
      - name: Use different seeds for every commit
        if: ${{ github.event_name == 'pull_request' }}
        run: cargo run --release -F cli -- sweep swarm scenarios/*.toml --seed git --seeds 100000 --budget 3m | tee sweep.txt
      - name: Use different seeds every night
        if: ${{ github.event_name != 'pull_request' }}
        run: cargo run --release -F cli -- sweep swarm scenarios/*.toml --seed $((GITHUB_RUN_NUMBER * 10000000)) --seeds 10000000 --budget 2h
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: ${{ failure() }}
        with:
          name: squall
          path: .squall
          include-hidden-files: true
      - name: Extract the reproduction command
        id: again
        if: ${{ failure() && github.event_name == 'pull_request' }}
        run: |
          touch sweep.txt
          {
            echo 'commands<<END'
            sed -nE 's/^ +(reproduce +)?(cargo run --release -F cli -- run [A-Za-z0-9 ._/=,-]+)$/\2/p' sweep.txt
            echo 'END'
          } >> "$GITHUB_OUTPUT"

  comment:
    needs: sweep
    # Pull requests from forks don't get this permission.
    if: ${{ failure() && needs.sweep.outputs.again != '' && github.event.pull_request.head.repo.full_name == github.repository }}
    runs-on: ubuntu-latest
    permissions:
      pull-requests: write
    steps:
      - name: Post the reproduction command
        env:
          GH_TOKEN: ${{ github.token }}
          PULL_REQUEST: ${{ github.event.pull_request.html_url }}
          COMMANDS: ${{ needs.sweep.outputs.again }}
        run: |
          printf 'A sweep of this revision has failed. To run it again:\n\n```text\n%s\n```\n' "$COMMANDS" |
            gh pr comment "$PULL_REQUEST" --body-file -
