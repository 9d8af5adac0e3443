# Include it, or paste it: a scheduled pipeline that sweeps on eight machines.
# Build `squall`, or the binary that tests your own system, in the first job.
stages: [plan, sweep, merge]

variables:
  SCENARIOS: chaos crashes partitions
  SEEDS_EACH_NIGHT: "100000"

.squall:
  image: rust:1
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"

squall-plan:
  extends: .squall
  stage: plan
  script:
    - cargo build --locked --release --bin squall
    - cp target/release/squall squall
    - first=$((CI_PIPELINE_IID * SEEDS_EACH_NIGHT))
    - ./squall plan $SCENARIOS --seeds "$first..$((first + SEEDS_EACH_NIGHT))" --out plan.json
  artifacts:
    paths: [squall, plan.json]

squall-sweep:
  extends: .squall
  stage: sweep
  needs: [squall-plan]
  parallel: 8
  timeout: 70m
  # Lost machines and jobs that were stopped early; a sweep that found something ends with 0.
  retry:
    max: 2
    when: [runner_system_failure, stuck_or_timeout_failure]
  script:
    - ./squall sweep --plan plan.json --out "chunks/$CI_NODE_INDEX" --shard auto --worker --budget 60m
  artifacts:
    when: always
    paths: [chunks]

squall-merge:
  extends: .squall
  stage: merge
  needs: [squall-plan, squall-sweep]
  script:
    - ./squall merge --plan plan.json --allow-partial chunks/*
