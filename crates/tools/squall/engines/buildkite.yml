# A nightly pipeline that sweeps on eight agents.
# Build `squall`, or the binary that tests your own system, in the first step.
env:
  SCENARIOS: chaos crashes partitions
  SEEDS_EACH_NIGHT: "100000"

steps:
  - label: plan
    key: plan
    command:
      - cargo build --locked --release --bin squall
      - cp target/release/squall squall
      - first=$$((BUILDKITE_BUILD_NUMBER * SEEDS_EACH_NIGHT))
      - ./squall plan $$SCENARIOS --seeds "$$first..$$((first + SEEDS_EACH_NIGHT))" --out plan.json
    artifact_paths:
      - squall
      - plan.json

  - label: sweep
    key: sweep
    depends_on: plan
    parallelism: 8
    timeout_in_minutes: 70
    command:
      - buildkite-agent artifact download squall .
      - buildkite-agent artifact download plan.json .
      - chmod +x squall
      - ./squall sweep --plan plan.json --out "chunks/$$BUILDKITE_PARALLEL_JOB" --shard auto --worker --budget 60m
    artifact_paths:
      - chunks/**/*
    retry:
      automatic:
        # The agent was lost, as on a spot instance; or the sweep was stopped early.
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
      - buildkite-agent artifact download plan.json .
      - buildkite-agent artifact download "chunks/**/*" .
      - chmod +x squall
      - ./squall merge --plan plan.json --allow-partial chunks/*
