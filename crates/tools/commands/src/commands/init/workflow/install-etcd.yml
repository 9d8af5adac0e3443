      # Replace this step with one that builds your server and its tools into .squall/bin.
      - name: Install the server
        run: |
          if ! command -v etcd; then
            sudo apt-get update -q
            sudo apt-get install -qy etcd-server
          fi
          mkdir -p .squall/bin
          cp "$(command -v etcd)" .squall/bin
