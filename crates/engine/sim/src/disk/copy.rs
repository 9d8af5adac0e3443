use squall_system::FilePath;

use super::inode::Inode;
use super::names::InodeId;
use super::{Disk, DiskFault};

/// A point-in-time copy of all files on a disk, used to simulate restoring a backup or cloning
/// another node's data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskCopy(Vec<(FilePath, Vec<u8>)>);

impl Disk {
    /// Copies all files, including their unsynced content.
    #[must_use]
    pub fn copy(&self) -> DiskCopy {
        let file = |(path, id): (&FilePath, _)| (path.clone(), self.inode(id).content().to_vec());
        DiskCopy(self.names.iter().map(file).collect())
    }

    /// Durably replaces all files with those in the image. If that changes anything, it counts as
    /// [silent data loss](Disk::has_lost_silently).
    pub fn restore(&mut self, copy: &DiskCopy) {
        self.lost_silently |= self.copy() != *copy;
        self.clear();
        for (id, (path, data)) in (0..).zip(&copy.0) {
            let id: InodeId = id;
            self.inodes.push(Some(Inode::holding(data.clone())));
            self.names.hold(path, id);
        }
        self.count_used();
        self.assert_files();
        assert!(self.dirty_bytes == 0, "{} bytes are dirty after a restore", self.dirty_bytes);
        self.record_fault(DiskFault::Restore, String::new().into(), self.used);
    }
}

#[cfg(test)]
mod tests {
    use squall_system::Effect;
    use squall_system::options::Delay;

    use super::*;
    use crate::{Chance, DiskOptions};

    type Act = Effect<()>;

    fn write(disk: &mut Disk, path: &str, data: &[u8]) {
        let (path, data) = (FilePath::from(path), data.to_vec());
        for act in [Act::Append { path: path.clone(), data }, Act::Sync { path }] {
            disk.perform(&act).expect("no fault is active");
        }
    }

    #[test]
    fn a_copy_that_is_put_back_is_durable_and_takes_what_came_later() {
        let options = DiskOptions { survive: 0, tear: 0, ..DiskOptions::default() };
        let mut disk = Disk::new(options, 1, &Chance::new(1));
        write(&mut disk, "wal", b"old");
        let copy = disk.copy();
        disk.restore(&copy);
        assert!(!disk.has_lost_silently(), "restoring identical files loses nothing");
        write(&mut disk, "wal", b", new");
        write(&mut disk, "snap/1", b"state");
        disk.restore(&copy);
        assert!(disk.has_lost_silently());
        disk.power_loss();
        assert_eq!((disk.copy(), disk.used_bytes()), (copy, 3));
    }

    #[test]
    fn a_sync_takes_time_for_its_bytes() {
        let (write, sync) = (Delay::Fixed(1), Delay::Fixed(5));
        let options =
            DiskOptions { write, sync, bandwidth: Some(1_000_000), ..DiskOptions::default() };
        let mut disk = Disk::new(options, 1, &Chance::new(1));
        let (path, data) = (FilePath::from("wal"), vec![7; 2_000]);
        disk.perform(&Act::Append { path: path.clone(), data }).expect("no fault is active");
        let sync = Act::Sync { path };
        assert_eq!(disk.latency(&sync), 2_000_005);
        disk.perform(&sync).expect("no fault is active");
        assert_eq!(disk.latency(&sync), 5, "no dirty bytes remain");
    }
}
