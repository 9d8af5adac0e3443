//! Threads that run only while their host is waiting for them.
//!
//! Every coroutine is backed by a real thread, so it has its own stack, thread-locals and
//! `pthread_t`. There are two ways to transfer control:
//!
//! * **Handoff.** The host wakes the thread and sleeps until it suspends. This is portable, but
//!   each switch goes through the kernel's scheduler.
//! * **Borrowing**, on x86-64. The thread stays asleep, and the host runs the coroutine itself by
//!   loading the thread's stack pointer and thread pointer. This needs no system call. It is the
//!   *thread context borrowing* of C11Tester (*Luo and Demsky, ASPLOS 2021*).
//!
//! Both produce the same execution.

use std::cell::Cell;
use std::ffi::c_void;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};

use super::{Errno, Futex, NewThread};

/// The thread has not started yet.
const STARTING: u32 = 0;
/// The state in which the coroutine's thread must sleep.
const PARKED: u32 = 1;
/// The thread has control, and the host must sleep. Only used for handoff.
const RUNNING: u32 = 2;
/// The body has returned, and the thread may exit.
const FINISHED: u32 = 3;
/// The body will never be resumed, and the thread must exit without unwinding.
const ABANDONED: u32 = 4;

static USES_BORROWING: LazyLock<bool> =
    LazyLock::new(|| borrow::is_available() && std::env::var_os("SQUALL_OS_THREADS").is_none());

type Body = Box<dyn FnOnce() -> *mut c_void>;

/// A handle to a coroutine. The creator acts as its host.
pub(in crate::process) struct Coroutine(Arc<Shared>);

/// The state shared between the host and the thread. Only `turn` is accessed concurrently; it
/// orders all other accesses, including those to the data that the body captures.
#[derive(Default)]
struct Shared {
    turn: AtomicU32,
    body: Cell<Option<Body>>,
    result: Cell<*mut c_void>,
    is_finished: Cell<bool>,
    is_borrowed: bool,
    contexts: borrow::Contexts,
    /// An address above all of the body's stack frames.
    stack_top: Cell<usize>,
}

impl Coroutine {
    /// Creates a coroutine that has no thread yet.
    #[expect(clippy::arc_with_non_send_sync, reason = "the thread drops its handle concurrently")]
    pub(in crate::process) fn new() -> Coroutine {
        Coroutine(Arc::new(Shared {
            turn: AtomicU32::new(STARTING),
            is_borrowed: *USES_BORROWING,
            ..Shared::default()
        }))
    }

    /// Creates the thread that backs this coroutine. `body` starts running at the first call to
    /// [`Coroutine::resume`].
    pub(in crate::process) fn start(
        &self,
        thread: &NewThread,
        body: Body,
    ) -> Result<libc::pthread_t, Errno> {
        self.0.body.set(Some(body));
        let shared = Arc::into_raw(Arc::clone(&self.0));
        // SAFETY: `thread_main` takes over the reference. If there is no thread, it is released.
        let created = unsafe { thread.create(thread_main, shared.cast_mut().cast()) };
        match created {
            Ok(_) => drop(self.0.wait_while(STARTING)),
            // SAFETY: See above.
            Err(_) => drop(unsafe { Arc::from_raw(shared) }.body.take()),
        }
        created
    }

    /// Runs the coroutine until it suspends or finishes. Must be called by the host.
    pub(in crate::process) fn resume(&self) {
        assert!(!self.is_finished(), "cannot resume a finished coroutine");

        if self.0.is_borrowed {
            // SAFETY: The coroutine is suspended, and its thread sleeps until `FINISHED`.
            unsafe { self.0.contexts.enter() };
        } else {
            self.0.set_turn(RUNNING);
            self.0.wait_while(RUNNING);
        }

        if self.0.is_borrowed && self.is_finished() {
            self.0.set_turn(FINISHED);
        }
    }

    /// Returns control to the host. Must be called by the coroutine's body.
    pub(in crate::process) fn suspend(&self) {
        if self.0.is_borrowed {
            // SAFETY: The host is inside `resume`.
            unsafe { self.0.contexts.leave() };
        } else {
            self.0.set_turn(PARKED);
            self.0.park();
        }
    }

    /// Terminates the thread without running any more of the body. Its stack and thread-locals are
    /// leaked, because other threads may still refer to them.
    pub(in crate::process) fn abandon(&self) {
        self.0.set_turn(ABANDONED);
    }

    pub(in crate::process) fn is_finished(&self) -> bool {
        self.0.is_finished.get()
    }

    /// Returns whether `address` is in one of the body's stack frames. Must be called by the body.
    pub(in crate::process) fn is_on_stack(&self, address: usize) -> bool {
        ((&raw const address).addr()..self.0.stack_top.get()).contains(&address)
    }
}

impl Shared {
    fn set_turn(&self, turn: u32) {
        self.turn.store(turn, Ordering::Release);
        Futex::of(&self.turn, turn).wake(i32::MAX);
    }

    /// Sleeps while the shared `turn` state has the given value, and returns its new value.
    fn wait_while(&self, turn: u32) -> u32 {
        loop {
            match self.turn.load(Ordering::Acquire) {
                now if now == turn => Futex::of(&self.turn, turn).wait(None),
                now => return now,
            };
        }
    }

    /// Puts the coroutine's thread to sleep, and terminates it if the coroutine is abandoned.
    fn park(&self) {
        if self.wait_while(PARKED) == ABANDONED {
            // SAFETY: Ends only this thread. glibc never learns of it, so it frees nothing.
            unsafe { super::real_syscall(libc::SYS_exit, [0; 6]) };
        }
    }

    fn run_body(&self) {
        let body = self.body.take().expect("the body runs once");
        self.result.set(body());
        self.is_finished.set(true);
    }
}

extern "C" fn thread_main(shared: *mut c_void) -> *mut c_void {
    // SAFETY: `Coroutine::start` passed a reference count to this thread.
    let shared = unsafe { Arc::from_raw(shared.cast_const().cast::<Shared>()) };
    let stack_top = (&raw const shared).addr();
    shared.stack_top.set(stack_top);

    if shared.is_borrowed {
        // SAFETY: From here on, this thread only sleeps, which needs little stack and doesn't touch
        // its thread-locals.
        unsafe { shared.contexts.lend(&shared, stack_top) };
    }

    shared.set_turn(PARKED);
    shared.park();

    if !shared.is_borrowed {
        shared.run_body();
        shared.set_turn(FINISHED);
    }
    shared.result.get()
}

#[cfg(target_arch = "x86_64")]
mod borrow {
    use std::arch::naked_asm;
    use std::cell::Cell;

    use super::Shared;

    /// The number of stack bytes that a sleeping thread reserves for itself while its host uses the
    /// rest of the stack.
    const RESERVED_BYTES: usize = 8192;

    /// The bit in `AT_HWCAP2` that allows user code to set the thread pointer (Linux 5.9).
    const HWCAP2_FSGSBASE: u64 = 2;

    /// The saved stack pointers and thread pointers of the host and the coroutine.
    #[derive(Default)]
    pub(super) struct Contexts {
        host: Cell<[usize; 2]>,
        guest: Cell<[usize; 2]>,
    }

    pub(super) fn is_available() -> bool {
        // SAFETY: `getauxval` has no preconditions.
        unsafe { libc::getauxval(libc::AT_HWCAP2) & HWCAP2_FSGSBASE != 0 }
    }

    impl Contexts {
        /// Prepares the calling thread's thread-locals, and its stack below `stack_top`, for
        /// running the body on another thread.
        pub(super) unsafe fn lend(&self, shared: &Shared, stack_top: usize) {
            // The registers that `switch` pops, followed by its return address.
            let frame =
                [0, 0, 0, (&raw const *shared).addr(), 0, 0, trampoline as *const () as usize];
            let stack = ((stack_top - RESERVED_BYTES) & !15) - size_of_val(&frame);
            // SAFETY: The frame goes to an unused part of this thread's stack. Signals are blocked,
            // because a handler would overwrite it. On x86-64, `pthread_t` is the thread pointer.
            unsafe {
                let mut signals = std::mem::zeroed();
                libc::sigfillset(&raw mut signals);
                libc::pthread_sigmask(libc::SIG_BLOCK, &raw const signals, std::ptr::null_mut());
                self.guest.set([stack, libc::pthread_self() as usize]);
                std::ptr::with_exposed_provenance_mut::<[usize; 7]>(stack).write_volatile(frame);
            }
        }

        pub(super) unsafe fn enter(&self) {
            // SAFETY: The caller guarantees that the guest's context is saved and unused.
            unsafe { switch(self.host.as_ptr(), self.guest.as_ptr()) }
        }

        pub(super) unsafe fn leave(&self) {
            // SAFETY: The caller guarantees that the host's context is saved and unused.
            unsafe { switch(self.guest.as_ptr(), self.host.as_ptr()) }
        }
    }

    #[unsafe(naked)]
    unsafe extern "C" fn switch(save: *mut [usize; 2], load: *const [usize; 2]) {
        naked_asm!(
            "push rbp; push rbx; push r12; push r13; push r14; push r15",
            "mov [rdi], rsp; mov rax, fs:[0]; mov [rdi + 8], rax",
            "mov rsp, [rsi]; mov rax, [rsi + 8]; wrfsbase rax",
            "pop r15; pop r14; pop r13; pop r12; pop rbx; pop rbp",
            "ret",
        )
    }

    /// The bottom frame of a borrowed stack. Its unwind information ends backtraces.
    #[unsafe(naked)]
    unsafe extern "C" fn trampoline() {
        naked_asm!(
            ".cfi_startproc; .cfi_undefined rip",
            "mov rdi, r12; call {entry}; ud2",
            ".cfi_endproc",
            entry = sym entry,
        )
    }

    extern "C" fn entry(shared: &Shared) {
        shared.run_body();
        // SAFETY: The host is inside `resume`, and never resumes a finished coroutine.
        unsafe { shared.contexts.leave() }
    }
}

#[cfg(not(target_arch = "x86_64"))]
mod borrow {
    #[derive(Default)]
    pub(super) struct Contexts {}

    pub(super) fn is_available() -> bool {
        false
    }

    impl Contexts {
        pub(super) unsafe fn lend(&self, _: &super::Shared, _: usize) {}

        pub(super) unsafe fn enter(&self) {}

        pub(super) unsafe fn leave(&self) {}
    }
}
