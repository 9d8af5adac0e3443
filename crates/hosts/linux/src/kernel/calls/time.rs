//! The calls for clocks, sleeping and timers.

use std::cell::RefCell;
use std::rc::Rc;

use libc::*;
use squall_system::Nanos;
use squall_system::options::SECOND;

use super::processes::usage_of;
use super::signals::check_signal;
use super::{check_flags, read_time};
use crate::abi::signal::SignalInfo;
use crate::abi::{Fd, Pointer, Time, Timespec, Timeval, Usage, structs};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::objects::pseudo_files::CLOCK_TICK;
use crate::kernel::objects::signal::Target;
use crate::kernel::objects::timer::{SignalTimer, Timer, TimerDescriptor, TimerId};
use crate::kernel::{Break, Call, CallResult, Kernel, Wait, errno};
use crate::ptrace::clock::is_wall_clock;

/// The number of timers that a process can create.
const MAX_TIMERS: i32 = 1024;

structs! {
    /// `struct tms`, in clock ticks.
    struct ProcessTimes {
        user: u64,
        system: u64,
        children_user: u64,
        children_system: u64,
    }

    /// `struct timezone`.
    struct TimeZone {
        minutes_west: i32,
        daylight_saving: i32,
    }

    /// The used part of `struct sigevent`.
    struct SignalEvent {
        value: u64,
        signal: i32,
        method: i32,
        thread: i32,
    }
}

/// `struct itimerspec` or `struct itimerval`: the period, and the time of the next expiration.
type Setting<T> = [T; 2];

/// The time that a clock measures.
enum Measure {
    Elapsed,
    Cpu(Nanos),
}

impl Kernel {
    fn measure(&self, call: Call, clock: i32) -> CallResult<Measure> {
        /// The bit that marks the clock of another thread, as opposed to another process.
        const OF_THREAD: i32 = 4;

        // A negative ID holds the complement of a process or thread ID above its three lowest bits.
        // The ID 0 stands for the caller.
        let cpu_time = match (clock, !(clock >> 3)) {
            (CLOCK_PROCESS_CPUTIME_ID, _) => Some(self.process(call).cpu_time),
            (CLOCK_THREAD_CPUTIME_ID, _) => Some(self.thread(call).cpu_time),
            (CLOCK_REALTIME..=CLOCK_BOOTTIME | CLOCK_TAI, _) => return Ok(Measure::Elapsed),
            (0.., _) => None,
            (_, 0) if clock & OF_THREAD != 0 => Some(self.thread(call).cpu_time),
            (_, 0) => Some(self.process(call).cpu_time),
            (_, id) if clock & OF_THREAD != 0 => {
                self.threads.get(&id).map(|thread| thread.cpu_time)
            }
            (_, id) => self.processes.get(&id).map(|process| process.cpu_time),
        };

        cpu_time.map(Measure::Cpu).ok_or(Break::Errno(EINVAL))
    }

    /// Returns the monotonic deadline, which is never in the past, for a call that waits until `time`
    /// on the given clock.
    pub(super) fn deadline_at(&mut self, call: Call, clock: i32, time: Nanos) -> Nanos {
        self.thread_mut(call).call_state.follows_wall_clock = is_wall_clock(clock);
        self.now().saturating_add(time.saturating_sub(self.clock.read(clock)))
    }

    pub(super) fn sys_clock_gettime(
        &mut self,
        call: Call,
        clock: i32,
        result: Pointer<Timespec>,
    ) -> CallResult {
        let time = match self.measure(call, clock)? {
            Measure::Elapsed => self.clock.read(clock),
            Measure::Cpu(time) => time,
        };
        call.memory.write(result, &Timespec::from_nanos(time))?;
        Ok(0)
    }

    pub(super) fn sys_clock_getres(
        &mut self,
        call: Call,
        clock: i32,
        result: Pointer<Timespec>,
    ) -> CallResult {
        self.measure(call, clock)?;
        call.memory.write_optional(result, &Timespec::from_nanos(1))?;
        Ok(0)
    }

    pub(super) fn sys_gettimeofday(
        &mut self,
        call: Call,
        time: Pointer<Timeval>,
        zone: Pointer<TimeZone>,
    ) -> CallResult {
        call.memory.write_optional(time, &Timeval::from_nanos(self.wall_time()))?;
        call.memory.write_optional(zone, &TimeZone::default())?;
        Ok(0)
    }

    pub(super) fn sys_time(&mut self, call: Call, result: Pointer<u64>) -> CallResult {
        let seconds = self.wall_time() / SECOND;
        call.memory.write_optional(result, &seconds)?;
        Ok(seconds)
    }

    pub(super) fn sys_times(&mut self, call: Call, result: Pointer<ProcessTimes>) -> CallResult {
        let process = self.process(call);
        let times = ProcessTimes {
            user: process.cpu_time / CLOCK_TICK,
            children_user: process.children_cpu_time / CLOCK_TICK,
            ..ProcessTimes::default()
        };
        call.memory.write_optional(result, &times)?;
        Ok(self.now() / CLOCK_TICK)
    }

    pub(super) fn sys_getrusage(
        &mut self,
        call: Call,
        who: i32,
        result: Pointer<Usage>,
    ) -> CallResult {
        let cpu_time = match who {
            RUSAGE_SELF => self.process(call).cpu_time,
            RUSAGE_CHILDREN => self.process(call).children_cpu_time,
            RUSAGE_THREAD => self.thread(call).cpu_time,
            _ => return errno(EINVAL),
        };
        call.memory.write(result, &usage_of(cpu_time))?;
        Ok(0)
    }

    pub(super) fn sys_nanosleep(
        &mut self,
        call: Call,
        duration: Pointer<Timespec>,
        remaining: Pointer<Timespec>,
    ) -> CallResult {
        self.sys_clock_nanosleep(call, CLOCK_MONOTONIC, 0, duration, remaining)
    }

    pub(super) fn sys_clock_nanosleep(
        &mut self,
        call: Call,
        clock: i32,
        flags: i32,
        time: Pointer<Timespec>,
        remaining: Pointer<Timespec>,
    ) -> CallResult {
        let Measure::Elapsed = self.measure(call, clock)? else { return errno(EOPNOTSUPP) };
        let time = read_time(call, time)?.ok_or(Break::Errno(EFAULT))?;

        if flags & TIMER_ABSTIME != 0 {
            return Err(Break::Wait(Wait::Sleep, Some(self.deadline_at(call, clock, time))));
        }

        self.thread_mut(call).call_state.remaining = remaining;
        Err(Break::Wait(Wait::Sleep, Some(self.end_of_sleep(call, time))))
    }

    pub(super) fn sys_alarm(&mut self, call: Call, seconds: u32) -> CallResult {
        let now = self.now();
        let expires_at = (seconds > 0).then(|| now.saturating_add(u64::from(seconds) * SECOND));
        let timer = &mut self.interval_timer(call, ITIMER_REAL)?.timer;
        let remaining = std::mem::replace(timer, Timer::new(expires_at, 0)).remaining(now);

        // Round to the nearest second, but not to 0, which would mean that no alarm was set.
        Ok(((remaining + SECOND / 2) / SECOND).max(u64::from(remaining > 0)))
    }

    pub(super) fn sys_getitimer(
        &mut self,
        call: Call,
        which: i32,
        result: Pointer<Setting<Timeval>>,
    ) -> CallResult {
        self.interval_timer(call, which)?;
        self.exchange_setting(call, TimerId::Interval(which), 0, Pointer::default(), result)
    }

    pub(super) fn sys_setitimer(
        &mut self,
        call: Call,
        which: i32,
        new: Pointer<Setting<Timeval>>,
        old: Pointer<Setting<Timeval>>,
    ) -> CallResult {
        self.interval_timer(call, which)?;
        self.exchange_setting(call, TimerId::Interval(which), 0, new, old)
    }

    /// Returns one of the three timers of `setitimer`, which are created when they are first used.
    fn interval_timer(&mut self, call: Call, which: i32) -> CallResult<&mut SignalTimer> {
        let signal = match which {
            ITIMER_REAL => SIGALRM,
            ITIMER_VIRTUAL => SIGVTALRM,
            ITIMER_PROF => SIGPROF,
            _ => return errno(EINVAL),
        };
        Ok(self.process_mut(call).timers.entry(TimerId::Interval(which)).or_insert(SignalTimer {
            timer: Timer::default(),
            clock: CLOCK_MONOTONIC,
            measures_cpu: which != ITIMER_REAL,
            target: Target::Process(call.process),
            info: SignalInfo { signal, code: SI_KERNEL, ..SignalInfo::default() },
            overruns: 0,
        }))
    }

    pub(super) fn sys_timer_create(
        &mut self,
        call: Call,
        clock: i32,
        event: Pointer<SignalEvent>,
        result: Pointer<i32>,
    ) -> CallResult {
        let measures_cpu = matches!(self.measure(call, clock)?, Measure::Cpu(_));

        let timers = &self.process(call).timers;
        let id = (0..MAX_TIMERS).find(|id| !timers.contains_key(&TimerId::Created(*id)));
        let id = id.ok_or(Break::Errno(EAGAIN))?;

        let default =
            SignalEvent { value: id as u64, signal: SIGALRM, method: SIGEV_SIGNAL, thread: 0 };
        let event = call.memory.read_optional(event)?.unwrap_or(default);
        let is_own_thread = self.threads_of(call.process).contains(&event.thread);
        let (target, signal) = match event.method {
            SIGEV_NONE => (Target::Process(call.process), 0),
            SIGEV_SIGNAL => (Target::Process(call.process), event.signal),
            SIGEV_THREAD_ID if is_own_thread => (Target::Thread(event.thread), event.signal),
            _ => return errno(EINVAL),
        };
        check_signal(signal)?;
        call.memory.write(result, &id)?;

        let info = SignalInfo {
            signal,
            code: SI_TIMER,
            sender: id,
            value: event.value,
            ..SignalInfo::default()
        };
        let timer =
            SignalTimer { timer: Timer::default(), clock, measures_cpu, target, info, overruns: 0 };
        self.process_mut(call).timers.insert(TimerId::Created(id), timer);
        Ok(0)
    }

    pub(super) fn sys_timer_settime(
        &mut self,
        call: Call,
        id: i32,
        flags: i32,
        new: Pointer<Setting<Timespec>>,
        old: Pointer<Setting<Timespec>>,
    ) -> CallResult {
        self.exchange_setting(call, TimerId::Created(id), flags, new, old)
    }

    pub(super) fn sys_timer_gettime(
        &mut self,
        call: Call,
        id: i32,
        result: Pointer<Setting<Timespec>>,
    ) -> CallResult {
        self.exchange_setting(call, TimerId::Created(id), 0, Pointer::default(), result)
    }

    pub(super) fn sys_timer_getoverrun(&mut self, call: Call, id: i32) -> CallResult {
        let timer = self.process(call).timers.get(&TimerId::Created(id));
        Ok(timer.ok_or(Break::Errno(EINVAL))?.overruns.into())
    }

    pub(super) fn sys_timer_delete(&mut self, call: Call, id: i32) -> CallResult {
        self.process_mut(call).timers.remove(&TimerId::Created(id)).ok_or(Break::Errno(EINVAL))?;
        Ok(0)
    }

    /// Writes the setting of a process's timer to `old`, and replaces it with `new`. Either pointer
    /// may be null.
    fn exchange_setting<T: Time>(
        &mut self,
        call: Call,
        id: TimerId,
        flags: i32,
        new: Pointer<Setting<T>>,
        old: Pointer<Setting<T>>,
    ) -> CallResult {
        let process = self.processes.get_mut(&call.process).expect("the caller exists");
        let timer = process.timers.get_mut(&id).ok_or(Break::Errno(EINVAL))?;

        let now = if timer.measures_cpu { process.cpu_time } else { self.clock.now() };
        let reading = if timer.measures_cpu { now } else { self.clock.read(timer.clock) };
        let origin = Origin::new(flags & TIMER_ABSTIME != 0, timer.clock, reading);
        exchange(call, &mut timer.timer, now, origin, new, old)
    }

    pub(super) fn sys_timerfd_create(&mut self, call: Call, clock: i32, flags: i32) -> CallResult {
        check_flags(flags, TFD_CLOEXEC | TFD_NONBLOCK)?;
        if !matches!(clock, CLOCK_REALTIME | CLOCK_MONOTONIC | CLOCK_BOOTTIME) {
            return errno(EINVAL);
        }

        let timer = self.timer_descriptors.create(clock);
        self.install(call, Object::Timer(timer), O_RDWR | flags)
    }

    pub(super) fn sys_timerfd_settime(
        &mut self,
        call: Call,
        fd: Fd,
        flags: i32,
        new: Pointer<Setting<Timespec>>,
        old: Pointer<Setting<Timespec>>,
    ) -> CallResult {
        check_flags(flags, TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET)?;
        let descriptor = self.timer_descriptor(call, fd)?;
        let mut timerfd = descriptor.borrow_mut();

        let is_absolute = flags & TFD_TIMER_ABSTIME != 0;
        let origin = Origin::new(is_absolute, timerfd.clock, self.clock.read(timerfd.clock));
        exchange(call, &mut timerfd.timer, self.now(), origin, new, old)?;
        timerfd.expirations = 0;

        // As on Linux, the timer is set even if the call reports a jump that nobody has read.
        timerfd.cancels_on_jump = origin.is_wall_time && flags & TFD_TIMER_CANCEL_ON_SET != 0;
        let was_canceled = std::mem::take(&mut timerfd.is_canceled);
        if was_canceled && timerfd.cancels_on_jump { errno(ECANCELED) } else { Ok(0) }
    }

    pub(super) fn sys_timerfd_gettime(
        &mut self,
        call: Call,
        fd: Fd,
        result: Pointer<Setting<Timespec>>,
    ) -> CallResult {
        let timer = self.timer_descriptor(call, fd)?.borrow().timer;
        call.memory.write_optional(result, &setting_of(&timer, self.now()))?;
        Ok(0)
    }

    fn timer_descriptor(&self, call: Call, fd: Fd) -> CallResult<Rc<RefCell<TimerDescriptor>>> {
        match &self.description(call, fd)?.borrow().object {
            Object::Timer(timer) => Ok(Rc::clone(timer)),
            _ => errno(EINVAL),
        }
    }
}

/// The meaning of the time in a timer's new setting.
#[derive(Clone, Copy)]
struct Origin {
    /// The value that stands for the present.
    present: Nanos,
    is_wall_time: bool,
}

impl Origin {
    fn new(is_absolute: bool, clock: i32, reading: Nanos) -> Self {
        if !is_absolute {
            return Origin { present: 0, is_wall_time: false };
        }
        Origin { present: reading, is_wall_time: is_wall_clock(clock) }
    }
}

fn setting_of<T: Time>(timer: &Timer, now: Nanos) -> Setting<T> {
    [timer.interval, timer.remaining(now)].map(T::from_nanos)
}

/// Writes a timer's setting to `old`, and replaces it with `new`. Either pointer may be null.
fn exchange<T: Time>(
    call: Call,
    timer: &mut Timer,
    now: Nanos,
    origin: Origin,
    new: Pointer<Setting<T>>,
    old: Pointer<Setting<T>>,
) -> CallResult {
    let previous = setting_of(timer, now);
    if let Some([interval, first]) = call.memory.read_optional(new)? {
        let interval = interval.to_nanos().ok_or(Break::Errno(EINVAL))?;
        let first = first.to_nanos().ok_or(Break::Errno(EINVAL))?;
        let expires_at =
            (first > 0).then(|| now.saturating_add(first).saturating_sub(origin.present));
        *timer = Timer::new(expires_at, interval);
        timer.follows_wall_clock = origin.is_wall_time;
    }

    call.memory.write_optional(old, &previous)?;
    Ok(0)
}
