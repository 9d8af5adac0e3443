//! The third-party write-ahead log walogs, built against the simulated file system.

include!(concat!(env!("OUT_DIR"), "/lib.rs"));
