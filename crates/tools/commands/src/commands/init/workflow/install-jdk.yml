      - uses: actions/setup-java@d1374f8ac74474200d16ef8ecee22c7ae7a51880 # v6.3.0
        with:
          distribution: temurin
          java-version: "25"
      # The image has no Java, and a trace only replays with the JDK that has recorded it. Squall
      # refuses links in .squall, so the copy resolves them.
      - name: Copy the JDK
        run: |
          mkdir -p .squall
          cp -RLp "$JAVA_HOME" .squall/jdk
