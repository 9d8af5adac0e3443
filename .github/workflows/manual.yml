# The suites of `cargo xtask nightly` that take hours or need other software. Run them before a release.
# A test in xtask checks that each suite is either here or in `nightly.yml`.
name: manual
on:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: ${{ matrix.task }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # Each entry has the arguments of `cargo xtask`, and the software that the task needs.
        include:
          - { task: templates, conda: actionlint }
          - { task: licenses, crates: cargo-deny@0.19.0 }
          - task: platforms
            targets: aarch64-apple-darwin x86_64-pc-windows-msvc x86_64-unknown-linux-musl
          - { task: debugger, apt: gdb }
          - { task: slurm, apt: slurmctld slurmd slurm-client munge }
          - { task: engines, apt: libsqlite3-dev liblmdb-dev }
          - { task: package }
          - { task: workflows, go: true, free-disk: true }
          - task: determinism i686 aarch64
            apt: >-
              gcc-i686-linux-gnu libc6-dev-i386-cross gcc-aarch64-linux-gnu libc6-dev-arm64-cross
              qemu-user-static
            targets: i686-unknown-linux-gnu aarch64-unknown-linux-gnu
          - { task: ecosystem, apt: protobuf-compiler, free-disk: true }
          - { task: serious-bugs adapters/ }
          - { task: serious-bugs go/, go: true }
          - { task: serious-bugs nats, go: true, modules: github.com/nats-io/nats-server/v2@v2.15.4 }
          - { task: serious-bugs vault, conda: vault=2.0.1 }
          - { task: serious-bugs zookeeper, java: true }
          - { task: soak raft-0.7 openraft-0.9 omnipaxos-0.2 noraft-0.7 }

          # A mutant that survives takes two minutes, so all of them could exceed the time limit of
          # one job.
          - { task: mutants raft }
          - { task: mutants node }
          - { task: mutants kit openraft-kv raft-rs-kv }

          # The saved cases need the versions that they were recorded with.
          - { task: servers nats, go: true }
          - { task: servers raftexample, go: true }
          - { task: servers consul, conda: consul=1.7.3 }
          - { task: servers vault, conda: vault=2.0.1 }
          - { task: servers nomad, conda: nomad=1.11.3 }
          - { task: servers patroni, apt: patroni python3-etcd etcd-server, conda: postgresql=15 }
          - { task: servers zookeeper, java: true }
          - { task: servers kafka, java: true }
          - { task: servers raft-java, java: true }
          - { task: servers openraft-rocksdb, apt: librocksdb-dev libclang-dev protobuf-compiler }
          - { task: servers d-engine, apt: librocksdb-dev libclang-dev protobuf-compiler }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # A runner guarantees only 14 GB.
      - name: Free disk space
        if: matrix.free-disk
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        if: matrix.go
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@d1374f8ac74474200d16ef8ecee22c7ae7a51880 # v6.3.0
        if: matrix.java
        with:
          distribution: temurin
          java-version: "25"
      - name: Install Ubuntu packages
        if: matrix.apt
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends ${{ matrix.apt }}
      - name: Install conda-forge packages
        if: matrix.conda
        run: |
          conda create --yes --prefix "$RUNNER_TEMP/conda" --override-channels \
            --channel conda-forge ${{ matrix.conda }}
          echo "$RUNNER_TEMP/conda/bin" >> "$GITHUB_PATH"
      - name: Install Go programs
        if: matrix.modules
        run: go install ${{ matrix.modules }}
      - name: Install Rust tools
        if: matrix.crates
        run: cargo install --locked ${{ matrix.crates }}
      - name: Install Rust targets
        if: matrix.targets
        run: rustup target add ${{ matrix.targets }}
      - run: cargo xtask ${{ matrix.task }}

  # Creating a loop device needs root.
  ext4:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: sudo env "HOME=$HOME" "PATH=$PATH" cargo xtask ext4

  # Only Debian's unstable release has the versions of these servers that their saved cases need.
  debian:
    name: ${{ matrix.task }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: debian:unstable
      # Docker's default filter doesn't let Squall disable address randomization. The container
      # starts before the checkout, so it can't use the repository's seccomp.json.
      options: --security-opt seccomp=unconfined
    strategy:
      fail-fast: false
      matrix:
        include:
          - { task: servers ovsdb, apt: openvswitch-common python3 socat }
          - { task: servers dqlite, apt: go-dqlite }
          - { task: serious-bugs ovsdb, apt: openvswitch-common strace }
          - { task: serious-bugs dqlite, apt: go-dqlite curl }
    steps:
      - name: Install Rust and the server
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends \
            build-essential ca-certificates git rustup ${{ matrix.apt }}
          rustup toolchain install stable --profile minimal
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: cargo xtask ${{ matrix.task }}
