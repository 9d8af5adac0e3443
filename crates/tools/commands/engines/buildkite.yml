# A nightly sweep on eight Buildkite agents. Each build runs a new range of seeds.
# If you test your own system, build its binary instead of `squall` in the first step.
env:
  SCENARIOS: chaos crashes partitions
  SEEDS_EACH_NIGHT: "100000"
  # These checks find bugs in your system, and a release build would turn them off.
  CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS: "true"
  CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS: "true"

steps:
  - label: manifest
    key: manifest
    command:
      - cargo build --locked --release --bin squall
      - cp target/release/squall squall
      - first=$$((BUILDKITE_BUILD_NUMBER * SEEDS_EACH_NIGHT))
      - ./squall sweep manifest $$SCENARIOS --seeds "$$first..$$((first + SEEDS_EACH_NIGHT))" --out manifest.json
    artifact_paths:
      - squall
      - manifest.json

  - label: sweep
    key: sweep
    depends_on: manifest
    parallelism: 8
    timeout_in_minutes: 70
    command:
      - buildkite-agent artifact download squall .
      - buildkite-agent artifact download manifest.json .
      - chmod +x squall
      - ./squall sweep --manifest manifest.json --out "chunks/$$BUILDKITE_PARALLEL_JOB" --shard auto --worker --budget 60m
    artifact_paths:
      - chunks/**/*
    retry:
      automatic:
        # Retry if the agent was lost (-1) or the sweep was interrupted (75).
        - exit_status: -1
          limit: 2
        - exit_status: 75
          limit: 2

  - label: merge
    depends_on:
      - step: sweep
        allow_failure: true
    command:
      - buildkite-agent artifact download squall .
      - buildkite-agent artifact download manifest.json .
      - buildkite-agent artifact download "chunks/**/*" .
      - chmod +x squall
      - ./squall sweep merge --manifest manifest.json --allow-partial chunks/*
