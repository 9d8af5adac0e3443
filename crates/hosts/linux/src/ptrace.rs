//! The ptrace driver, which runs real processes from one system call to the next.
//!
//! It knows nothing about what a call means. [`tracee`] starts, resumes and stops threads, and the
//! other modules read their memory, remove their sources of nondeterminism and watch them.

pub(crate) mod clock;
pub(crate) mod code;
pub(crate) mod core_file;
pub(crate) mod elf;
pub(crate) mod goroutine;
pub(crate) mod image;
pub(crate) mod memory;
pub(crate) mod page_table;
pub(crate) mod patch;
pub(crate) mod startup;
pub(crate) mod sys;
pub(crate) mod tracee;
pub(crate) mod watchdog;
