//! The simulated contents of `/dev`, `/proc` and `/sys`, and the files in `/etc` that resolve names.
//! Nothing in them reveals the host.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::SocketAddrV4;

use squall_posix::net::address_of;
use squall_posix::socket::Protocol;
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{NodeId, NodeSet};

use super::descriptor::{Object, Shared};
use super::process::{Family, ProcessId, ThreadId};
use super::socket::{self, Socket};
use crate::abi::{Fd, Limit};
use crate::kernel::{Call, Kernel};
use crate::observer::ReportDevice::{Assertions, RaftEvents};
use crate::ptrace::memory::MEMORY_BYTES;
use crate::ptrace::startup::is_vdso_padding;
use crate::random::random_bytes;
use crate::volumes::{MOUNT_POINT, PRIVATE_DIRECTORIES};

/// The file that glibc reads when it first shrinks a thread's heap.
pub(crate) const OVERCOMMIT_SETTING: &str = "/proc/sys/vm/overcommit_memory";

/// The simulated directories, and the files that would make names or the time zone depend on the
/// host. Those that are not among the [`MACHINE_FILES`] don't exist.
const ROOTS: [&str; 12] = [
    "/dev",
    "/proc",
    "/sys",
    "/etc/gai.conf",
    "/etc/group",
    "/etc/host.conf",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/nsswitch.conf",
    "/etc/passwd",
    "/etc/resolv.conf",
];

pub(crate) const RELEASE: &str = "6.1.0";

/// The unit of the times in `/proc`, and of `times`.
pub(crate) const CLOCK_TICK: u64 = 10 * MILLISECOND;

const USERS: &str = "\
root:x:0:0:root:/squall/data:/bin/sh
nobody:x:65534:65534:nobody:/squall/data:/bin/sh
";

const MOUNTS: &str = "\
/dev/root / ext4 ro,relatime 0 0
proc /proc proc rw,nosuid,nodev,noexec,relatime 0 0
sysfs /sys sysfs ro,nosuid,nodev,noexec,relatime 0 0
tmpfs /run tmpfs rw,relatime 0 0
tmpfs /tmp tmpfs rw,relatime 0 0
/dev/vdb /squall ext4 rw,relatime 0 0
";

const MOUNT_INFO: &str = "\
1 1 254:0 / / ro,relatime - ext4 /dev/root ro
2 1 0:2 / /proc rw,nosuid,nodev,noexec,relatime - proc proc rw
3 1 0:3 / /sys ro,nosuid,nodev,noexec,relatime - sysfs sysfs ro
4 1 0:4 / /tmp rw,relatime - tmpfs tmpfs rw
5 1 0:1 / /squall rw,relatime - ext4 /dev/vdb rw
6 1 0:5 / /run rw,relatime - tmpfs tmpfs rw
";

const CPU_INFO: &str = "\
processor\t: 0
vendor_id\t: GenuineIntel
cpu family\t: 6
model\t\t: 0
model name\t: Simulated processor
stepping\t: 0
cpu MHz\t\t: 1000.000
cache size\t: 1024 KB
physical id\t: 0
siblings\t: 1
core id\t\t: 0
cpu cores\t: 1
flags\t\t: fpu tsc cx8 cmov mmx fxsr sse sse2 syscall nx lm constant_tsc
bogomips\t: 2000.00

";

const MEMORY_INFO: &str = "\
MemTotal:        4194304 kB
MemFree:         2097152 kB
MemAvailable:    2097152 kB
Buffers:               0 kB
Cached:                0 kB
SwapCached:            0 kB
Active:                0 kB
Inactive:              0 kB
SwapTotal:             0 kB
SwapFree:              0 kB
Dirty:                 0 kB
Shmem:                 0 kB
Slab:                  0 kB
HugePages_Total:       0
HugePages_Free:        0
Hugepagesize:       2048 kB
";
const _: () = assert!(MEMORY_BYTES == 4_194_304 << 10, "`MemTotal` must agree");

const STATISTICS: &str = "\
cpu  0 0 0 100000 0 0 0 0 0 0
cpu0 0 0 0 100000 0 0 0 0 0 0
intr 0
ctxt 0
processes 1
procs_running 1
procs_blocked 0
";

const INTERFACES: &str = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed
    lo: 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0
";

const ROUTES: &str =
    "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n";

const SOCKET_COLUMNS: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when \
                              retrnsmt   uid  timeout inode\n";

/// The resources in `/proc/PID/limits`, each with its name and unit.
const LIMITS: [(usize, &str, &str); 4] = [
    (libc::RLIMIT_STACK as usize, "Max stack size", "bytes"),
    (libc::RLIMIT_NPROC as usize, "Max processes", "processes"),
    (libc::RLIMIT_NOFILE as usize, "Max open files", "files"),
    (libc::RLIMIT_AS as usize, "Max address space", "bytes"),
];

const IO_STATISTICS: &str = "rchar: 0\nwchar: 0\nsyscr: 0\nsyscw: 0\nread_bytes: 0\n\
                             write_bytes: 0\ncancelled_write_bytes: 0\n";

/// The files and links that don't belong to a process.
const MACHINE_FILES: &[(&str, Fixed)] = &[
    (Assertions.path(), Fixed::Device(|| Object::Report(Assertions))),
    ("/dev/fd", Fixed::Link("/proc/self/fd")),
    ("/dev/null", Fixed::Device(|| Object::Null)),
    (RaftEvents.path(), Fixed::Device(|| Object::Report(RaftEvents))),
    ("/dev/random", Fixed::Device(|| Object::Random)),
    ("/dev/shm", Fixed::Link("/tmp")),
    ("/dev/stderr", Fixed::Link("/proc/self/fd/2")),
    ("/dev/stdin", Fixed::Link("/proc/self/fd/0")),
    ("/dev/stdout", Fixed::Link("/proc/self/fd/1")),
    ("/dev/urandom", Fixed::Device(|| Object::Random)),
    ("/dev/zero", Fixed::Device(|| Object::Zero)),
    ("/etc/group", Fixed::Text("root:x:0:\nnogroup:x:65534:\n")),
    ("/etc/hostname", Fixed::HostName),
    ("/etc/hosts", Fixed::Hosts),
    ("/etc/nsswitch.conf", Fixed::Text("passwd: files\ngroup: files\nhosts: files\n")),
    ("/etc/passwd", Fixed::Text(USERS)),
    ("/etc/resolv.conf", Fixed::Text("nameserver 127.0.0.1\n")),
    ("/proc/cpuinfo", Fixed::Text(CPU_INFO)),
    ("/proc/diskstats", Fixed::Text("")),
    ("/proc/filesystems", Fixed::Text("nodev\tsysfs\nnodev\ttmpfs\nnodev\tproc\n\text4\n")),
    ("/proc/loadavg", Fixed::Text("0.00 0.00 0.00 1/1 100\n")),
    ("/proc/meminfo", Fixed::Text(MEMORY_INFO)),
    ("/proc/mounts", Fixed::Text(MOUNTS)),
    ("/proc/net/dev", Fixed::Text(INTERFACES)),
    ("/proc/net/route", Fixed::Text(ROUTES)),
    ("/proc/net/tcp", Fixed::Sockets(Protocol::Tcp)),
    ("/proc/net/udp", Fixed::Sockets(Protocol::Udp)),
    ("/proc/stat", Fixed::Statistics),
    ("/proc/swaps", Fixed::Text("Filename\tType\tSize\tUsed\tPriority\n")),
    ("/proc/sys/fs/aio-max-nr", Fixed::Text("1048576\n")),
    ("/proc/sys/fs/aio-nr", Fixed::Text("0\n")),
    ("/proc/sys/fs/file-max", Fixed::Text("1048576\n")),
    ("/proc/sys/fs/nr_open", Fixed::Text("1048576\n")),
    ("/proc/sys/fs/pipe-max-size", Fixed::Text("1048576\n")),
    ("/proc/sys/kernel/hostname", Fixed::HostName),
    ("/proc/sys/kernel/ngroups_max", Fixed::Text("65536\n")),
    ("/proc/sys/kernel/osrelease", Fixed::Line(RELEASE)),
    ("/proc/sys/kernel/ostype", Fixed::Text("Linux\n")),
    ("/proc/sys/kernel/pid_max", Fixed::Text("4194304\n")),
    ("/proc/sys/kernel/random/uuid", Fixed::Uuid),
    ("/proc/sys/kernel/threads-max", Fixed::Text("2048\n")),
    ("/proc/sys/net/core/rmem_max", Fixed::Text("4194304\n")),
    ("/proc/sys/net/core/somaxconn", Fixed::Text("4096\n")),
    ("/proc/sys/net/core/wmem_max", Fixed::Text("4194304\n")),
    ("/proc/sys/net/ipv4/ip_local_port_range", Fixed::Text("49152\t65535\n")),
    ("/proc/sys/vm/max_map_count", Fixed::Text("1048576\n")),
    (OVERCOMMIT_SETTING, Fixed::Text("0\n")),
    ("/proc/sys/vm/swappiness", Fixed::Text("0\n")),
    ("/proc/uptime", Fixed::Uptime),
    ("/proc/version", Fixed::Text("Linux version 6.1.0 (squall@localhost) (gcc) #1\n")),
    ("/proc/vmstat", Fixed::Text("pgpgin 0\npgpgout 0\npswpin 0\npswpout 0\npgfault 0\n")),
    ("/sys/devices/system/cpu/cpu0/topology/core_id", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/cpu0/topology/core_siblings_list", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/cpu0/topology/physical_package_id", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/cpu0/topology/thread_siblings_list", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/online", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/possible", Fixed::Text("0\n")),
    ("/sys/devices/system/cpu/present", Fixed::Text("0\n")),
    ("/sys/kernel/mm/transparent_hugepage/defrag", Fixed::Text("always madvise [never]\n")),
    ("/sys/kernel/mm/transparent_hugepage/enabled", Fixed::Text("always madvise [never]\n")),
];

/// The entries of a process's directory, and of a thread's.
const PROCESS_FILES: [&str; 17] = [
    "cgroup",
    "cmdline",
    "comm",
    "cwd",
    "exe",
    "fd",
    "io",
    "limits",
    "maps",
    "mountinfo",
    "mounts",
    "net",
    "root",
    "stat",
    "statm",
    "status",
    "task",
];

#[derive(Clone, Copy)]
enum Fixed {
    Device(fn() -> Object),
    Link(&'static str),
    Text(&'static str),
    Line(&'static str),
    HostName,
    Hosts,
    Sockets(Protocol),
    Statistics,
    Uptime,
    Uuid,
}

/// An entry in one of the simulated directories.
pub(crate) enum Node {
    Directory,
    Link(String),
    Device(Object),
    /// The link for a descriptor whose object has no path.
    Anonymous {
        name: String,
        description: Shared,
    },
    File(PseudoFile),
}

/// A file whose contents are generated when it is opened.
pub(crate) enum PseudoFile {
    Text(String),
    Uuid,
    CommandLine(ProcessId),
    Maps(ProcessId),
    Sockets(Protocol),
}

/// Returns whether a resolved path is simulated, instead of belonging to the host.
pub(crate) fn contains(path: &str) -> bool {
    ROOTS.iter().any(|root| path == *root || child_of(root, path).is_some())
}

/// Returns the entry of `directory` through which `path` passes.
fn child_of<'a>(directory: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(directory)?.strip_prefix('/')?.split('/').next()
}

/// A path below the directory of a process or thread.
struct ProcessPath<'a> {
    process: ProcessId,
    /// The thread, or the process's first one if the path doesn't name any.
    thread: ThreadId,
    names: Vec<&'a str>,
}

impl Kernel {
    fn process_path<'a>(&self, path: &'a str) -> Option<ProcessPath<'a>> {
        let names: Vec<&str> = path.strip_prefix("/proc/")?.split('/').collect();
        let process = names[0].parse().ok()?;

        let threads = self.threads_of(process);
        let (thread, names) = match &names[1..] {
            ["task", thread, names @ ..] => (thread.parse().ok()?, names),
            names => (*threads.first()?, names),
        };
        threads.contains(&thread).then(|| ProcessPath { process, thread, names: names.to_vec() })
    }

    /// Looks up a resolved path for which [`contains`] is true.
    pub(crate) fn pseudo_node(&self, call: Call, path: &str) -> Option<Node> {
        let text = |text: String| Node::File(PseudoFile::Text(text));
        if let Some(path) = self.process_path(path) {
            return self.process_node(&path);
        }
        if path == "/proc/self" {
            return Some(Node::Link(call.process.to_string()));
        }
        if path == "/proc/thread-self" {
            return Some(Node::Link(format!("{}/task/{}", call.process, call.thread)));
        }
        if MACHINE_FILES.iter().any(|(file, _)| child_of(path, file).is_some()) {
            return Some(Node::Directory);
        }

        let (_, fixed) = MACHINE_FILES.iter().find(|(file, _)| *file == path)?;
        Some(match *fixed {
            Fixed::Device(create) => Node::Device(create()),
            Fixed::Link(target) => Node::Link(target.to_owned()),
            Fixed::Text(contents) => text(contents.to_owned()),
            Fixed::Line(line) => text(format!("{line}\n")),
            Fixed::HostName => text(format!("{}\n", host_name(self.id))),
            Fixed::Hosts => text(hosts()),
            Fixed::Sockets(protocol) => Node::File(PseudoFile::Sockets(protocol)),
            Fixed::Statistics => {
                let booted_at = self.wall_time().saturating_sub(self.now());
                text(format!("{STATISTICS}btime {}\n", booted_at / SECOND))
            }
            Fixed::Uptime => {
                let now = self.now();
                text(format!("{}.{:02} 0.00\n", now / SECOND, now % SECOND / CLOCK_TICK))
            }
            Fixed::Uuid => Node::File(PseudoFile::Uuid),
        })
    }

    /// Names a file that is not simulated, in the same way for every process. Returns `None` if Linux
    /// could lack it too, as it does the files of a process that has exited.
    pub(crate) fn name_of_missing_file(&self, path: &str) -> Option<String> {
        if let Some(ProcessPath { names, .. }) = self.process_path(path) {
            let is_closed_descriptor = names.first() == Some(&"fd");
            return (!is_closed_descriptor).then(|| format!("/proc/PID/{}", names.join("/")));
        }

        let has_exited = child_of("/proc", path).is_some_and(|name| name.parse::<u32>().is_ok());
        (!has_exited && !path.starts_with("/etc/")).then(|| path.to_owned())
    }

    fn process_node(&self, path: &ProcessPath<'_>) -> Option<Node> {
        let text = |text: &str| Node::File(PseudoFile::Text(text.to_owned()));
        let process = &self.processes[&path.process];
        Some(match path.names[..] {
            [] | ["fd" | "task"] => Node::Directory,
            ["cgroup"] => text("0::/\n"),
            ["cmdline"] => Node::File(PseudoFile::CommandLine(path.process)),
            ["comm"] => Node::Device(Object::ThreadName { id: path.thread, offset: 0 }),
            ["cwd"] => Node::Link(self.directory_path(&process.working_directory)?),
            ["exe"] => Node::Link(visible_path(&process.program).to_owned()),
            ["fd", fd] => self.descriptor_node(path.process, fd.parse().ok()?)?,
            ["io"] => text(IO_STATISTICS),
            ["limits"] => text(&describe_limits(&process.limits)),
            ["maps"] => Node::File(PseudoFile::Maps(path.process)),
            ["mountinfo"] => text(MOUNT_INFO),
            ["mounts"] => text(MOUNTS),
            ["net"] => Node::Link("/proc/net".to_owned()),
            ["root"] => Node::Link("/".to_owned()),
            ["stat"] => text(&self.process_statistics(path)),
            ["statm"] => text("65536 16384 0 0 0 0 0\n"),
            ["status"] => text(&self.process_status(path)),
            _ => return None,
        })
    }

    fn descriptor_node(&self, process: ProcessId, fd: Fd) -> Option<Node> {
        let description = &self.processes[&process].descriptors.get(fd).ok()?.description;
        // The caller may be using the description, for example to list this directory.
        let borrowed = description.try_borrow().ok()?;
        if let Some(path) = self.path_of(&borrowed.object) {
            return Some(Node::Link(visible_path(&path).to_owned()));
        }

        let name = match borrowed.object {
            Object::Pipe(_) | Object::Log(_) => format!("pipe:[{}]", borrowed.inode()),
            Object::Socket(_) => format!("socket:[{}]", borrowed.id),
            _ => format!("anon_inode:[{}]", borrowed.id),
        };
        Some(Node::Anonymous { name, description: description.clone() })
    }

    /// Returns the path under which an open object can be found, if there is one.
    pub(crate) fn path_of(&self, object: &Object) -> Option<String> {
        match object {
            Object::File(file) => Some(visible_path(&self.fs.path(file.inode())?).to_owned()),
            Object::ReadOnly(file) => Some(file.path.clone()),
            Object::Null => Some("/dev/null".to_owned()),
            Object::Report(device) => Some(device.path().to_owned()),
            Object::Zero => Some("/dev/zero".to_owned()),
            Object::Random => Some("/dev/urandom".to_owned()),
            _ => None,
        }
    }

    /// Returns the contents of `/proc/PID/stat`.
    fn process_statistics(&self, path: &ProcessPath<'_>) -> String {
        let process = &self.processes[&path.process];
        let thread = &self.threads[&path.thread];
        let Family { parent, group, session } = process.family;
        format!(
            "{id} ({name}) {state} {parent} {group} {session} 0 -1 0 0 0 0 0 {ticks} 0 0 0 20 \
             {niceness} {threads} 0 0 268435456 16384{unknown}\n",
            id = path.thread,
            name = thread.name,
            state = &self.state_of(path.thread)[..1],
            ticks = process.cpu_time / CLOCK_TICK,
            niceness = process.niceness,
            threads = self.threads_of(path.process).len(),
            unknown = " 0".repeat(28),
        )
    }

    /// Returns the contents of `/proc/PID/status`.
    fn process_status(&self, path: &ProcessPath<'_>) -> String {
        let process = &self.processes[&path.process];
        let users = format!("\t{}", self.user).repeat(4);
        format!(
            "Name:\t{name}\nUmask:\t{umask:04o}\nState:\t{state}\nTgid:\t{group}\nPid:\t{id}\n\
             PPid:\t{parent}\nTracerPid:\t0\nUid:{users}\nGid:{users}\nVmPeak:\t262144 kB\n\
             VmSize:\t262144 kB\nVmHWM:\t65536 kB\nVmRSS:\t65536 kB\nThreads:\t{threads}\n\
             Cpus_allowed:\t1\nCpus_allowed_list:\t0\nMems_allowed:\t1\nMems_allowed_list:\t0\n",
            name = self.threads[&path.thread].name,
            umask = process.umask,
            state = self.state_of(path.thread),
            group = path.process,
            id = path.thread,
            parent = process.family.parent,
            threads = self.threads_of(path.process).len(),
        )
    }

    fn state_of(&self, id: ThreadId) -> &'static str {
        match &self.threads[&id] {
            thread if thread.is_stopped => "T (stopped)",
            thread if thread.blocked.is_some() => "S (sleeping)",
            _ => "R (running)",
        }
    }

    pub(crate) fn pseudo_contents(&mut self, file: PseudoFile) -> Vec<u8> {
        match file {
            PseudoFile::Text(text) => text.into_bytes(),
            PseudoFile::CommandLine(id) => self.processes[&id].host.command_line(),
            PseudoFile::Maps(id) => self.memory_map(id).into_bytes(),
            PseudoFile::Sockets(protocol) => self.socket_table(protocol).into_bytes(),
            PseudoFile::Uuid => {
                let groups = [4, 2, 2, 2, 6].map(|len| {
                    let bytes = random_bytes(&mut self.random.entropy, len);
                    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
                });
                format!("{}\n", groups.join("-")).into_bytes()
            }
        }
    }

    /// Returns the contents of `/proc/net/tcp` or `/proc/net/udp`, from which `ss`, `netstat` and
    /// `lsof` list the sockets.
    fn socket_table(&self, protocol: Protocol) -> String {
        // Several descriptors can refer to one socket.
        let mut rows = BTreeMap::new();
        for descriptor in self.all_descriptors() {
            if let Ok(description) = descriptor.description.try_borrow()
                && let Object::Socket(Socket { family: socket::Family::Inet(socket), .. }) =
                    &description.object
                && socket.protocol == protocol
                && socket.is_listed(&self.net)
            {
                let local = table_address(Some(socket.local_address(&self.net)));
                let remote = table_address(socket.remote_address(&self.net));
                let state = socket.state_code(&self.net);
                let unread = socket.unread_bytes(&self.net);
                rows.insert(
                    description.id,
                    format!("{local} {remote} {state:02X} 00000000:{unread:08X}"),
                );
            }
        }

        let mut table = SOCKET_COLUMNS.to_owned();
        for (slot, (inode, row)) in rows.iter().enumerate() {
            let _ = writeln!(
                table,
                "{slot:4}: {row} 00:00000000 00000000 {:5}        0 {inode} 1 0000000000000000 0",
                self.user
            );
        }
        table
    }

    /// Returns the contents of `/proc/PID/maps`, without the host's paths and inode numbers, and
    /// without the regions that depend on its kernel.
    fn memory_map(&self, id: ProcessId) -> String {
        let mut map = String::new();
        for region in self.processes[&id].host.memory().regions() {
            if region.path.starts_with("[v") || is_vdso_padding(&region) {
                continue;
            }

            let path = self.host_files.visible_path(&region.path);
            let inode = if path.starts_with('/') { self.host_files.inode(path) } else { 0 };
            let _ = writeln!(
                map,
                "{:08x}-{:08x} {} {:08x} 00:00 {inode} {path}",
                region.start, region.end, region.permissions, region.offset
            );
        }
        map
    }

    /// Returns the names in a simulated directory.
    pub(crate) fn pseudo_names(&self, path: &str) -> BTreeSet<String> {
        if let Some(ProcessPath { process, names, .. }) = self.process_path(path) {
            let descriptors = self.processes[&process].descriptors.iter();
            return match names[..] {
                ["fd"] => descriptors.map(|(fd, _)| fd.to_string()).collect(),
                ["task"] => self.threads_of(process).iter().map(ThreadId::to_string).collect(),
                _ => PROCESS_FILES.map(str::to_owned).into(),
            };
        }

        let files = MACHINE_FILES.iter().filter_map(|(file, _)| child_of(path, file));
        let mut names: BTreeSet<String> = files.map(str::to_owned).collect();
        if path == "/proc" {
            names.extend(self.processes.keys().map(ProcessId::to_string));
            names.extend(["self", "thread-self"].map(str::to_owned));
        }
        names
    }
}

/// Formats an address as the tables in `/proc/net` do.
fn table_address(address: Option<SocketAddrV4>) -> String {
    let ip = address.map_or(0, |address| u32::from_le_bytes(address.ip().octets()));
    format!("{ip:08X}:{:04X}", address.map_or(0, |address| address.port()))
}

/// Returns the name of a machine.
pub(crate) fn host_name(machine: NodeId) -> String {
    if machine == 0 { "operator".to_owned() } else { format!("n{machine}") }
}

/// Returns the contents of `/etc/hosts`, which lists every machine that a cluster can have.
fn hosts() -> String {
    let mut hosts = "127.0.0.1 localhost\n".to_owned();
    for machine in 0..=NodeSet::MAX {
        let _ = writeln!(hosts, "{} {}", address_of(machine), host_name(machine));
    }
    hosts
}

/// Returns the contents of `/proc/PID/limits`.
fn describe_limits(limits: &[Limit]) -> String {
    let row = |name: &str, soft: &str, hard: &str, unit: &str| {
        format!("{name:25} {soft:20} {hard:20} {unit:10}\n")
    };
    let amount = |limit: u64| match limit {
        libc::RLIM_INFINITY => "unlimited".to_owned(),
        _ => limit.to_string(),
    };

    let mut table = row("Limit", "Soft Limit", "Hard Limit", "Units");
    for (resource, name, unit) in LIMITS {
        let Limit { soft, hard } = limits[resource];
        table += &row(name, &amount(soft), &amount(hard), unit);
    }
    table
}

/// Returns the name that a program uses for a path, which differs in `/tmp` and `/run`.
pub(crate) fn visible_path(path: &str) -> &str {
    let Some(rest) = path.strip_prefix(MOUNT_POINT) else { return path };
    let is_private =
        PRIVATE_DIRECTORIES.iter().any(|root| rest == *root || child_of(root, rest).is_some());
    if is_private { rest } else { path }
}
