//! The calls for advisory file locks.

use std::ops::Range;
use std::rc::Rc;

use libc::*;

use crate::abi::{Fd, Pointer, structs};
use crate::kernel::objects::descriptor::{Description, Object, Shared};
use crate::kernel::objects::locks::{END_OF_FILE, Lock, LockedFile, Owner};
use crate::kernel::{Break, Call, CallResult, Kernel, errno};

structs! {
    /// `struct flock`.
    struct LockRecord {
        kind: i16,
        whence: i16,
        padding: u32,
        start: i64,
        /// The length. 0 stands for the rest of the file, and a negative one counts backwards.
        len: i64,
        process: i32,
        end_padding: u32,
    }
}

impl Kernel {
    pub(super) fn sys_flock(&mut self, call: Call, fd: Fd, operation: i32) -> CallResult {
        let description = self.description(call, fd)?;
        let file = LockedFile::of(&description.borrow());
        let owner = Owner::WholeFile(Rc::downgrade(&description));
        let range = 0..END_OF_FILE;

        match operation & !LOCK_NB {
            LOCK_UN => self.unlock(&file, &owner, range),
            kind @ (LOCK_SH | LOCK_EX) => {
                let lock = Lock { owner, range, is_exclusive: kind == LOCK_EX };
                self.lock(call, file, lock, operation & LOCK_NB == 0)
            }
            _ => errno(EINVAL),
        }
    }

    /// Handles the commands of `fcntl` that test, take or release a record lock.
    pub(super) fn lock_record(
        &mut self,
        call: Call,
        shared: &Shared,
        command: i32,
        pointer: Pointer<LockRecord>,
    ) -> CallResult {
        let record = call.memory.read(pointer)?;
        let description = shared.borrow();
        let file = LockedFile::of(&description);
        let range = self.locked_range(&description, &record)?;

        let owner = match command {
            F_GETLK | F_SETLK | F_SETLKW => Owner::Process(call.process),
            _ if record.process != 0 => return errno(EINVAL),
            _ => Owner::Description(Rc::downgrade(shared)),
        };

        let is_test = matches!(command, F_GETLK | F_OFD_GETLK);
        let (is_exclusive, is_permitted) = match i32::from(record.kind) {
            F_UNLCK if !is_test => return self.unlock(&file, &owner, range),
            F_RDLCK => (false, description.is_readable()),
            F_WRLCK => (true, description.is_writable()),
            _ => return errno(EINVAL),
        };
        let lock = Lock { owner, range, is_exclusive };

        if is_test {
            let no_conflict = LockRecord { kind: F_UNLCK as i16, ..record };
            let conflict = self.locks.conflict(&file, &lock).map_or(no_conflict, describe);
            call.memory.write(pointer, &conflict)?;
            return Ok(0);
        }

        if !is_permitted {
            return errno(EBADF);
        }
        self.lock(call, file, lock, matches!(command, F_SETLKW | F_OFD_SETLKW))
    }

    fn locked_range(
        &self,
        description: &Description,
        record: &LockRecord,
    ) -> CallResult<Range<u64>> {
        let origin = match (i32::from(record.whence), &description.object) {
            (SEEK_CUR, Object::File(file)) => file.offset(),
            (SEEK_CUR, Object::ReadOnly(file)) => file.offset,
            (SEEK_SET | SEEK_CUR, _) => 0,
            (SEEK_END, _) => self.status_of(description).len,
            _ => return errno(EINVAL),
        };

        let start = origin.checked_add_signed(record.start).ok_or(Break::Errno(EINVAL))?;
        let other = start.checked_add_signed(record.len).ok_or(Break::Errno(EINVAL))?;
        match record.len {
            _ if start.max(other) > END_OF_FILE => errno(EOVERFLOW),
            0 => Ok(start..END_OF_FILE),
            _ => Ok(start.min(other)..start.max(other)),
        }
    }

    fn lock(&mut self, call: Call, file: LockedFile, lock: Lock, waits: bool) -> CallResult {
        if self.locks.conflict(&file, &lock).is_some() {
            let timeout = if waits { None } else { Some(0) };
            return self.wait_for_io(call, timeout, true, errno(EAGAIN));
        }
        if self.locks.is_full(&file) {
            return errno(ENOLCK);
        }

        self.locks.grant(file, lock);
        // The lock may have replaced an exclusive one.
        self.scheduler.notify();
        Ok(0)
    }

    fn unlock(&mut self, file: &LockedFile, owner: &Owner, range: Range<u64>) -> CallResult {
        self.locks.release(file, owner, range);
        self.scheduler.notify();
        Ok(0)
    }
}

fn describe(lock: &Lock) -> LockRecord {
    let Range { start, end } = lock.range;
    LockRecord {
        kind: if lock.is_exclusive { F_WRLCK } else { F_RDLCK } as i16,
        whence: SEEK_SET as i16,
        start: start as i64,
        len: if end == END_OF_FILE { 0 } else { (end - start) as i64 },
        process: if let Owner::Process(id) = lock.owner { id } else { -1 },
        ..LockRecord::default()
    }
}
