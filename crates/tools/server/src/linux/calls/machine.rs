//! The calls that describe the machine and the process, which are the same on every host.

use libc::*;
use squall_system::options::{MILLISECOND, SECOND};

use super::errno;
use crate::linux::kernel::{Break, Call, CallResult, Kernel, PID};
use crate::linux::process::{MAX_COPY_BYTES, random_bytes};

/// The user and group of the process and its files: `nobody`.
pub(super) const USER: u64 = 65534;

const MEMORY_BYTES: u64 = 4 << 30;

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn machine_call(&mut self, call: Call) -> Option<CallResult> {
        let ([a, b, c, d, ..], wall) = (call.args, self.wall_time());
        Some(match call.number {
            SYS_clock_gettime => {
                let time = self.process.clock.read(a as i32);
                self.return_words(b, &[time / SECOND, time % SECOND])
            }
            SYS_clock_getres => self.return_words(b, &[0, 1]),
            SYS_gettimeofday => self.return_words(a, &[wall / SECOND, wall % SECOND / 1000]),
            SYS_time => self.return_words(a, &[wall / SECOND]).and(Ok(wall / SECOND)),
            SYS_times => self.return_words(a, &[0; 4]).and(Ok(self.now() / (10 * MILLISECOND))),
            SYS_getrusage => self.return_words(b, &[0; 18]),
            SYS_getrandom => self.fill_randomly(a, b),
            SYS_getpid | SYS_getpgrp | SYS_getpgid | SYS_getsid | SYS_setsid => Ok(PID.into()),
            SYS_getppid => Ok(1),
            SYS_getuid | SYS_geteuid | SYS_getgid | SYS_getegid => Ok(USER),
            SYS_umask => Ok(0o022),
            SYS_getpriority => Ok(20),
            // With more than one processor, many runtimes spin before they block.
            SYS_sched_getaffinity => self.return_words(c, &[1]).and(Ok(8)),
            SYS_getcpu => self.return_zeros(&[a, b]),
            SYS_sched_getparam => self.return_zeros(&[b]),
            SYS_sysinfo => {
                let mut info = [0; 14];
                (info[0], info[4], info[5], info[13]) =
                    (self.now() / SECOND, MEMORY_BYTES, MEMORY_BYTES / 2, 1);
                self.return_words(a, &info)
            }
            SYS_uname => self.describe_system(a),
            SYS_getrlimit => self.return_words(b, &[limit(a); 2]),
            SYS_prlimit64 => self.return_words(d, &[limit(b); 2]),
            SYS_prctl if matches!(a as i32, PR_SET_NAME | PR_GET_NAME) => Err(Break::Native),
            SYS_prctl => errno(EINVAL),
            SYS_arch_prctl | SYS_set_robust_list => Err(Break::Native),
            SYS_getgroups
            | SYS_mlock
            | SYS_mlockall
            | SYS_munlock
            | SYS_munlockall
            | SYS_sched_get_priority_max
            | SYS_sched_get_priority_min
            | SYS_sched_getscheduler
            | SYS_sched_setaffinity
            | SYS_sched_setscheduler
            | SYS_setpgid
            | SYS_setpriority
            | SYS_setrlimit => Ok(0),
            _ => return None,
        })
    }

    fn fill_randomly(&mut self, address: u64, len: u64) -> CallResult {
        let bytes = random_bytes(&mut self.random, len.min(MAX_COPY_BYTES) as usize);
        self.process.write(address, &bytes)?;
        Ok(bytes.len() as u64)
    }

    fn return_zeros(&self, addresses: &[u64]) -> CallResult {
        addresses.iter().try_for_each(|address| self.process.write_u32(*address, 0))?;
        Ok(0)
    }

    fn describe_system(&self, address: u64) -> CallResult {
        let fields = ["Linux", "localhost", "6.1.0", "#1", "x86_64", "(none)"];
        self.process
            .write(address, fields.map(|field| format!("{field:\0<65}")).concat().as_bytes())?;
        Ok(0)
    }
}

fn limit(resource: u64) -> u64 {
    match resource as _ {
        RLIMIT_STACK => 8 << 20,
        RLIMIT_NOFILE => 65536,
        RLIMIT_CORE => 0,
        _ => RLIM_INFINITY,
    }
}
