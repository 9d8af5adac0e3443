# The slow suites that run every night. They need little that the runner lacks, and `manual.yml` has the others.
name: nightly
on:
  schedule:
    - cron: "23 2 * * *"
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
        include:
          - { task: docs, crates: mdbook@0.5.2 }
          - { task: soak }
          - { task: determinism }
          - { task: detection }
          - { task: python }
          - { task: bench scaling, go: true }
          - { task: bench instructions --since yesterday, apt: valgrind, history: true }
          # This uses the runner's Chrome and Firefox.
          - { task: reports, apt: etcd-server }
          - { task: guides, go: true }
          - { task: go, go: true }
          - { task: projects, go: true }
          - { task: track-record, go: true }
          - { task: servers etcd, go: true }
          # This includes the tests named `nightly_`. The browser tests use the runner's Chrome.
          - { task: long-tests, go: true, free-disk: true }
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: ${{ matrix.history && '0' || '1' }}
      # A runner guarantees only 14 GB, and one of the long tests alone writes 12 GB.
      - name: Free disk space
        if: matrix.free-disk
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # The Go release is exact, because a program's schedules depend on its build.
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        if: matrix.go
        with:
          go-version: "1.27.5"
          cache: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      - name: Install system packages
        if: matrix.apt
        run: sudo apt-get update -q && sudo apt-get install -qy --no-install-recommends ${{ matrix.apt }}
      - name: Install Rust tools
        if: matrix.crates
        run: cargo install --locked ${{ matrix.crates }}
      - run: cargo xtask ${{ matrix.task }}
