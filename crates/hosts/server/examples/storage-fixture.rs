//! Performs file operations for the runner's storage tests.
//!
//! At its first start, the program performs the comma-separated commands in its argument, and logs
//! their errors. At every later start, it logs the files in its working directory.

#![allow(unsafe_code, clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn main() {}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn main() {
    linux::main();
}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod linux {
    use std::fs::{self, File};
    use std::io;
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::{FileExt, OpenOptionsExt};
    use std::path::Path;
    use std::thread;
    use std::time::Duration;

    /// The file that exists from the first start on.
    const MARKER: &str = "started";

    pub(super) fn main() {
        if Path::new(MARKER).exists() {
            println!("found {}", describe_directory(Path::new(".")).unwrap());
        } else {
            File::create(MARKER).unwrap();
            File::open(".").unwrap().sync_all().unwrap();
            for command in std::env::args().nth(1).unwrap().split(", ") {
                if let Err(error) = perform(&command.split(' ').collect::<Vec<_>>()) {
                    println!("{command}: {error}");
                }
            }
        }
        loop {
            thread::park();
        }
    }

    fn open(path: &str, flags: i32) -> io::Result<File> {
        let mut options = File::options();
        options.read(true).write(true).create(true).custom_flags(flags).open(path)
    }

    /// Parses bytes such as `o*100`.
    fn bytes(text: &str) -> Vec<u8> {
        let (letter, count) = text.split_once('*').unwrap();
        letter.repeat(count.parse().unwrap()).into_bytes()
    }

    fn write(file: &File, offset: &str, text: &str) -> io::Result<()> {
        match file.write_at(&bytes(text), offset.parse().unwrap())? {
            count if count == bytes(text).len() => Ok(()),
            count => Err(io::Error::other(format!("wrote {count} bytes"))),
        }
    }

    fn perform(words: &[&str]) -> io::Result<()> {
        match *words {
            ["write", path, offset, text] => write(&open(path, 0)?, offset, text),
            ["write-dsync", path, offset, text] => write(&open(path, libc::O_DSYNC)?, offset, text),
            ["replace", path, text] => write(&open(path, libc::O_TRUNC)?, "0", text),
            ["resize", path, len] => open(path, 0)?.set_len(len.parse().unwrap()),
            ["fsync", path] => File::open(path)?.sync_all(),
            ["fdatasync", path] => File::open(path)?.sync_data(),
            ["mkdir", path] => fs::create_dir(path),
            ["rename", from, to] => fs::rename(from, to),
            ["link", from, to] => fs::hard_link(from, to),
            ["symlink", target, path] => std::os::unix::fs::symlink(target, path),
            ["remove", path] => fs::remove_file(path),
            ["store", path, text, "msync", offset, len] => {
                store(&open(path, 0)?, &bytes(text), offset.parse().unwrap(), len.parse().unwrap())
            }
            ["store-late", path, ending] => store_late(&open(path, 0)?, ending),
            ["background", ref command @ ..] => {
                let command = command.join(" ");
                thread::spawn(move || {
                    let result = perform(&command.split(' ').collect::<Vec<_>>());
                    println!("{command}: {:?}", result.map_err(|error| error.kind()));
                });
                Ok(())
            }
            ["sleep", millis] => {
                thread::sleep(Duration::from_millis(millis.parse().unwrap()));
                Ok(())
            }
            _ => panic!("unknown command {words:?}"),
        }
    }

    /// Stores `bytes` through a mapping that is only writable in the meantime, and syncs a range.
    fn store(file: &File, bytes: &[u8], offset: usize, len: usize) -> io::Result<()> {
        let size = bytes.len();
        let fd = file.as_raw_fd();
        // SAFETY: The tests stay within the file, and the mapping is never removed.
        let result = unsafe {
            let at =
                libc::mmap(std::ptr::null_mut(), size, libc::PROT_READ, libc::MAP_SHARED, fd, 0);
            libc::mprotect(at, size, libc::PROT_READ | libc::PROT_WRITE);
            at.cast::<u8>().copy_from(bytes.as_ptr(), size);
            libc::mprotect(at, size, libc::PROT_READ);
            libc::msync(at.add(offset), len, libc::MS_SYNC)
        };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Stores to the last page of a mapping that has been idle for many packets. Then removes that
    /// page from the page table as `ending` says, and sends one more packet.
    fn store_late(file: &File, ending: &str) -> io::Result<()> {
        let len = file.metadata()?.len() as usize;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let replacement = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        let fd = file.as_raw_fd();

        // SAFETY: The file is not empty, and the program has one thread.
        unsafe {
            let at = libc::mmap(std::ptr::null_mut(), len, access, libc::MAP_SHARED, fd, 0);
            at.cast::<u8>().write_volatile(b'm');
            send_packets(20)?;

            if ending == "exit" && libc::fork() != 0 {
                libc::wait(std::ptr::null_mut());
                return send_packets(1);
            }
            at.cast::<u8>().add(len - 1).write_volatile(b'n');
            match ending {
                "exit" => libc::_exit(0),
                "madvise" => _ = libc::madvise(at, len, libc::MADV_DONTNEED),
                "mmap" => _ = libc::mmap(at, len, access, replacement, -1, 0),
                "munmap" => _ = libc::munmap(at, len),
                _ => {}
            }
        }
        send_packets(1)
    }

    fn send_packets(count: usize) -> io::Result<()> {
        let socket = std::net::UdpSocket::bind("0.0.0.0:0")?;
        for _ in 0..count {
            socket.send_to(b"stored", "127.0.0.10:7")?;
            thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Describes files as in `a=o*100,n*5 d=(b=) link=@a`.
    fn describe_directory(directory: &Path) -> io::Result<String> {
        let mut files = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let contents = match entry.file_type()? {
                _ if entry.file_name() == MARKER => continue,
                kind if kind.is_dir() => format!("({})", describe_directory(&entry.path())?),
                kind if kind.is_symlink() => format!("@{}", fs::read_link(entry.path())?.display()),
                _ => describe_bytes(&fs::read(entry.path())?),
            };
            files.push(format!("{}={contents}", entry.file_name().display()));
        }
        files.sort();
        Ok(files.join(" "))
    }

    fn describe_bytes(bytes: &[u8]) -> String {
        let describe = |run: &[u8]| format!("{}*{}", char::from(run[0].max(b'0')), run.len());
        bytes.chunk_by(u8::eq).map(describe).collect::<Vec<_>>().join(",")
    }
}
