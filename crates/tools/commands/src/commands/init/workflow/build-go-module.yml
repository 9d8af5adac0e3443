      - run: go mod tidy
      - name: Build the node with the deterministic runtime
        run: go run squall/cmd/squall-go build -o node .
