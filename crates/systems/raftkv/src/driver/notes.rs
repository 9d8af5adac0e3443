//! Logs and counts the node's Raft events.

use std::time::Instant;

use squall_system::{Note, Role};

use super::Driver;
use crate::shared::Shared;

impl Driver {
    pub(super) fn note(&mut self, note: Note) {
        let Shared { metrics, log, .. } = &*self.shared;
        match note {
            Note::Apply { index, digest, .. } => {
                metrics.applied.add(1);
                self.digests.push(index, digest);
            }
            Note::Proposed { .. } => metrics.proposals.add(1),
            Note::Read { request, .. } if !self.waiting.is_own(request) => metrics.reads.add(1),
            Note::Role { role, term, leader } => {
                if role == Role::Leader {
                    metrics.elected.add(1);
                }
                slog::info!(log, "new role"; "role" => role.name(), "term" => term, "leader" => leader);
            }
            Note::Recovered {
                term, commit, first_index, snapshot_index, snapshot_digest, ..
            } => {
                if snapshot_index > 0 {
                    self.digests.push(snapshot_index, snapshot_digest);
                }
                slog::info!(
                    log,
                    "recovered term {term}, commit {commit}, log from {first_index}, \
                     snapshot {snapshot_index}"
                );
            }
            Note::TailCut { bytes } => {
                slog::warn!(log, "cut a torn tail of {bytes} bytes off the log");
            }
            Note::Conf { index, voters, outgoing, learners } => {
                self.look_up = Instant::now();
                slog::info!(
                    log,
                    "new configuration";
                    "index" => index, "voters" => %voters, "outgoing" => %outgoing,
                    "learners" => %learners
                );
            }
            Note::SnapshotTaken { index, .. } => {
                metrics.snapshots_taken.add(1);
                slog::info!(log, "snapshot taken"; "index" => index);
            }
            Note::SnapshotSent { to, index } => {
                metrics.snapshots_sent.add(1);
                slog::info!(log, "snapshot sent"; "index" => index, "peer" => to);
            }
            Note::SnapshotInstalled { index, digest, .. } => {
                self.digests.push(index, digest);
                metrics.snapshots_installed.add(1);
                slog::info!(log, "snapshot installed"; "index" => index);
            }
            _ => {}
        }
    }
}
