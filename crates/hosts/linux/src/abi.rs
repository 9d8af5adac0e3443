//! The types and structs that x86-64 Linux exchanges with a program.

pub(crate) mod signal;

use std::marker::PhantomData;

use squall_system::Nanos;
use squall_system::options::{MICROSECOND, SECOND};

/// An address in a process, of bytes or of a C string.
pub(crate) type Address = u64;

/// A file descriptor.
pub(crate) type Fd = i32;

/// The address of a `T` in a process.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pointer<T> {
    pub(crate) address: Address,
    target: PhantomData<T>,
}

impl<T: Wire> Pointer<T> {
    pub(crate) fn new(address: Address) -> Self {
        Pointer { address, target: PhantomData }
    }

    pub(crate) fn is_null(self) -> bool {
        self.address == 0
    }

    /// Returns the element at `index` of the array that starts here.
    pub(crate) fn at(self, index: u64) -> Self {
        Pointer::new(self.address.wrapping_add(index.wrapping_mul(T::BYTES as u64)))
    }
}

/// A value with a fixed layout in a process's memory.
pub(crate) trait Wire: Copy {
    const BYTES: usize;

    /// Removes a value from the front of `bytes`, which must be long enough.
    fn take(bytes: &mut &[u8]) -> Self;

    /// Appends the value to `bytes`.
    fn put(&self, bytes: &mut Vec<u8>);

    /// Decodes the start of `bytes`. Returns `None` if they are too short.
    fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= Self::BYTES).then(|| Self::take(&mut bytes))
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES);
        self.put(&mut bytes);
        bytes
    }
}

/// A type that a system call's handler can have as a parameter.
pub(crate) trait Argument {
    fn from_register(value: u64) -> Self;
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl Wire for $integer {
            const BYTES: usize = size_of::<$integer>();

            fn take(bytes: &mut &[u8]) -> Self {
                let (head, rest) = bytes.split_first_chunk().expect("the length has been checked");
                *bytes = rest;
                <$integer>::from_le_bytes(*head)
            }

            fn put(&self, bytes: &mut Vec<u8>) {
                bytes.extend_from_slice(&self.to_le_bytes());
            }
        }

        impl Argument for $integer {
            fn from_register(value: u64) -> Self {
                value as $integer
            }
        }
    )*};
}

integers!(u8, i16, u16, i32, u32, i64, u64);

impl<T: Wire> Argument for Pointer<T> {
    fn from_register(value: u64) -> Self {
        Pointer::new(value)
    }
}

impl<T: Wire> Wire for Pointer<T> {
    const BYTES: usize = u64::BYTES;

    fn take(bytes: &mut &[u8]) -> Self {
        Pointer::new(u64::take(bytes))
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        self.address.put(bytes);
    }
}

impl<T: Wire, const N: usize> Wire for [T; N] {
    const BYTES: usize = N * T::BYTES;

    fn take(bytes: &mut &[u8]) -> Self {
        std::array::from_fn(|_| T::take(bytes))
    }

    fn put(&self, bytes: &mut Vec<u8>) {
        self.iter().for_each(|element| element.put(bytes));
    }
}

/// Declares structs whose fields follow each other in memory. Padding must be a field too.
macro_rules! structs {
    ($($(#[$doc:meta])* struct $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Default)]
        pub(crate) struct $name {
            $($(#[$field_doc])* pub(crate) $field: $type,)*
        }

        impl $crate::abi::Wire for $name {
            const BYTES: usize = 0 $(+ <$type as $crate::abi::Wire>::BYTES)*;

            fn take(bytes: &mut &[u8]) -> Self {
                $name { $($field: $crate::abi::Wire::take(bytes),)* }
            }

            fn put(&self, bytes: &mut Vec<u8>) {
                $($crate::abi::Wire::put(&self.$field, bytes);)*
            }
        }
    )*};
}

pub(crate) use structs;

structs! {
    /// `struct timespec`.
    struct Timespec {
        seconds: i64,
        nanoseconds: i64,
    }

    /// `struct timeval`.
    struct Timeval {
        seconds: i64,
        microseconds: i64,
    }

    /// `struct iovec`.
    struct IoVector {
        address: Address,
        len: u64,
    }

    /// `struct rlimit`.
    struct Limit {
        soft: u64,
        hard: u64,
    }

    /// `struct rusage`.
    struct Usage {
        user_time: Timeval,
        system_time: Timeval,
        counters: [i64; 14],
    }

    /// `struct stat`.
    struct Stat {
        device: u64,
        inode: u64,
        links: u64,
        mode: u32,
        user: u32,
        group: u32,
        padding: u32,
        represented_device: u64,
        len: u64,
        block_bytes: u64,
        sectors: u64,
        accessed: Timespec,
        modified: Timespec,
        changed: Timespec,
        reserved: [u64; 3],
    }

    /// `struct statfs`.
    struct FileSystemStat {
        magic: u64,
        block_bytes: u64,
        blocks: u64,
        free_blocks: u64,
        available_blocks: u64,
        inodes: u64,
        free_inodes: u64,
        id: u64,
        max_name_bytes: u64,
        fragment_bytes: u64,
        flags: u64,
        reserved: [u64; 4],
    }

    /// The part of `struct linux_dirent64` that precedes the name.
    struct DirectoryEntry {
        inode: u64,
        next_offset: u64,
        record_bytes: u16,
        kind: u8,
    }
}

/// A representation of a time or a duration.
pub(crate) trait Time: Wire {
    fn from_nanos(nanos: Nanos) -> Self;

    /// Returns `None` if the value is negative or not normalized.
    fn to_nanos(&self) -> Option<Nanos>;
}

impl Time for Timespec {
    fn from_nanos(nanos: Nanos) -> Self {
        Timespec { seconds: (nanos / SECOND) as i64, nanoseconds: (nanos % SECOND) as i64 }
    }

    fn to_nanos(&self) -> Option<Nanos> {
        let seconds = u64::try_from(self.seconds).ok()?;
        let fraction = u64::try_from(self.nanoseconds).ok().filter(|nanos| *nanos < SECOND)?;
        Some(seconds.saturating_mul(SECOND).saturating_add(fraction))
    }
}

impl Time for Timeval {
    fn from_nanos(nanos: Nanos) -> Self {
        let microseconds = (nanos % SECOND / MICROSECOND) as i64;
        Timeval { seconds: (nanos / SECOND) as i64, microseconds }
    }

    fn to_nanos(&self) -> Option<Nanos> {
        let seconds = u64::try_from(self.seconds).ok()?;
        let fraction = u64::try_from(self.microseconds).ok()?.saturating_mul(MICROSECOND);
        Some(seconds.saturating_mul(SECOND).saturating_add(fraction))
    }
}

impl Stat {
    /// Returns the status of an empty file with one name, which belongs to root.
    pub(crate) fn new(device: u64, inode: u64, mode: u32) -> Self {
        Stat { device, inode, links: 1, mode, block_bytes: 4096, ..Stat::default() }
    }

    /// Returns this status with `user` as the owner and the group.
    pub(crate) fn owned_by(self, user: u32) -> Self {
        Stat { user, group: user, ..self }
    }

    pub(crate) fn has_type(&self, file_type: u32) -> bool {
        self.mode & libc::S_IFMT == file_type
    }
}

impl DirectoryEntry {
    /// Returns the complete record, with `name` and its padding.
    pub(crate) fn with_name(mut self, name: &[u8]) -> Vec<u8> {
        let len = (DirectoryEntry::BYTES + name.len() + 1).next_multiple_of(8);
        self.record_bytes = len as u16;

        let mut record = self.encode();
        record.extend_from_slice(name);
        record.resize(len, 0);
        record
    }
}
