# A sweep as an Indexed Job. Change in both places if it is to be more than 8: completions, and
# --shards below. Plan and chunks lie on a volume that all pods share (ReadWriteMany):
#
#   squall plan chaos --seeds 0..1000000 --out plan.json      # onto the volume
#   kubectl apply -f kubernetes.yaml
#   kubectl wait --for=condition=Complete --timeout=24h job/squall-sweep
#   squall merge --plan plan.json chunks                      # where the volume is mounted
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
  # Out of memory, or stopped early (75): the index is tried again, and does what is missing.
  backoffLimitPerIndex: 5
  maxFailedIndexes: 8
  # A pod that is being ended has ended before its successor starts. Two at once would do no harm.
  podReplacementPolicy: Failed
  podFailurePolicy:
    rules:
      # Drained, preempted, evicted: nobody's fault.
      - action: Ignore
        onPodConditions:
          - type: DisruptionTarget
            status: "True"
      # 2: bad arguments or another plan. 8: non-determinism. To try again would not help.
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
          image: registry.example/squall:0.1.0
          command:
            - squall
            - sweep
            - --plan
            - /sweep/plan.json
            - --out
            - /sweep/chunks
            - --shard
            - auto
            - --shards
            - "8"
            - --worker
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
