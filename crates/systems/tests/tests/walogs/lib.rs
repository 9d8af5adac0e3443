//! walogs, a write-ahead log that nobody here wrote, on the simulated disk: see `build.rs`.

include!(concat!(env!("OUT_DIR"), "/lib.rs"));
