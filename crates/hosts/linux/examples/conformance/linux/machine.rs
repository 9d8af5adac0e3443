//! Cases for the files in `/dev` and `/proc`, and for the calls that describe the machine.

use std::path::Path;

use super::*;

cases! {
    fn devices_behave_as_usual() {
        let null = open(c"/dev/null".as_ptr(), O_RDWR | O_CREAT | O_TRUNC, 0);
        show!((put(null, "abc"), get(null, 1), status(null).st_rdev, isatty(null)));
        show!(get(open(c"/dev/zero".as_ptr(), O_RDONLY), 2));
        show!(get(open(c"/dev/urandom".as_ptr(), O_RDONLY), 2).is_ok());
        show!(open(c"/dev/null/x".as_ptr(), O_RDONLY) < 0);
        show!(access(c"/dev/null".as_ptr(), W_OK));
    }

    fn proc_describes_the_process() {
        let directory = std::env::current_dir().unwrap();
        show!(fs::read_link("/proc/self").unwrap() == Path::new(&getpid().to_string()));
        show!(fs::read_link("/proc/self/cwd").unwrap() == directory);
        show!(fs::read_link("/proc/self/exe").unwrap().ends_with("conformance"));
        dup2(create(c"file"), 50);
        show!(fs::read_link("/proc/self/fd/50").unwrap() == directory.join("file"));
        show!(fs::read_dir("/dev/fd").unwrap().any(|entry| entry.unwrap().file_name() == "50"));
        show!(fs::read_dir("/proc/self/task").unwrap().count());
        let statistics = fs::read_to_string("/proc/self/stat").unwrap();
        show!(statistics.split(' ').skip(1).take(2).collect::<Vec<_>>());
        show!(statistics.split(' ').count());
        show!(fs::read_to_string("/proc/self/maps").unwrap().contains("[stack]"));
    }

    fn proc_lists_a_listening_socket() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let local = format!("0100007F:{:04X}", listener.local_addr().unwrap().port());
        let inode = status(std::os::fd::AsRawFd::as_raw_fd(&listener)).st_ino;

        let table = fs::read_to_string("/proc/self/net/tcp").unwrap();
        let row = table.lines().find(|row| row.contains(&local)).unwrap();
        let fields: Vec<&str> = row.split_whitespace().collect();
        show!((&fields[2..7], fields[9] == inode.to_string()));
    }

    fn usual_machine_files_exist() {
        let files = [
            ("/proc/cpuinfo", "processor"),
            ("/proc/meminfo", "MemTotal:"),
            ("/proc/self/status", "Name:"),
            ("/proc/self/limits", "Limit"),
            ("/proc/stat", "cpu "),
            ("/proc/sys/kernel/ostype", "Linux"),
            ("/sys/devices/system/cpu/possible", "0"),
        ];
        for (path, start) in files {
            show!((path, fs::read_to_string(path).is_ok_and(|text| text.starts_with(start))));
        }
        show!(sysconf(_SC_NPROCESSORS_ONLN) >= 1);
    }

    fn threads_have_names() {
        show!(prctl(PR_SET_NAME, c"a name that is too long".as_ptr()));
        show!(fs::read_to_string("/proc/thread-self/comm").unwrap());
        fs::write(format!("/proc/self/task/{}/comm", gettid()), "other").unwrap();
        let mut name = [0_u8; 16];
        prctl(PR_GET_NAME, name.as_mut_ptr());
        show!(CStr::from_bytes_until_nul(&name));
    }

    fn thread_name_can_be_read_in_parts() {
        prctl(PR_SET_NAME, c"name".as_ptr());
        let file = open(c"/proc/thread-self/comm".as_ptr(), O_RDONLY);
        show!([get(file, 3), get(file, 3), get(file, 3)]);
    }

    fn niceness_is_inherited() {
        show!(setpriority(PRIO_PROCESS, 0, 19));
        outcome(spawn(|| show!(getpriority(PRIO_PROCESS, 0))));
    }

    fn process_attributes_are_remembered() {
        show!(sched_setscheduler(0, SCHED_BATCH, &zeroed()));
        show!((prctl(PR_GET_DUMPABLE), prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) >= 0));
        show!(prctl(PR_SET_DUMPABLE, 0));
        outcome(spawn(|| show!((sched_getscheduler(0), prctl(PR_GET_DUMPABLE)))));
        setpriority(PRIO_PROCESS, 0, 19);
        // Only a privileged process may raise its priority again.
        show!(getuid() == 0 || setpriority(PRIO_PROCESS, 0, 18) < 0);
    }

    fn proc_shows_the_current_limits() {
        setrlimit(RLIMIT_NOFILE, &rlimit { rlim_cur: 100, rlim_max: 200 });
        let limits = fs::read_to_string("/proc/self/limits").unwrap();
        show!(limits.lines().find(|line| line.starts_with("Max open files")));
    }

    fn removed_file_can_be_reopened_through_proc() {
        dup2(create(c"file"), 50);
        put(50, "abc");
        unlink(c"file".as_ptr());
        show!(get(open(c"/dev/fd/50".as_ptr(), O_RDONLY), 9));
        show!(fs::write("/dev/fd/50", "de").is_ok());
        show!(status(50).st_size);
    }

    fn ends_of_a_pipe_are_the_same_file() {
        let [reader, writer] = new_pipe(0);
        show!(status(reader).st_ino == status(writer).st_ino);
        show!(status(reader).st_ino == status(new_pipe(0)[0]).st_ino);
    }

    fn zombie_in_proc() {
        let child = spawn(|| {});
        waitid(P_PID, child as u32, &mut zeroed(), WEXITED | WNOWAIT);
        show!(fs::exists(format!("/proc/{child}")).unwrap());
    }

    fn shared_segment_lasts_until_it_is_removed_and_detached() {
        let key = 0x5100_0000 + getpid();
        show!(shmget(key, 56, 0o600));
        let id = shmget(key, 56, IPC_CREAT | IPC_EXCL | 0o600);
        show!(shmget(key, 56, IPC_CREAT | IPC_EXCL | 0o600));
        show!(shmget(key, 57, 0o600));
        show!(shmget(key, 0, 0) == id);

        let describe = || {
            let mut status: shmid_ds = zeroed();
            let result = shmctl(id, IPC_STAT, &raw mut status);
            (result, status.shm_segsz, status.shm_nattch, status.shm_perm.mode)
        };
        let word = shmat(id, null_mut(), 0).cast::<u32>();
        outcome(spawn(|| {
            shmat(id, null_mut(), 0).cast::<u32>().write_volatile(7);
            show!(describe());
        }));
        show!(word.read_volatile());

        show!(shmctl(id, IPC_RMID, null_mut()));
        show!(describe());
        show!(shmget(key, 0, 0));
        show!(shmdt(word.add(1).cast()));
        show!(shmdt(word.cast()));
        show!(describe());
    }

    fn unknown_call_fails() {
        show!(syscall(9999));
    }

    fn optional_kernel_features() {
        show!(inotify_init1(0).min(0));
        show!(memfd_create(c"sealed".as_ptr(), MFD_ALLOW_SEALING).min(0));
        show!(syscall(SYS_pidfd_open, getpid(), 0).min(0));
        show!(msgctl(-1, IPC_RMID, null_mut()));
    }

    fn file_size_limit() {
        signal(SIGXFSZ, SIG_IGN);
        let [reader, writer] = new_pipe(0);
        outcome(spawn(|| {
            setrlimit(RLIMIT_FSIZE, &rlimit { rlim_cur: 2, rlim_max: 2 });
            put(writer, put(create(c"file"), "abc").to_string());
        }));
        show!(get(reader, 1));
    }
}
