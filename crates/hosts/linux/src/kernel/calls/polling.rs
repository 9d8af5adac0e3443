//! The calls that wait for several descriptors: `epoll`, `poll` and `select`.

use std::rc::Rc;

use libc::*;
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, Random};

use super::{check_flags, read_time};
use crate::abi::signal::SignalSet;
use crate::abi::{Address, Fd, Pointer, Time, Timespec, structs};
use crate::kernel::objects::descriptor::{Interest, Interests, Object};
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, errno};

structs! {
    /// `struct epoll_event`.
    struct EpollEvent {
        events: u32,
        data: u64,
    }

    /// `struct pollfd`.
    struct PollEntry {
        fd: Fd,
        requested: i16,
        returned: i16,
    }

    /// The last argument of `pselect6`.
    struct MaskArgument {
        mask: Pointer<SignalSet>,
        len: u64,
    }
}

/// Converts a timeout, of which a negative one stands for none.
fn from_milliseconds(timeout: i32) -> Option<Nanos> {
    u64::try_from(timeout).ok().map(|milliseconds| milliseconds * MILLISECOND)
}

impl Kernel {
    pub(super) fn sys_epoll_create(&mut self, call: Call, size: i32) -> CallResult {
        if size > 0 { self.sys_epoll_create1(call, 0) } else { errno(EINVAL) }
    }

    pub(super) fn sys_epoll_create1(&mut self, call: Call, flags: i32) -> CallResult {
        check_flags(flags, EPOLL_CLOEXEC)?;
        self.install(call, Object::Epoll(Interests::new()), O_RDWR | flags)
    }

    pub(super) fn sys_epoll_ctl(
        &mut self,
        call: Call,
        epoll: Fd,
        operation: i32,
        fd: Fd,
        event: Pointer<EpollEvent>,
    ) -> CallResult {
        let epoll = self.description(call, epoll)?;
        let target = self.description(call, fd)?;
        match &target.borrow().object {
            _ if Rc::ptr_eq(&epoll, &target) => return errno(EINVAL),
            Object::File(_)
            | Object::ReadOnly(_)
            | Object::Report(_)
            | Object::Null
            | Object::Zero
            | Object::Random => {
                return errno(EPERM);
            }
            // Refusing deeper nesting rules out cycles.
            Object::Epoll(inner) if inner.values().any(watches_epoll) => return errno(ELOOP),
            _ => {}
        }

        let key = (fd, target.borrow().id);
        let Object::Epoll(interests) = &mut epoll.borrow_mut().object else { return errno(EINVAL) };
        interests.retain(|_, interest| interest.target.strong_count() > 0);

        match (operation, interests.contains_key(&key)) {
            (EPOLL_CTL_ADD, true) => return errno(EEXIST),
            (EPOLL_CTL_MOD | EPOLL_CTL_DEL, false) => return errno(ENOENT),
            (EPOLL_CTL_DEL, true) => drop(interests.remove(&key)),
            (EPOLL_CTL_ADD | EPOLL_CTL_MOD, _) => {
                let EpollEvent { events, data } = call.memory.read(event)?;
                let target = Rc::downgrade(&target);
                interests
                    .insert(key, Interest { target, events: Some(events), data, reported: None });
                self.scheduler.notify();
            }
            _ => return errno(EINVAL),
        }
        Ok(0)
    }

    pub(super) fn sys_epoll_wait(
        &mut self,
        call: Call,
        epoll: Fd,
        events: Pointer<EpollEvent>,
        capacity: i32,
        milliseconds: i32,
    ) -> CallResult {
        self.wait_for_events(call, epoll, events, capacity, from_milliseconds(milliseconds))
    }

    pub(super) fn sys_epoll_pwait(
        &mut self,
        call: Call,
        epoll: Fd,
        events: Pointer<EpollEvent>,
        capacity: i32,
        milliseconds: i32,
        mask: Pointer<SignalSet>,
    ) -> CallResult {
        self.use_signal_mask(call, mask)?;
        self.sys_epoll_wait(call, epoll, events, capacity, self.poll_timeout(call, milliseconds))
    }

    pub(super) fn sys_epoll_pwait2(
        &mut self,
        call: Call,
        epoll: Fd,
        events: Pointer<EpollEvent>,
        capacity: i32,
        timeout: Pointer<Timespec>,
        mask: Pointer<SignalSet>,
    ) -> CallResult {
        self.use_signal_mask(call, mask)?;
        self.wait_for_events(call, epoll, events, capacity, read_time(call, timeout)?)
    }

    fn wait_for_events(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Pointer<EpollEvent>,
        capacity: i32,
        timeout: Option<Nanos>,
    ) -> CallResult {
        let epoll = self.description(call, fd)?;
        let Object::Epoll(interests) = &mut epoll.borrow_mut().object else { return errno(EINVAL) };
        if capacity <= 0 {
            return errno(EINVAL);
        }

        let mut ready: Vec<_> = interests
            .values_mut()
            .filter_map(|interest| Some((self.pending_events(interest, call.thread, 0)?, interest)))
            .collect();

        if ready.is_empty() {
            self.thread_mut(call).call_state.held = Some((fd, epoll.clone()));
            return self.wait_for_io(call, timeout, false, Ok(0));
        }

        // Start at a random interest, so that the seed varies the order of the events and none is
        // starved.
        let first = self.random.order.below(ready.len() as u64) as usize;
        ready.rotate_left(first);

        let mut events = Vec::new();
        for (readiness, interest) in ready.into_iter().take(capacity as usize) {
            events.push(EpollEvent { events: readiness.events, data: interest.data });
            interest.reported = Some(readiness.edges);
            interest.events.take_if(|events| *events as i32 & EPOLLONESHOT != 0);
        }

        call.memory.write_array(buffer, &events)?;
        Ok(events.len() as u64)
    }

    /// Returns the events that are true of a descriptor.
    fn events_of(&self, call: Call, fd: Fd) -> CallResult<i16> {
        Ok(self.readiness(&self.description(call, fd)?.borrow(), call.thread).events as i16)
    }

    pub(super) fn sys_poll(
        &mut self,
        call: Call,
        entries: Pointer<PollEntry>,
        count: u32,
        milliseconds: i32,
    ) -> CallResult {
        self.poll(call, entries, count, from_milliseconds(milliseconds))
    }

    pub(super) fn sys_ppoll(
        &mut self,
        call: Call,
        entries: Pointer<PollEntry>,
        count: u32,
        timeout: Pointer<Timespec>,
        mask: Pointer<SignalSet>,
    ) -> CallResult {
        self.use_signal_mask(call, mask)?;
        let ready = self.poll(call, entries, count, read_time(call, timeout)?)?;
        self.write_time_left(call, timeout);
        Ok(ready)
    }

    fn poll(
        &mut self,
        call: Call,
        array: Pointer<PollEntry>,
        count: u32,
        timeout: Option<Nanos>,
    ) -> CallResult {
        if u64::from(count) > self.process(call).limits[RLIMIT_NOFILE as usize].soft {
            return errno(EINVAL);
        }

        let mut entries = call.memory.read_array(array, count.into())?;
        for entry in &mut entries {
            entry.returned = match self.events_of(call, entry.fd) {
                Ok(events) => events & (entry.requested | POLLERR | POLLHUP),
                Err(_) if entry.fd < 0 => 0,
                Err(_) => POLLNVAL,
            };
        }
        call.memory.write_array(array, &entries)?;

        match entries.iter().filter(|entry| entry.returned != 0).count() {
            0 => self.wait_for_io(call, timeout, false, Ok(0)),
            ready => Ok(ready as u64),
        }
    }

    pub(super) fn sys_pselect6(
        &mut self,
        call: Call,
        count: i32,
        readers: Address,
        writers: Address,
        exceptions: Address,
        timeout: Pointer<Timespec>,
        mask: Pointer<MaskArgument>,
    ) -> CallResult {
        self.use_signal_mask(call, call.memory.read_optional(mask)?.unwrap_or_default().mask)?;
        self.thread_mut(call).call_state.remaining = timeout;
        self.sys_select(call, count, readers, writers, exceptions, timeout)
    }

    /// Handles `select`. Any of the three bit sets may be null.
    pub(super) fn sys_select<T: Time>(
        &mut self,
        call: Call,
        count: i32,
        readers: Address,
        writers: Address,
        exceptions: Address,
        time: Pointer<T>,
    ) -> CallResult {
        let timeout = read_time(call, time)?;
        let limit = self.process(call).limits[RLIMIT_NOFILE as usize].hard;
        let count = u64::try_from(count).map_err(|_| Break::Errno(EINVAL))?.min(limit) as usize;

        let sets = [
            (readers, POLLIN | POLLHUP | POLLERR),
            (writers, POLLOUT | POLLERR),
            (exceptions, POLLPRI),
        ];

        let mut ready = 0;
        let mut results = Vec::new();
        for (address, requested) in sets.into_iter().filter(|(address, _)| *address != 0) {
            let set = call.memory.read_bytes(address, count.div_ceil(8) as u64)?;
            let mut result = vec![0; set.len()];
            for fd in (0..count).filter(|fd| set[fd / 8] >> (fd % 8) & 1 == 1) {
                if self.events_of(call, fd as Fd)? & requested != 0 {
                    result[fd / 8] |= 1 << (fd % 8);
                    ready += 1;
                }
            }
            results.push((address, result));
        }

        if ready == 0 && call.attempt != Attempt::Expired && timeout != Some(0) {
            return self.wait_for_io(call, timeout, false, Ok(0));
        }

        results.iter().try_for_each(|(address, set)| call.memory.write_bytes(*address, set))?;
        self.write_time_left(call, time);
        Ok(ready)
    }

    /// Replaces the timeout of a call that has waited with the time that is left.
    fn write_time_left<T: Time>(&self, call: Call, timeout: Pointer<T>) {
        if let Some(deadline) = self.thread(call).call_state.deadline {
            // As on Linux, a timeout in read-only memory is not an error.
            let _ = call.memory.write(timeout, &T::from_nanos(deadline.saturating_sub(self.now())));
        }
    }
}

fn watches_epoll(interest: &Interest) -> bool {
    let target = interest.target.upgrade();
    target.is_some_and(|target| matches!(target.borrow().object, Object::Epoll(_)))
}
