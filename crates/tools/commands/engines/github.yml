# A nightly sweep on eight GitHub runners. Each workflow run uses a new range of seeds, and
# rerunning it repeats that range.
# If you test your own system, build its binary instead of `squall` in the first job.
name: squall-nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  SCENARIOS: chaos crashes partitions
  SEEDS_EACH_NIGHT: "100000"
  # These checks find bugs in your system, and a release build would turn them off.
  CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS: "true"
  CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS: "true"

jobs:
  manifest:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: cargo build --locked --release --bin squall
      - name: Write the manifest
        run: |
          first=$((GITHUB_RUN_NUMBER * SEEDS_EACH_NIGHT))
          cp target/release/squall squall
          ./squall sweep manifest $SCENARIOS --seeds "$first..$((first + SEEDS_EACH_NIGHT))" --out manifest.json
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: squall-manifest
          path: |
            squall
            manifest.json

  sweep:
    needs: manifest
    runs-on: ubuntu-latest
    timeout-minutes: 70
    strategy:
      # Don't cancel the other shards if one fails.
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: squall-manifest
      - name: Sweep
        run: |
          chmod +x squall
          ./squall sweep --manifest manifest.json --out chunks --worker --budget 60m \
            --shard ${{ matrix.shard }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ !cancelled() }}
        with:
          name: squall-chunks-${{ matrix.shard }}
          path: chunks

  merge:
    needs: sweep
    if: ${{ !cancelled() }}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: squall-manifest
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: squall-chunks-*
          path: chunks
          merge-multiple: true
      - name: Merge the results
        run: |
          chmod +x squall
          ./squall sweep merge --manifest manifest.json --allow-partial chunks
