//! The calls that replace a process's program.
//!
//! Squall finds the program and follows `#!` lines itself, because the host knows nothing of the
//! node's paths. The host then loads the final ELF file.

use std::fs::File;
use std::os::unix::fs::FileExt;

use libc::*;

use super::processes::refusal;
use super::{check_flags, untraced_calls};
use crate::abi::{Address, Fd, Pointer, Wire};
use crate::kernel::go_runtime::Runtime;
use crate::kernel::objects::process::Thread;
use crate::kernel::objects::timer::TimerId;
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, errno, host_result};
use crate::observer::PathUse;
use crate::program::{Exit, Program};
use crate::ptrace::clock::{BUFFER_ADDRESS, BUFFER_BYTES};
use crate::ptrace::elf;
use crate::ptrace::memory::Memory;
use crate::ptrace::startup::{Startup, padded_path};
use crate::ptrace::sys;
use crate::ptrace::tracee::{HostProcess, Tracee};

/// The number of bytes at the start of a file in which its `#!` line must end.
const HEADER_BYTES: usize = 256;

/// The number of scripts that can be each other's interpreters.
const MAX_SCRIPT_DEPTH: usize = 4;

/// A file that may be executed.
pub(super) struct Executable {
    /// The path, with all symbolic links resolved.
    pub(super) path: String,
    pub(super) file: File,
    /// The host's path of the file, unless it is in the node's file system.
    pub(super) host_path: Option<String>,
}

/// An ELF file, with the arguments that replace the first one if it interprets a script.
struct Resolved {
    executable: Executable,
    leading_arguments: Vec<Vec<u8>>,
}

/// The contents of the shared buffer, as they are being assembled.
#[derive(Default)]
struct Staging(Vec<u8>);

impl Staging {
    /// Appends `bytes` and a terminating null pointer, and returns their future address.
    fn add(&mut self, bytes: &[u8]) -> CallResult<Address> {
        let address = BUFFER_ADDRESS + self.0.len() as u64;
        self.0.extend_from_slice(bytes);
        self.0.resize((self.0.len() + Address::BYTES).next_multiple_of(Address::BYTES), 0);
        if self.0.len() as u64 > BUFFER_BYTES { errno(E2BIG) } else { Ok(address) }
    }
}

impl Kernel {
    pub(super) fn sys_execveat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        arguments: Pointer<Address>,
        environment: Address,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, AT_EMPTY_PATH)?;
        let mut path = call.memory.read_string(path)?;
        if path.is_empty() && flags & AT_EMPTY_PATH != 0 {
            path = format!("/dev/fd/{directory}").into_bytes();
        } else if directory != AT_FDCWD && !path.starts_with(b"/") {
            path = [format!("/dev/fd/{directory}/").as_bytes(), &path].concat();
        }
        let name = String::from_utf8_lossy(path.rsplit(|byte| *byte == b'/').next().unwrap_or(&[]));

        let Resolved { executable, leading_arguments } = self.find_program(call, &path)?;

        let mut staging = Staging::default();
        let host_path = executable.host_path.as_deref().map(padded_path).unwrap_or_default();
        let host_path = staging.add(host_path.as_bytes())?;
        let arguments = replace_first_argument(call, &mut staging, arguments, &leading_arguments)?;

        let had_other_threads = self.end_other_threads(call)?;

        // The caller is now the main thread, whose ID is that of the process.
        let call = Call { thread: call.process, ..call };
        let result =
            self.load(call, &executable, &path, &staging, [host_path, arguments, environment]);
        match result {
            Ok(()) => self.forget_old_program(call, executable.path, &name),
            // The caller has gone too, so there is nobody to return the error to.
            Err(Break::Errno(_)) if had_other_threads => {
                self.end_process(call.process, Exit::Signal(SIGSEGV));
            }
            Err(failure) => return Err(failure),
        }
        Ok(0)
    }

    /// Starts a program in a new process of the host. Also returns the path of its ELF file.
    pub(crate) fn start_on_host(
        &mut self,
        program: &Program,
    ) -> Result<(HostProcess, Tracee, String), Exit> {
        for (_, paths) in program.environment.iter().filter(|(name, _)| name.ends_with("PATH")) {
            self.host_files.reveal(paths);
        }

        // Find the ELF file as `execve` would, on behalf of no process.
        let path = program.path.as_os_str().as_encoded_bytes();
        let call = Call {
            thread: 0,
            process: 0,
            memory: Memory(0),
            number: SYS_execve,
            args: [0; 6],
            attempt: Attempt::First,
        };
        let Resolved { executable, leading_arguments } = match self.find_program(call, path) {
            Ok(resolved) => resolved,
            Err(Break::Errno(error) | Break::Free(error)) => {
                return Err(Exit::cannot_execute(path, &std::io::Error::from_raw_os_error(error)));
            }
            Err(Break::Exit(exit)) => return Err(exit),
            Err(_) => unreachable!("opening a program doesn't wait"),
        };

        let mut words =
            leading_arguments.iter().map(|word| String::from_utf8_lossy(word).into_owned());
        let on_host = Program {
            path: executable.host_path.as_deref().map(padded_path).unwrap_or_default().into(),
            name: words.next().map_or_else(|| program.name.clone(), Into::into),
            arguments: words.chain(program.arguments.iter().cloned()).collect(),
            environment: program.environment.clone(),
        };
        let startup =
            Startup { path, user: self.user, clock: &self.clock, random: &mut self.random.entropy };
        let (host, tracee) = HostProcess::start(&on_host, untraced_calls(), startup)?;
        Ok((host, tracee, executable.path))
    }

    /// Lets a program find its libraries in the host's `/tmp`, and reports its loader, which the host
    /// opens unseen.
    fn prepare_loader(&mut self, call: Call, program: &File) {
        let Ok(bytes) = sys::map_file(program) else { return };
        for paths in elf::library_paths(&bytes) {
            self.host_files.reveal(&paths);
        }
        if let Some(Ok(loader)) = elf::loader(&bytes).map(|path| self.open_executable(call, path)) {
            self.observer.borrow_mut().path_used(&loader.path, PathUse::Opened);
        }
    }

    /// Follows the `#!` lines from the file at `path` to an ELF file.
    fn find_program(&mut self, call: Call, path: &[u8]) -> CallResult<Resolved> {
        let mut path = path.to_vec();
        let mut leading_arguments = Vec::new();
        for _ in 0..=MAX_SCRIPT_DEPTH {
            let executable = self.open_executable(call, &path)?;
            let mut header = vec![0; HEADER_BYTES];
            let len = executable.file.read_at(&mut header, 0)?;
            if executable.host_path.is_some() {
                self.observer.borrow_mut().path_used(&executable.path, PathUse::Executed);
            }

            if let Some(name) = self.host_files.mounts.launch_path(&String::from_utf8_lossy(&path))
            {
                leading_arguments.splice(..leading_arguments.len().min(1), [name.into_bytes()]);
            }
            if header.starts_with(elf::MAGIC) {
                self.prepare_loader(call, &executable.file);
                return Ok(Resolved { executable, leading_arguments });
            }

            let interpreter = parse_interpreter(&header[..len]).ok_or(Break::Errno(ENOEXEC))?;
            if leading_arguments.is_empty() {
                leading_arguments.push(path);
            }
            path = interpreter[0].clone();
            leading_arguments.splice(..0, interpreter);
        }
        errno(ELOOP)
    }

    /// Leaves a process with only its main thread, which takes over the caller's signal state.
    /// Returns whether there was any other thread.
    fn end_other_threads(&mut self, call: Call) -> CallResult<bool> {
        let threads = self.threads_of(call.process);
        if threads == [call.process] {
            return Ok(false);
        }

        let caller = self.thread_mut(call);
        let mask = caller.tracee.signal_mask();
        let signals = std::mem::take(&mut caller.signals);

        let mut main: Option<Tracee> = self.process_mut(call).exited_main.take();
        let removed: Vec<Thread> =
            threads.iter().filter_map(|id| self.remove_thread(*id)).collect();
        for thread in removed {
            let kept = self.process_mut(call).host.end_thread(thread.tracee)?;
            main = main.or(kept);
        }

        let main = main.expect("the main thread stays until its process ends");
        main.set_signal_mask(mask)?;
        self.threads
            .insert(call.process, Thread { signals, ..Thread::new(main, call.process, "") });
        Ok(true)
    }

    /// Makes the host run `execve` with `args`, which may refer to `staging`. `path` is the one that
    /// the caller has given.
    fn load(
        &mut self,
        call: Call,
        executable: &Executable,
        path: &[u8],
        staging: &Staging,
        args: [Address; 3],
    ) -> CallResult<()> {
        let startup =
            Startup { path, user: self.user, clock: &self.clock, random: &mut self.random.entropy };
        let process = self.processes.get_mut(&call.process).expect("the caller exists");
        let thread = &mut self.threads.get_mut(&call.thread).expect("the caller exists").tracee;
        let host = &mut process.host;

        host.stage(&staging.0)?;
        if executable.host_path.is_some() {
            let result = host.replace_program(thread, SYS_execve, &args, startup)?;
            return result.map_err(refusal);
        }

        let fd = host_result(host.open(thread, &executable.file, O_RDONLY)?)?;
        let [empty_path, arguments, environment] = args;
        let args = [fd, empty_path, arguments, environment, AT_EMPTY_PATH as u64];
        let result = host.replace_program(thread, SYS_execveat, &args, startup)?;
        // A successful call has closed the descriptor, which has `O_CLOEXEC`.
        if result.is_err() {
            host.execute(thread, SYS_close, &[fd])?;
        }
        result.map_err(refusal)
    }

    /// Discards the state that doesn't survive an `execve`.
    fn forget_old_program(&mut self, call: Call, program: String, name: &str) {
        self.meter.count_start(call.memory.0, &program);

        let (process, thread) = self.caller(call);
        thread.rename(name.as_bytes());
        thread.exit_futex = Pointer::default();
        thread.robust_list = Pointer::default();

        process.program = program;
        process.runtime = Runtime::Unknown;
        process.has_new_program = true;
        process.is_dumpable = true;
        process.address_space = call.process;
        process.has_shared_memory = false;
        process.actions.reset_handlers();
        process.aio_contexts.clear();
        process.timers.retain(|id, _| matches!(id, TimerId::Interval(_)));

        let closing =
            process.descriptors.iter().filter(|(_, descriptor)| descriptor.closes_on_exec);
        for fd in closing.map(|(fd, _)| fd).collect::<Vec<_>>() {
            self.close_descriptor(call.process, fd);
        }

        self.release_vfork_parent(call.process);
    }
}

/// Returns the interpreter in a `#!` line, followed by its argument if it has one.
fn parse_interpreter(header: &[u8]) -> Option<Vec<Vec<u8>>> {
    let is_blank = |byte: &u8| matches!(byte, b' ' | b'\t');
    let line = header.strip_prefix(b"#!")?.split(|byte| matches!(byte, b'\n' | 0)).next()?;

    let start = line.iter().position(|byte| !is_blank(byte))?;
    let end = line.iter().rposition(|byte| !is_blank(byte))?;
    let words = line[start..=end].splitn(2, is_blank);
    Some(words.map(|word| word.trim_ascii_start().to_vec()).collect())
}

/// Returns the address of an array of arguments in which `replacement`, unless it is empty, takes
/// the place of the first one.
fn replace_first_argument(
    call: Call,
    staging: &mut Staging,
    arguments: Pointer<Address>,
    replacement: &[Vec<u8>],
) -> CallResult<Address> {
    if replacement.is_empty() {
        return Ok(arguments.address);
    }

    let mut array = Vec::new();
    for argument in replacement {
        staging.add(argument)?.put(&mut array);
    }

    for index in (0..BUFFER_BYTES).take_while(|_| !arguments.is_null()) {
        match call.memory.read(arguments.at(index))? {
            0 => break,
            _ if index == 0 => {}
            argument => argument.put(&mut array),
        }
    }

    staging.add(&array)
}
