      - name: Install squall-go
        run: |
          source=$(mktemp -d)
          git clone --quiet --no-checkout "$SQUALL_GIT" "$source"
          git -C "$source" checkout --quiet "$SQUALL_REV"
          go -C "$source/crates/sdk/go" install ./cmd/squall-go
