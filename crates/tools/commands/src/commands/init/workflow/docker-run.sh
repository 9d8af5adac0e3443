#!/bin/sh
# Runs a command in the image that .squall/image names, with the programs in .squall/bin, and the JDK
# in .squall/jdk if there is one. A server's trace only replays with the same libraries, so use this both
# in CI and to debug a failure from there.
#
# Usage, in the project's directory: sh .github/squall/docker-run.sh squall ARGUMENT...
set -eu
image=$(cat .squall/image)

# Build the arguments from the last to the first.
# shellcheck disable=SC2016 # The container's shell expands these variables.
set -- --entrypoint sh -- "$image" -c 'PATH=/project/.squall/bin:/project/.squall/jdk/bin:$PATH exec "$@"' sh "$@"
if [ -t 0 ] && [ -t 1 ]; then
  set -- --interactive --tty "$@"
fi
if [ -n "${GITHUB_STEP_SUMMARY:-}" ]; then
  set -- --volume "$GITHUB_STEP_SUMMARY:/summary.md" --env GITHUB_STEP_SUMMARY=/summary.md "$@"
fi

# Squall needs no privileges and no network. Unlike Docker's default profile, this one lets it turn off
# address randomization.
exec docker run --rm --init --network none --user "$(id -u):$(id -g)" --cap-drop ALL \
  --security-opt no-new-privileges --security-opt seccomp=.github/squall/seccomp.json \
  --volume "$PWD:/project" --workdir /project --env HOME=/tmp --env GITHUB_ACTIONS "$@"
