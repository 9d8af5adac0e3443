use std::collections::BTreeMap;

use squall_scenario::{CrashMode, Disk, DiskFaultKind, DiskFaultOptions, Fault, Plan};
use squall_sim::disk::DiskImage;
use squall_system::{Nanos, NodeId, System};
use squall_trace::FaultId;

use super::Injector;
use crate::plan;

/// The backups taken for each `restore` fault, indexed by node id minus one.
pub(super) type Backups = BTreeMap<FaultId, Vec<DiskImage>>;

/// Returns the time of the backup for each `restore` fault that needs one.
pub(crate) fn times(plan: &Plan) -> impl Iterator<Item = (Nanos, FaultId)> {
    (1..).zip(&plan.faults).filter_map(|(number, planned)| match &planned.fault {
        Fault::Disk(Disk { fault, .. })
            if fault.kind == DiskFaultKind::Restore && fault.age > 0 =>
        {
            Some((planned.at.saturating_sub(fault.age), number))
        }
        _ => None,
    })
}

impl<S: System> Injector<'_, '_, S> {
    /// Backs up all disks for a `restore` fault, because its target is not resolved until it
    /// starts.
    pub(crate) fn back_up(&mut self, number: FaultId) {
        assert!(
            matches!(plan::fault(self.world.plan(), number).fault, Fault::Disk(_)),
            "f{number} is not a disk fault"
        );
        let copies = self.cluster.iter().map(|node| node.disk().image()).collect();
        self.nemesis.backups.insert(number, copies);
    }

    /// Replaces a node's files with a backup, killing the node first if it is running.
    pub(super) fn restore_disk(
        &mut self,
        number: FaultId,
        id: NodeId,
        fault: &DiskFaultOptions,
        down: Nanos,
    ) {
        if self.cluster[id].is_up() {
            self.cluster[id].crash(self.world, CrashMode::Kill, number, down);
        }
        let from = fault.from.unwrap_or(id);
        let copy = match self.nemesis.backups.get(&number) {
            Some(copies) => copies[from as usize - 1].clone(),
            None => self.cluster[from].disk().image(),
        };
        self.cluster[id].disk_mut().restore(&copy);
        self.cluster[id].record_disk_faults(self.world, number);
    }
}
