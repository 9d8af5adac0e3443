      - uses: actions/cache/restore@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        id: installed
        with:
          path: ~/.cargo/bin/squall
          key: squall-${{ runner.os }}-${{ runner.arch }}-${{ env.SQUALL_REV }}
      # The project may pin a compiler that is too old for Squall.
      - name: Install squall
        if: ${{ steps.installed.outputs.cache-hit != 'true' }}
        run: cargo +stable install --locked --git "$SQUALL_GIT" --rev "$SQUALL_REV" squall-cli
      # Save it now, because the job fails if a sweep finds a bug.
      - uses: actions/cache/save@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        if: ${{ steps.installed.outputs.cache-hit != 'true' }}
        with:
          path: ~/.cargo/bin/squall
          key: ${{ steps.installed.outputs.cache-primary-key }}
