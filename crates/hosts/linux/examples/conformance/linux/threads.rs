//! Cases for futexes, and for the locks that are built on them.

use super::*;

/// Creates a mutex that processes share, after `configure` has changed its attributes.
unsafe fn shared_mutex(
    configure: impl Fn(*mut pthread_mutexattr_t) -> i32,
) -> *mut pthread_mutex_t {
    let mut attributes = zeroed();
    pthread_mutexattr_init(&mut attributes);
    pthread_mutexattr_setpshared(&mut attributes, PTHREAD_PROCESS_SHARED);
    configure(&mut attributes);
    let mutex = shared_memory();
    pthread_mutex_init(mutex, &attributes);
    mutex
}

/// Starts a child that waits for a futex whose value is 0.
unsafe fn start_waiter(word: *mut u32) -> pid_t {
    let child = spawn(|| _exit(syscall(SYS_futex, word, FUTEX_WAIT, 0, 0_usize) as i32));
    wait_until_blocked(child);
    child
}

cases! {
    fn futex_checks_its_value_and_times_out() {
        let word = 1_u32;
        show!(syscall(SYS_futex, &word, FUTEX_WAIT, 0, 0_usize));
        show!(syscall(SYS_futex, &word, FUTEX_WAIT, 1, &milliseconds(1)));
        show!(syscall(SYS_futex, &word, FUTEX_WAIT, 1, &timespec { tv_sec: 0, tv_nsec: -1 }));
        show!(syscall(SYS_futex, &word, FUTEX_WAKE, 1));
    }

    fn futex_in_shared_memory_wakes_another_process() {
        let word = shared_memory::<u32>();
        let child = start_waiter(word);
        show!(syscall(SYS_futex, word, FUTEX_WAKE | FUTEX_PRIVATE_FLAG, 1));
        show!(syscall(SYS_futex, word, FUTEX_WAKE, 1));
        show!(outcome(child));
    }

    fn futex_in_private_memory_does_not() {
        let mut word = 0;
        let child = start_waiter(&mut word);
        show!(syscall(SYS_futex, &word, FUTEX_WAKE, 1));
        kill(child, SIGKILL);
    }

    fn futex_waiters_can_be_moved() {
        let first = shared_memory::<u32>();
        let second = shared_memory::<u32>();
        start_waiter(first);
        start_waiter(first);
        show!(syscall(SYS_futex, first, FUTEX_CMP_REQUEUE, 0, 9_usize, second, 0));
        show!(syscall(SYS_futex, first, FUTEX_WAKE, 9));
        let add_if_zero = FUTEX_OP(FUTEX_OP_ADD, 5, FUTEX_OP_CMP_EQ, 0);
        show!(syscall(SYS_futex, first, FUTEX_WAKE_OP, 9, 9_usize, second, add_if_zero));
        show!(second.read());
    }

    fn futex_operation_wakes_despite_a_limit_of_zero() {
        let first = shared_memory::<u32>();
        let second = shared_memory::<u32>();
        start_waiter(first);
        start_waiter(second);
        let add_if_zero = FUTEX_OP(FUTEX_OP_ADD, 5, FUTEX_OP_CMP_EQ, 0);
        show!(syscall(SYS_futex, first, FUTEX_WAKE_OP, 0, 0_usize, second, add_if_zero));
    }

    fn robust_mutex_reports_a_dead_owner() {
        let mutex = shared_mutex(|attributes| pthread_mutexattr_setrobust(attributes, PTHREAD_MUTEX_ROBUST));
        let owner = spawn(|| {
            pthread_mutex_lock(mutex);
            pause();
        });
        wait_until_blocked(owner);
        when_blocked(move || _ = kill(owner, SIGKILL));
        show!(pthread_mutex_lock(mutex) == EOWNERDEAD);
    }

    fn priority_inheritance_mutex_passes_to_its_waiter() {
        let mutex = shared_mutex(|attributes| pthread_mutexattr_setprotocol(attributes, PTHREAD_PRIO_INHERIT));
        pthread_mutex_lock(mutex);
        let waiter = spawn(|| _exit(pthread_mutex_lock(mutex) + pthread_mutex_unlock(mutex)));
        wait_until_blocked(waiter);
        show!(pthread_mutex_unlock(mutex));
        show!(outcome(waiter));
        show!(pthread_mutex_trylock(mutex));
    }
}
