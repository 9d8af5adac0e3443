//! The objects that system calls act on, each with its state and its rules.
//!
//! Decoding a call's arguments is left to the [handlers](super::calls).

pub(crate) mod descriptor;
pub(crate) mod disk;
pub(crate) mod futex;
pub(crate) mod host_files;
pub(crate) mod inet;
pub(crate) mod interfaces;
pub(crate) mod locks;
pub(crate) mod pipe;
pub(crate) mod process;
pub(crate) mod pseudo_files;
pub(crate) mod read_only_files;
pub(crate) mod signal;
pub(crate) mod socket;
pub(crate) mod stores;
pub(crate) mod timer;
pub(crate) mod unix;
