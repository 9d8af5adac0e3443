//! Cases for creating processes, replacing their programs and waiting for them.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::*;

fn write_program(name: &str, contents: impl AsRef<[u8]>) {
    fs::write(name, contents).unwrap();
    fs::set_permissions(name, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs a command, and returns its exit status and output, or the reason why it cannot start.
fn run(command: &mut Command) -> Result<(Option<i32>, String), Option<i32>> {
    let output = command.output().map_err(|error| error.raw_os_error())?;
    Ok((output.status.code(), String::from_utf8(output.stdout).unwrap()))
}

fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]);
    command
}

unsafe fn sleep_forever() {
    loop {
        pause();
    }
}

cases! {
    fn fork_copies_memory_and_shares_descriptions() {
        let parent = getpid();
        let file = create(c"file");
        let mut value = 1;
        let child = spawn(|| {
            value += 1;
            put(file, "abc");
            show!((getppid() == parent, getpid() == gettid(), getpid() == parent));
            _exit(256 + value);
        });
        show!(outcome(child));
        show!((value, lseek(file, 0, SEEK_CUR)));
        show!(wait(null_mut()));
    }

    fn child_is_a_zombie_until_it_is_waited_for() {
        let [reader, writer] = new_pipe(0);
        let child = spawn(|| _exit(get(reader, 1).unwrap().len() as i32));
        show!(waitpid(child, null_mut(), WNOHANG));
        put(writer, "x");
        let mut info: siginfo_t = zeroed();
        show!(waitid(P_PID, child as u32, &mut info, WEXITED | WNOWAIT));
        show!((info.si_pid() == child, info.si_code, info.si_status()));
        show!(kill(child, 0));
        show!(outcome(-1));
        show!(kill(child, 0));
    }

    fn exit_of_a_child_raises_sigchld() {
        let set = block(&[SIGCHLD]);
        let child = spawn(|| _exit(3));
        let mut info: siginfo_t = zeroed();
        show!(sigwaitinfo(&set, &mut info));
        show!((info.si_pid() == child, info.si_code, info.si_status()));
    }

    fn ignoring_sigchld_leaves_no_zombies() {
        signal(SIGCHLD, SIG_IGN);
        show!(outcome(spawn(|| {})));
    }

    fn wait_succeeds_despite_a_sigchld_handler() {
        handle(SIGCHLD, 0);
        let parent = getpid();
        show!(outcome(spawn(|| wait_until_blocked(parent))));
        show!(handled());
    }

    fn child_can_be_stopped_continued_and_killed() {
        let child = spawn(|| sleep_forever());
        kill(child, SIGSTOP);
        show!(outcome(child));
        kill(child, SIGCONT);
        let mut status = 0;
        waitpid(child, &mut status, WCONTINUED);
        show!(WIFCONTINUED(status));
        kill(child, SIGKILL);
        show!(outcome(child));
    }

    fn faults_and_abort_kill_a_child() {
        setrlimit(RLIMIT_CORE, &zeroed());
        signal(SIGSEGV, SIG_DFL);
        show!(outcome(spawn(|| abort())));
        show!(outcome(spawn(|| std::ptr::without_provenance_mut::<u8>(8).write_volatile(0))));
        show!(outcome(spawn(|| {
            thread::spawn(|| std::arch::asm!("ud2"));
            sleep_forever();
        })));
    }

    fn signal_reaches_a_process_group() {
        let leader = spawn(|| sleep_forever());
        let member = spawn(|| sleep_forever());
        show!(setpgid(member, leader));
        show!(setpgid(leader, 0));
        show!(setpgid(member, leader));
        show!((getpgid(member) == leader, getpgrp() == leader));
        show!(kill(-leader, SIGTERM));
        show!([outcome(-leader), outcome(-leader), outcome(-leader)]);
    }

    fn group_leader_cannot_start_a_session() {
        show!(setsid() == getpid());
        show!((getsid(0) == getpid(), getpgrp() == getpid()));
        show!(setsid());
        show!(setpgid(0, 0));
    }

    fn child_keeps_its_group_after_exec() {
        let mut command = shell("echo; read line");
        command.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped());
        let mut child = command.spawn().unwrap();
        io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        show!(setpgid(child.id() as pid_t, 0));
        child.wait().unwrap();
    }

    fn orphan_is_adopted_and_notified() {
        prctl(PR_SET_CHILD_SUBREAPER, 1);
        let child = spawn(|| {
            wait_until_blocked(spawn(|| {
                prctl(PR_SET_PDEATHSIG, SIGUSR1);
                sleep_forever();
            }));
        });
        show!(outcome(child));
        show!(outcome(-1));
    }

    fn exec_keeps_some_state() {
        dup2(create(c"kept"), 7);
        dup3(create(c"closed"), 8, O_CLOEXEC);
        signal(SIGUSR1, SIG_IGN);
        handle(SIGUSR2, 0);
        let script = "echo a >&7; (echo b >&8) 2>/dev/null; kill -USR1 $$; echo $X; kill -USR2 $$";
        show!(run(shell(script).env("X", "value")));
        show!((fs::read_to_string("kept").unwrap(), fs::read_to_string("closed").unwrap()));
    }

    fn exec_ends_the_other_threads() {
        show!(outcome(spawn(|| {
            let script = format!("test $$ = {} && exit 5", getpid());
            thread::spawn(|| sleep_forever());
            thread::spawn(move || shell(&script).exec());
            sleep_forever();
        })));
    }

    fn exec_runs_scripts() {
        write_program("inner", "#!/bin/sh -e\necho \"$0|$#|$*\"; false; echo unreachable");
        write_program("outer", "#! ./inner  two words \n");
        show!(run(Command::new("./inner").arg("argument")));
        show!(run(Command::new("./outer").arg("argument")));
    }

    fn exec_runs_a_copied_program() {
        write_program("sh", fs::read("/bin/sh").unwrap());
        show!(run(Command::new("./sh").args(["-c", "test /proc/self/exe -ef sh && echo $0"])));
    }

    fn exec_refuses_what_it_cannot_run() {
        write_program("garbage", "garbage");
        write_program("orphan", "#!/missing");
        write_program("cycle", "#!./cycle");
        fs::write("data", "#!/bin/sh").unwrap();
        for path in [c"missing", c"garbage", c"orphan", c"cycle", c"data", c"."] {
            show!(execv(path.as_ptr(), [path.as_ptr(), null()].as_ptr()));
        }
        show!(run(&mut Command::new("./missing")));
    }

    fn shell_runs_pipelines_and_background_jobs() {
        show!(run(&mut shell("yes | head -n 3 | tr y n | sort -u")));
        show!(run(&mut shell("x=$(cat <<END\nabc\nEND\n); (exit 3) & wait $!; echo $x $?")));
        show!(run(&mut shell("mkdir d && cd d && echo a >f && cat f >>/dev/stdout && ls")));
    }

    fn process_outlives_its_main_thread() {
        show!(outcome(spawn(|| {
            let main = pthread_self();
            thread::spawn(move || {
                pthread_join(main, null_mut());
                _exit(4);
            });
            syscall(SYS_exit, 0);
        })));
    }
}
