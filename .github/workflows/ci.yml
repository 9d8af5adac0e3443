name: ci
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          go-version: "1.27"
          cache-dependency-path: crates/**/go.sum
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      # The runner's Rust is updated from time to time, which makes all compiled code useless.
      - id: rust
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >> "$GITHUB_OUTPUT"
      - uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cargo/registry
            target/clippy
            target/debug
          key: ci-${{ runner.arch }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: ci-${{ runner.arch }}-${{ steps.rust.outputs.version }}-
      - run: .ci/run

  # A seed must produce the same trace on Apple Silicon as on Linux.
  macos:
    runs-on: macos-15
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # The `raft` crate only accepts version 3.x. Release 21 is the last one that reports that.
      - name: Install protoc
        working-directory: ${{ runner.temp }}
        run: |
          curl -sSfL -o protoc.zip https://github.com/protocolbuffers/protobuf/releases/download/v21.12/protoc-21.12-osx-aarch_64.zip
          unzip -q protoc.zip -d protoc
          echo "$PWD/protoc/bin" >> "$GITHUB_PATH"
      - name: Run the README's first seed, and compare its hash
        shell: bash
        run: |
          expected=$(grep -m 1 -oE 'hash [0-9a-f]{12}' README.md)
          cargo run -p squall-cli -- run chaos --seed 7 | tee "$RUNNER_TEMP/result"
          grep -F "$expected" "$RUNNER_TEMP/result"
