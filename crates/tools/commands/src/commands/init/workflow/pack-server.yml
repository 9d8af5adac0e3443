      # Unpack this in a checkout of the same commit, and put .squall/bin first in PATH. Add any other
      # files that you build. Unlike an artifact, an archive keeps their permissions and times.
      - name: Pack the traces and the programs
        if: ${{ failure() }}
        run: |
          install -D "$(command -v squall)" .squall/bin/squall
          tar -cf squall.tar .squall DESCRIPTION known-failures.toml
