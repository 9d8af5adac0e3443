      - uses: actions/cache/restore@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        id: built
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
          key: target-${{ runner.os }}-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      # With the same profile and features as the commands below, everything is compiled only once.
      - run: cargo test --profile sweep -F cli --no-run
      # Save the build now, because the job fails if a test or a sweep finds a bug.
      - uses: actions/cache/save@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        if: ${{ steps.built.outputs.cache-hit != 'true' }}
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
          key: ${{ steps.built.outputs.cache-primary-key }}
      - run: cargo test --profile sweep -F cli
