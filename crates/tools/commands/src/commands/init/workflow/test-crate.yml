      - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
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
      - uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        if: ${{ steps.built.outputs.cache-hit != 'true' }}
        with:
          path: |
            ~/.cargo/registry
            ~/.cargo/git
            target
          key: ${{ steps.built.outputs.cache-primary-key }}
      - run: cargo test --profile sweep -F cli
