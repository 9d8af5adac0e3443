# HEADER
name: squall
on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

# The sweep runs untrusted pull request code, so it only gets read access. Its results appear in the
# job summary. A separate job, which runs no repository code, comments on the pull request.
permissions:
  contents: read

defaults:
  run:
    # Naming the shell explicitly enables pipefail.
    shell: bash

# ENV
jobs:
  sweep:
    runs-on: RUNNER
    outputs:
      again: ${{ steps.again.outputs.commands }}
    timeout-minutes: 200
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # SETUP
      - name: Verify the saved cases
        if: ${{ hashFiles('traces/**') != '' }}
        run: COMMAND corpus verify TRUST--known-failures known-failures.toml
      - name: Sweep seeds derived from the commit
        if: ${{ github.event_name == 'pull_request' }}
        run: COMMAND sweep SUBJECT --known-failures known-failures.toml --seed "$GITHUB_SHA" --seeds 100000 --budget 3m --shrink | tee sweep.txt
      - name: Sweep a new range of seeds
        if: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        run: COMMAND sweep SUBJECT --known-failures known-failures.toml --seed $((GITHUB_RUN_NUMBER * 10000000)) --seeds 10000000 --budget 2h --shrink | tee sweep.txt
      # PACK
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ failure() }}
        with:
          name: squall
          path: ARTIFACT
          include-hidden-files: true
      - name: Collect the reproduce commands
        id: again
        if: ${{ failure() && github.event_name == 'pull_request' }}
        run: |
          touch sweep.txt
          {
            echo 'commands<<END'
            # The output is untrusted, so a command may have quotes, but no other shell syntax.
            sed -nE "s/^ +(PRINTED run [A-Za-z0-9 '._/=,:%+@-]+)\$/\1/p" sweep.txt
            echo 'END'
          } >> "$GITHUB_OUTPUT"

  comment:
    needs: sweep
    # Pull requests from forks can't be granted write permission.
    if: ${{ failure() && needs.sweep.outputs.again != '' && github.event.pull_request.head.repo.full_name == github.repository }}
    runs-on: ubuntu-latest
    permissions:
      pull-requests: write
    steps:
      - name: Comment with the reproduce commands
        env:
          GH_TOKEN: ${{ github.token }}
          PULL_REQUEST: ${{ github.event.pull_request.html_url }}
          COMMANDS: ${{ needs.sweep.outputs.again }}
        run: |
          # shellcheck disable=SC2016 # The backticks are Markdown.
          printf 'The Squall sweep failed for this revision. ADVICE\n\n```text\n%s\n```\n' "$COMMANDS" |
            gh pr comment "$PULL_REQUEST" --body-file -
