      # INSTALL
      # This builds every program of the module. Name only those that the description uses to save time.
      - name: Build the server
        run: BUILD -trimpath -o .squall/bin/ ./...
