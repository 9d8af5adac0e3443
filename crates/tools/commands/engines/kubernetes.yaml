# A sweep as a Kubernetes Indexed Job. To change the number of shards, update `completions` and
# `--shard` together. The manifest and the results are stored on a ReadWriteMany volume:
#
#   squall sweep manifest chaos --seeds 0..1000000 --out manifest.json      # on the volume
#   kubectl apply -f kubernetes.yaml
#   until kubectl get job/squall-sweep -o jsonpath='{.status.conditions[*].type}' |
#     grep -qwE 'Complete|Failed'; do sleep 10; done
#   squall sweep merge --manifest manifest.json chunks                      # on the volume
apiVersion: batch/v1
kind: Job
metadata:
  name: squall-sweep
  labels:
    app.kubernetes.io/name: squall
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  # Retry a shard that runs out of memory or is interrupted (exit code 75). It resumes where it stopped.
  backoffLimitPerIndex: 5
  maxFailedIndexes: 8
  # Wait for a terminating pod before replacing it. Overlap would be safe, but wasteful.
  podReplacementPolicy: Failed
  podFailurePolicy:
    rules:
      # Drains, preemptions and evictions don't count toward the retry limit.
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
            status: "True"
      # Retrying can't fix invalid arguments (2) or nondeterminism (8).
      - action: FailJob
        onExitCodes:
          containerName: sweep
          operator: In
          values: [2, 8]
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 30
      containers:
        - name: sweep
          image: registry.example/squall:0.2.0
          command:
            - squall
            - sweep
            - --manifest
            - /sweep/manifest.json
            - --out
            - /sweep/chunks
            - --shard
            - auto/8
            - --worker
            - --resume
          resources:
            requests:
              cpu: "2"
              memory: 512Mi
            limits:
              cpu: "2"
              memory: 512Mi
          volumeMounts:
            - name: sweep
              mountPath: /sweep
      volumes:
        - name: sweep
          persistentVolumeClaim:
            claimName: squall-sweep
