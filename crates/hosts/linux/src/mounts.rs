//! The arrangement in which a machine shows the host's files.

use std::borrow::Cow;
use std::path::Path;

/// The extensions of the files whose modification time validates a cache: Python's bytecode, and the
/// JVM's archives of classes.
const TIMED_EXTENSIONS: [&str; 2] = ["py", "jar"];

/// The origin of a read-only path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// This path of the host, which may not exist.
    Host(String),
    /// A symbolic link with this target.
    Link(String),
    /// A directory whose entries can be used, but are not listed.
    Directory,
    /// Nothing.
    Missing,
}

/// A mapping from the paths that programs use to those of the host. With `()`, they are the same.
///
/// The kernel resolves every path itself, so this needs neither privileges nor real mounts.
pub trait Mounts {
    /// Returns the origin of an absolute path that passes through no link, `.` or `..`.
    fn source(&self, path: &str) -> Source {
        Source::Host(path.to_owned())
    }

    /// Returns the path from which a file that has two paths gets its inode number.
    fn primary_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        path.into()
    }

    /// Returns the `argv[0]` for the program at `path`, if it can only find its files through that.
    fn launch_path(&self, _path: &str) -> Option<String> {
        None
    }

    /// Returns whether programs are installed below this entry of the host's `/tmp`, which then
    /// shows through the machine's private one.
    fn has_programs(&self, _entry: &str) -> bool {
        false
    }
}

impl Mounts for () {}

/// Returns whether programs see the real modification time of the host's file at `path`. All other
/// files have the same time, so that reinstalling them changes nothing.
#[must_use]
pub fn shows_modification_time(path: &str) -> bool {
    let extension = Path::new(path).extension().unwrap_or_default();
    TIMED_EXTENSIONS.iter().any(|timed| extension == *timed)
}

/// Returns the permissions that programs see for a file of the host with this `mode`. A private file
/// stays private, because servers refuse a key that others can read.
#[must_use]
pub fn shown_permissions(mode: u32) -> u32 {
    match mode {
        _ if mode & libc::S_IFMT == libc::S_IFLNK => 0o777,
        _ if mode & 0o111 != 0 => 0o755,
        _ if mode & libc::S_IROTH == 0 => 0o600,
        _ => 0o644,
    }
}
