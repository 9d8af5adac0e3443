# Pushing a tag such as v0.1.0 creates a draft release with prebuilt binaries.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  dist:
    strategy:
      matrix:
        machine: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
        with:
          persist-credentials: false
      - name: Build the archive
        run: |
          name="squall-$GITHUB_REF_NAME-$(uname -m)-linux"
          cargo install --locked --no-track --path crates/cli --bin squall --root "$name"
          cargo xtask man "$name/bin/squall" "$name/share/man/man1"
          cp LICENSE README.md "$name"
          tar --sort=name --mtime=@0 --owner=0 --group=0 -czf "$name.tar.gz" "$name"
          sha256sum "$name.tar.gz" > "$name.tar.gz.sha256"
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: dist-${{ matrix.machine }}
          path: squall-*.tar.gz*

  # This is the only job with write access, so it runs no code from the repository.
  publish:
    needs: dist
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          path: dist
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
