      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        id: go
        with:
          go-version: "1.27"
          # This action only saves its cache if the whole job passes.
          cache: false
      - uses: actions/cache/restore@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        id: built
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
          key: squall-go-${{ runner.os }}-${{ runner.arch }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('go.mod', 'go.sum') }}
      # STEPS
      - uses: actions/cache/save@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        if: ${{ steps.built.outputs.cache-hit != 'true' }}
        with:
          path: |
            ~/.cache/go-build
            ~/go/pkg/mod
          key: ${{ steps.built.outputs.cache-primary-key }}
