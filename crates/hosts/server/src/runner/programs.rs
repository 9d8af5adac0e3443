//! The programs that run on a simulated machine, and the files that they see.
//!
//! [`launch`] fills in a command of the description, and [`guest`] runs one of the user's. Their files
//! come from the [`host`], or from the volumes in [`files`]. [`binaries`] finds the functions in them.

pub(super) mod binaries;
pub(super) mod files;
mod guest;
pub(super) mod host;
pub(super) mod launch;
