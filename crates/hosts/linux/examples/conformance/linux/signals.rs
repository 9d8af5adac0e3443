//! Cases for delivering signals, and for the calls that they interrupt.

use super::*;

/// Sends a signal to the main thread once it blocks, and then runs `afterwards`.
unsafe fn interrupt(signal: i32, afterwards: impl FnOnce() + Send + 'static) {
    when_blocked(move || {
        syscall(SYS_tgkill, getpid(), getpid(), signal);
        while handled() == 0 {
            thread::yield_now();
        }
        afterwards();
    });
}

unsafe fn is_pending(signal: i32) -> bool {
    let mut pending = zeroed();
    sigpending(&mut pending);
    sigismember(&pending, signal) == 1
}

cases! {
    fn handler_runs_before_kill_returns() {
        handle(SIGUSR1, 0);
        kill(getpid(), SIGUSR1);
        show!(handled());
        raise(SIGUSR1);
        show!(handled());
        show!(kill(getpid(), 65));
    }

    fn handler_learns_the_sender() {
        extern "C" fn describe(signal: i32, info: *mut siginfo_t, _: *mut c_void) {
            // SAFETY: The kernel passes a valid pointer.
            unsafe { show!((signal, (*info).si_code, (*info).si_pid() == getpid())) };
        }
        let handler = describe as *const () as usize;
        sigaction(SIGUSR1, &sigaction { sa_sigaction: handler, sa_flags: SA_SIGINFO, ..zeroed() }, null_mut());
        kill(getpid(), SIGUSR1);
        raise(SIGUSR1);
    }

    fn blocked_signals_arrive_when_they_are_unblocked() {
        let signals = [SIGUSR1, SIGUSR2, SIGRTMIN()];
        signals.iter().for_each(|signal| handle(*signal, 0));
        let set = block(&signals);
        for signal in signals.repeat(2) {
            kill(getpid(), signal);
        }
        show!((handled(), is_pending(SIGUSR1)));
        pthread_sigmask(SIG_UNBLOCK, &set, null_mut());
        show!((handled(), is_pending(SIGUSR1)));
    }

    fn ignoring_a_signal_discards_it() {
        block(&[SIGUSR1]);
        raise(SIGUSR1);
        signal(SIGUSR1, SIG_IGN);
        show!(is_pending(SIGUSR1));
    }

    fn thread_handles_signals_after_one_was_ignored_in_flight() {
        handle(SIGUSR1, SA_RESTART);
        handle(SIGUSR2, SA_RESTART);
        let [reader, writer] = new_pipe(0);
        when_blocked(move || {
            for _ in 0..20 {
                syscall(SYS_tgkill, getpid(), getpid(), SIGUSR1);
                signal(SIGUSR1, SIG_IGN);
                handle(SIGUSR1, SA_RESTART);
            }
            put(writer, "x");
        });
        show!(get(reader, 1));
        let before = handled();
        raise(SIGUSR2);
        show!(handled() - before);
    }

    fn one_shot_handler_runs_once() {
        show!(outcome(spawn(|| {
            handle(SIGUSR1, SA_RESETHAND);
            raise(SIGUSR1);
            show!(handled());
            raise(SIGUSR1);
        })));
    }

    fn handler_interrupts_a_read() {
        handle(SIGUSR1, 0);
        interrupt(SIGUSR1, || {});
        show!(get(new_pipe(0)[0], 1));
    }

    fn read_restarts_after_a_handler() {
        handle(SIGUSR1, SA_RESTART);
        let [reader, writer] = new_pipe(0);
        interrupt(SIGUSR1, move || _ = put(writer, "x"));
        show!(get(reader, 1));
        show!(handled());
    }

    fn read_restarts_after_a_one_shot_handler() {
        handle(SIGUSR1, SA_RESTART | SA_RESETHAND);
        let [reader, writer] = new_pipe(0);
        interrupt(SIGUSR1, move || _ = put(writer, "x"));
        show!(get(reader, 1));
    }

    fn interrupted_write_returns_its_progress() {
        handle(SIGUSR1, SA_RESTART);
        let data = vec![0; 1 << 20];
        interrupt(SIGUSR1, || {});
        show!(put(new_pipe(0)[1], data));
    }

    fn epoll_never_restarts() {
        handle(SIGUSR1, SA_RESTART);
        interrupt(SIGUSR1, || {});
        show!(epoll_wait(epoll_create1(0), &mut zeroed(), 1, -1));
    }

    fn interrupted_sleep_reports_the_remaining_time() {
        handle(SIGUSR1, SA_RESTART);
        interrupt(SIGUSR1, || {});
        let mut remaining = zeroed();
        show!(nanosleep(&milliseconds(100_500), &mut remaining));
        show!((50..=100).contains(&remaining.tv_sec));
    }

    fn ignored_signal_interrupts_nothing() {
        signal(SIGUSR1, SIG_IGN);
        let [reader, writer] = new_pipe(0);
        when_blocked(move || {
            kill(getpid(), SIGUSR1);
            kill(getpid(), SIGWINCH);
            put(writer, "x");
        });
        show!(poll(&mut pollfd { fd: reader, events: POLLIN, revents: 0 }, 1, -1));
    }

    fn waiting_calls_replace_the_mask() {
        handle(SIGUSR1, 0);
        block(&[SIGUSR1]);
        let empty = set_of(&[]);
        raise(SIGUSR1);
        show!(sigsuspend(&empty));
        raise(SIGUSR1);
        show!(pselect(0, null_mut(), null_mut(), null_mut(), null(), &empty));
        raise(SIGUSR1);
        show!(epoll_pwait(epoll_create1(0), &mut zeroed(), 1, -1, &empty));
        when_blocked(|| _ = kill(getpid(), SIGUSR1));
        show!(ppoll(null_mut(), 0, null(), &empty));
        show!((handled(), is_blocked(SIGUSR1)));
    }

    fn sigtimedwait_takes_a_signal() {
        let set = block(&[SIGUSR1]);
        show!(sigtimedwait(&set, null_mut(), &milliseconds(1)));
        raise(SIGUSR1);
        show!(sigtimedwait(&set, null_mut(), &milliseconds(0)));
        when_blocked(|| _ = sigqueue(getpid(), SIGUSR1, sigval { sival_ptr: 7 as _ }));
        let mut info: siginfo_t = zeroed();
        show!(sigwaitinfo(&set, &mut info));
        show!((info.si_code, info.si_value().sival_ptr as usize));
    }

    fn signal_goes_to_a_thread_that_accepts_it() {
        handle(SIGUSR1, 0);
        let [reader, writer] = new_pipe(0);
        let other = thread::spawn(move || while get(reader, 1).is_err() {});
        block(&[SIGUSR1]);
        kill(getpid(), SIGUSR1);
        put(writer, "x");
        other.join().unwrap();
        show!(handled());
    }

    fn signalfd_reads_signals() {
        let fd = signalfd(-1, &block(&[SIGUSR1, SIGUSR2]), SFD_NONBLOCK);
        show!((events(fd), get(fd, 128)));
        kill(getpid(), SIGUSR2);
        kill(getpid(), SIGUSR1);
        show!(events(fd));
        let mut records: [signalfd_siginfo; 3] = zeroed();
        show!(read(fd, records.as_mut_ptr().cast(), size_of_val(&records)));
        show!(records.map(|record| (record.ssi_signo, record.ssi_pid == getpid() as u32)));
    }

    fn fault_handler_can_repair_the_fault() {
        extern "C" fn unprotect(_: i32, info: *mut siginfo_t, _: *mut c_void) {
            // SAFETY: The kernel passes a valid pointer.
            unsafe { mprotect((*info).si_addr(), 1, PROT_READ | PROT_WRITE) };
        }
        let handler = unprotect as *const () as usize;
        sigaction(SIGSEGV, &sigaction { sa_sigaction: handler, sa_flags: SA_SIGINFO, ..zeroed() }, null_mut());
        // Some runtimes read the time stamp counter while they block all signals.
        let set = block(&[SIGSEGV]);
        std::arch::x86_64::_rdtsc();
        pthread_sigmask(SIG_UNBLOCK, &set, null_mut());
        let page = mmap(null_mut(), 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0).cast::<u8>();
        page.write_volatile(7);
        show!(page.read_volatile());
    }
}
