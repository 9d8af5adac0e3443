name: nightly
on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version: "1.26"
          cache: false
      - name: Install Slurm, etcd's sources and the cross-compilers
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends \
            slurmctld slurmd slurm-client munge gdb python3-venv golang-etcd-server-dev protobuf-compiler \
            librocksdb-dev libclang-dev \
            gcc-i686-linux-gnu libc6-dev-i386-cross \
            gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static
          rustup target add i686-unknown-linux-gnu aarch64-unknown-linux-gnu \
            aarch64-apple-darwin x86_64-pc-windows-msvc x86_64-unknown-linux-musl
      - name: Install the linters, mdBook and Consul
        run: |
          cargo install --locked cargo-deny@0.19.0 mdbook@0.5.2
          go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
          conda create --yes --prefix "$RUNNER_TEMP/consul" --channel conda-forge consul
          echo "$RUNNER_TEMP/consul/bin" >> "$GITHUB_PATH"
          echo "$(go env GOPATH)/bin" >> "$GITHUB_PATH"
      - run: cargo xtask nightly --require-all
