      # A tag moves, so the later steps and any replay use the digest that it has now.
      - name: Pin the image
        run: |
          install -D "$(command -v squall)" .squall/bin/squall
          docker pull --quiet "$IMAGE"
          docker image inspect --format '{{index .RepoDigests 0}}' "$IMAGE" | tee .squall/image
