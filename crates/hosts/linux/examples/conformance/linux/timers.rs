//! Cases for clocks and timers.

use super::*;

unsafe fn now(clock: clockid_t) -> Duration {
    let mut time = zeroed();
    clock_gettime(clock, &mut time);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn setting(first: i64, interval: i64) -> itimerspec {
    itimerspec { it_value: milliseconds(first), it_interval: milliseconds(interval) }
}

cases! {
    fn functions_of_the_wall_clock_agree() {
        // Some of these reads are answered by the vDSO, and some by a system call.
        show!((0..3000).all(|_| {
            let mut now = timeval { tv_sec: 0, tv_usec: 0 };
            let mut seconds = 0;
            let before = std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as i64;
            let result = gettimeofday(&mut now, std::ptr::null_mut());
            let returned = time(&mut seconds);
            let after = std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as i64;

            result == 0
                && (before..=after).contains(&(now.tv_sec * 1_000_000 + now.tv_usec))
                && (now.tv_sec - 1..=after / 1_000_000).contains(&seconds)
                && returned == seconds
        }));
    }

    fn consecutive_readings_of_the_clock_sometimes_differ() {
        let microseconds = || {
            let mut time: timeval = zeroed();
            syscall(SYS_gettimeofday, &raw mut time, 0);
            time.tv_usec
        };

        // If every call took half a microsecond, only one of the phases would ever see a change.
        for _phase in 0..2 {
            let changes = (0..500).filter(|_| microseconds() != microseconds());
            show!(changes.count() > 0);
            getppid();
        }
    }

    fn cpu_clocks_stand_still_during_a_sleep() {
        let clocks = [CLOCK_MONOTONIC, CLOCK_PROCESS_CPUTIME_ID, CLOCK_THREAD_CPUTIME_ID];
        let before = clocks.map(|clock| now(clock));
        nanosleep(&milliseconds(50), null_mut());
        for (clock, before) in clocks.into_iter().zip(before) {
            show!(now(clock) - before >= Duration::from_millis(50));
        }
        show!(clock_gettime(99, &mut zeroed()));
        show!(nanosleep(&timespec { tv_sec: 0, tv_nsec: 1_000_000_000 }, null_mut()));
    }

    fn timerfd_counts_expirations() {
        let timer = timerfd_create(CLOCK_MONOTONIC, 0);
        timerfd_settime(timer, 0, &setting(100_500, 7000), null_mut());
        show!(events(timer));
        let mut old = zeroed();
        timerfd_settime(timer, 0, &setting(1, 0), &mut old);
        show!(((50..=100).contains(&old.it_value.tv_sec), old.it_interval.tv_sec));
        show!(get(timer, 8));
        timerfd_gettime(timer, &mut old);
        show!((old.it_value.tv_sec, old.it_value.tv_nsec));
        timerfd_settime(timer, 0, &setting(1, 1), null_mut());
        nanosleep(&milliseconds(5), null_mut());
        let mut count = 0;
        eventfd_read(timer, &mut count);
        show!(count >= 4);
    }

    fn timerfd_accepts_an_absolute_time() {
        let timer = timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK);
        let soon = now(CLOCK_REALTIME).as_millis() as i64 + 2;
        timerfd_settime(timer, TFD_TIMER_ABSTIME, &setting(soon, 0), null_mut());
        wait_for(timer, POLLIN);
        show!(now(CLOCK_REALTIME).as_millis() as i64 >= soon);
        timerfd_settime(timer, 0, &setting(0, 0), null_mut());
        show!(get(timer, 8));
        timerfd_settime(timer, TFD_TIMER_ABSTIME, &setting(1, 0), null_mut());
        wait_for(timer, POLLIN);
        show!(get(timer, 8));
    }

    fn interval_timer_sends_signals() {
        let set = block(&[SIGALRM]);
        alarm(1000);
        show!(alarm(0) > 900);
        let period = timeval { tv_sec: 0, tv_usec: 1000 };
        let mut value = itimerval { it_value: period, it_interval: period };
        syscall(SYS_setitimer, ITIMER_REAL, &value, 0_usize);
        show!([sigwaitinfo(&set, null_mut()), sigwaitinfo(&set, null_mut())]);
        outcome(spawn(|| {
            syscall(SYS_getitimer, ITIMER_REAL, &mut value);
            show!(value.it_interval.tv_usec);
        }));
    }

    fn profiling_timer_measures_cpu_time() {
        handle(SIGPROF, 0);
        let value = itimerval { it_value: timeval { tv_sec: 0, tv_usec: 100 }, ..zeroed() };
        syscall(SYS_setitimer, ITIMER_PROF, &value, 0_usize);
        while handled() == 0 {
            getppid();
        }
        show!(handled());
    }

    fn posix_timer_sends_its_value() {
        let set = block(&[SIGUSR1]);
        let mut event: sigevent = zeroed();
        event.sigev_signo = SIGUSR1;
        event.sigev_value.sival_ptr = 7 as _;
        let mut timer = zeroed();
        show!(timer_create(CLOCK_MONOTONIC, &mut event, &mut timer));
        timer_settime(timer, 0, &setting(1, 0), null_mut());
        let mut info: siginfo_t = zeroed();
        show!(sigwaitinfo(&set, &mut info));
        show!((info.si_code, info.si_value().sival_ptr as usize, timer_getoverrun(timer)));
        show!(timer_delete(timer));
        show!(timer_delete(timer));
    }
}
