//! The simulated operating system services that Squall's hosts share.
//!
//! A *host* runs a program that was not written for the simulator, such as a server binary or a
//! tokio application. The modules of this crate implement what such a program expects from Linux,
//! on top of the simulator's packets and effects. They do no I/O of their own, except that a mapped
//! file needs real memory. The file system and the sockets are only available on Linux.

#[cfg(target_os = "linux")]
pub mod fs;
pub mod net;
#[cfg(target_os = "linux")]
pub mod socket;
