#!/bin/bash
# A sweep as a job array. Works on any cluster, without the administrator's help:
#
#   squall plan chaos --seeds 0..1000000 --out plan.json
#   job=$(sbatch --parsable --array=0-99 slurm.sbatch plan.json chunks)
#   sbatch --dependency=afterany:$job --wrap 'squall merge --plan plan.json chunks'
#
# Plan and chunks lie on a file system that all nodes share. How many tasks there are changes
# nothing in the result; `squall status --plan plan.json chunks` says how far they are. If some
# gave up, submit again: what is there is not run twice.
#
#SBATCH --job-name=squall
#SBATCH --output=squall-%A_%a.log
#SBATCH --open-mode=append
#SBATCH --requeue
#SBATCH --signal=B:USR1@60

plan=${1:?usage: sbatch --array=0-N slurm.sbatch PLAN CHUNKS}
chunks=${2:?usage: sbatch --array=0-N slurm.sbatch PLAN CHUNKS}
requeues_max=5

"${SQUALL:-squall}" sweep --plan "$plan" --out "$chunks" --shard auto --worker &
worker=$!
# Preemption, the time limit and scancel arrive here; the worker ends its seed and exits 75.
trap 'kill -TERM "$worker" 2>/dev/null' USR1 TERM INT
wait "$worker"; code=$?
# A signal ends `wait` before it ends the worker.
while kill -0 "$worker" 2>/dev/null; do wait "$worker"; code=$?; done

# 0: done, whatever was found. 2: bad plan, 8: non-determinism; to try again would not help.
# 75: stopped early. 128 and more: killed, as for memory.
if { [ "$code" -eq 75 ] || [ "$code" -ge 128 ]; } &&
  [ "${SLURM_RESTART_COUNT:-0}" -lt "$requeues_max" ]; then
  sleep 1
  # After scancel, preemption or a requeue the task is not RUNNING any more: then Slurm decides.
  if [ "$(squeue -h -j "$SLURM_JOB_ID" -o %T)" = RUNNING ]; then
    echo "exit code $code: back into the queue" >&2
    scontrol requeue "$SLURM_JOB_ID"
  fi
fi
exit "$code"
