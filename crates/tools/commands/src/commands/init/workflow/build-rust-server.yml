      # Add the packages that your build needs, such as protobuf-compiler, and its features. If the
      # observer is behind a feature, enable that with `--features`.
      - name: Build the server
        run: |
          cargo build --release --workspace --bins
          mkdir -p .squall/bin
          find target/release -maxdepth 1 -type f -executable -exec cp {} .squall/bin \;
