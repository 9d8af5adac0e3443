      - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
        with:
          go-version: "1.26"
      # INSTALL
      # This builds every program of the module. Name only those that the description uses to save time.
      - name: Build the server
        run: BUILD -trimpath -o .squall/bin/ ./...
