//! Runs a command under the two rules of a container's default seccomp profile that affect Squall:
//! `personality` is refused, and `clone3` fails before a tracer sees it.

#![allow(unsafe_code, clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn main() {}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn main() {
    use std::os::unix::process::CommandExt;

    use libc::*;

    let rule = |code: u32, skip, k| sock_filter { code: code as u16, jt: 0, jf: skip, k };
    let mut rules = vec![rule(BPF_LD | BPF_W | BPF_ABS, 0, 0)];
    for (call, error) in [(SYS_personality, EPERM), (SYS_clone3, ENOSYS)] {
        rules.push(rule(BPF_JMP | BPF_JEQ, 1, call as u32));
        rules.push(rule(BPF_RET, 0, SECCOMP_RET_ERRNO | error as u32));
    }
    rules.push(rule(BPF_RET, 0, SECCOMP_RET_ALLOW));

    let program = sock_fprog { len: rules.len() as u16, filter: rules.as_mut_ptr() };
    // SAFETY: The program outlives the call that copies it.
    unsafe {
        assert_eq!(prctl(PR_SET_NO_NEW_PRIVS, 1_u64, 0_u64, 0_u64, 0_u64), 0);
        assert_eq!(
            prctl(PR_SET_SECCOMP, c_ulong::from(SECCOMP_MODE_FILTER), &raw const program),
            0
        );
    }

    let args: Vec<String> = std::env::args().collect();
    panic!("{}", std::process::Command::new(&args[1]).args(&args[2..]).exec());
}
