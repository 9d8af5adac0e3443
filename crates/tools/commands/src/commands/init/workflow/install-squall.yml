      - uses: actions/cache/restore@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        id: installed
        with:
          path: ~/.cargo/bin/squall
          key: squall-${{ runner.os }}-${{ runner.arch }}-${{ env.SQUALL_REV }}
      # The project may pin a compiler that is too old for Squall.
      - name: Install squall
        if: ${{ steps.installed.outputs.cache-hit != 'true' }}
        run: cargo +stable install --locked --git "$SQUALL_GIT" --rev "$SQUALL_REV" squall-cli
      # Save it now, because the job fails if a sweep finds a bug.
      - uses: actions/cache/save@5a3ec84eff668545956fd18022155c47e93e2684 # v4.2.3
        if: ${{ steps.installed.outputs.cache-hit != 'true' }}
        with:
          path: ~/.cargo/bin/squall
          key: ${{ steps.installed.outputs.cache-primary-key }}
