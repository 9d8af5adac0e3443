#!/bin/bash
# Runs a sweep as a Slurm job array. It needs no special privileges or cluster configuration:
#
#   squall sweep manifest chaos --seeds 0..1000000 --out manifest.json
#   job=$(sbatch --parsable --array=0-99 slurm.sbatch manifest.json chunks)
#   sbatch --dependency=afterany:$job --wrap 'squall sweep merge --manifest manifest.json chunks'
#
# The manifest and the results must be on a shared file system. The number of tasks doesn't affect the
# results. Use `squall sweep merge --manifest manifest.json chunks` to follow the progress. If some tasks fail,
# submit the job again; completed chunks are skipped.
#
#SBATCH --job-name=squall
#SBATCH --output=squall-%A_%a.log
#SBATCH --open-mode=append
#SBATCH --requeue
#SBATCH --signal=B:USR1@60

manifest=${1:?usage: sbatch --array=0-N slurm.sbatch MANIFEST CHUNKS}
chunks=${2:?usage: sbatch --array=0-N slurm.sbatch MANIFEST CHUNKS}
requeues_max=5

"${SQUALL:-squall}" sweep --manifest "$manifest" --out "$chunks" --shard auto --worker --resume &
worker=$!
# Forward preemption, the time limit and scancel to the worker, which then exits with 75.
trap 'kill -TERM "$worker" 2>/dev/null' USR1 TERM INT
wait "$worker"; code=$?
# A trapped signal interrupts `wait`, so keep waiting until the worker has exited.
while kill -0 "$worker" 2>/dev/null; do wait "$worker"; code=$?; done

# Requeue if the worker was interrupted (75) or killed (128 and above). Exit code 0 means that the
# shard is complete, even if seeds failed. Retrying can't fix an invalid manifest (2) or nondeterminism (8).
if { [ "$code" -eq 75 ] || [ "$code" -ge 128 ]; } &&
  [ "${SLURM_RESTART_COUNT:-0}" -lt "$requeues_max" ]; then
  sleep 1
  # For the last task, SLURM_JOB_ID would name the whole array.
  task=${SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID
  # If the task is no longer RUNNING, Slurm has already canceled, preempted or requeued it.
  if [ "$(squeue -h -j "$task" -o %T)" = RUNNING ]; then
    echo "exit code $code: requeuing" >&2
    scontrol requeue "$task"
  fi
fi
exit "$code"
