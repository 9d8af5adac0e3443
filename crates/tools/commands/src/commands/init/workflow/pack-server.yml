      # Add any files that you build outside .squall. Unlike an artifact, an archive keeps permissions
      # and times, on which a replay can depend.
      - name: Pack the traces, the programs and the sources
        if: ${{ failure() }}
        run: git ls-files -z | tar -cf squall.tar --ignore-failed-read .squall --null --files-from -
      - name: Print the replay commands
        if: ${{ failure() && hashFiles('.squall/image') != '' }}
        run: |
          touch sweep.txt
          {
            echo "To replay a failure in $(cat .squall/image), run this in a new directory:"
            echo '```sh'
            echo "gh run download $GITHUB_RUN_ID --repo $GITHUB_REPOSITORY --name squall"
            echo 'tar -xf squall.tar'
            sed -nE 's|^ +squall inspect ([A-Za-z0-9._/-]+) --why.*|IN_IMAGE squall replay \1 --trust server:DESCRIPTION|p' sweep.txt |
              awk '!seen[$0]++'
            echo '```'
            echo 'The same script runs any other command of squall in that image.'
          } | tee -a "$GITHUB_STEP_SUMMARY"
