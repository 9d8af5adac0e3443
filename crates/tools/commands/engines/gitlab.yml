# A scheduled sweep on eight GitLab runners. Include this file in .gitlab-ci.yml, or copy it.
# If you test your own system, build its binary instead of `squall` in the first job.
stages: [manifest, sweep, merge]

variables:
  SCENARIOS: chaos crashes partitions
  SEEDS_EACH_NIGHT: "100000"
  # These checks find bugs in your system, and a release build would turn them off.
  CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS: "true"
  CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS: "true"

.squall:
  image: rust:1
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"

squall-manifest:
  extends: .squall
  stage: manifest
  script:
    - cargo build --locked --release --bin squall
    - cp target/release/squall squall
    - first=$((CI_PIPELINE_IID * SEEDS_EACH_NIGHT))
    - ./squall sweep manifest $SCENARIOS --seeds "$first..$((first + SEEDS_EACH_NIGHT))" --out manifest.json
  artifacts:
    paths: [squall, manifest.json]

squall-sweep:
  extends: .squall
  stage: sweep
  needs: [squall-manifest]
  parallel: 8
  timeout: 70m
  # Retry infrastructure failures only. With --worker, failing seeds don't fail this job.
  retry:
    max: 2
    when: [runner_system_failure, stuck_pending_with_matching_runners, no_updates_running]
  script:
    - ./squall sweep --manifest manifest.json --out "chunks/$CI_NODE_INDEX" --shard auto --worker --budget 60m
  artifacts:
    when: always
    paths: [chunks]

squall-merge:
  extends: .squall
  stage: merge
  needs: [squall-manifest, squall-sweep]
  # Report the results of the other shards, even if one has failed.
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
      when: always
  script:
    - ./squall sweep merge --manifest manifest.json --allow-partial chunks/*
