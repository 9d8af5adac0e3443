# Pushing a tag such as v0.2.0 creates a draft release with prebuilt binaries.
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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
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
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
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
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          path: dist
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
