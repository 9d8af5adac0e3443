//! The calls that wait for several descriptors: `epoll`, `poll` and `select`.

use std::collections::BTreeMap;
use std::rc::Rc;

use libc::*;
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, Random};

use super::errno;
use crate::linux::descriptor::{Interest, Object};
use crate::linux::kernel::{Attempt, Break, Call, CallResult, Kernel};
use crate::linux::process::integer;

/// The size of `struct epoll_event`, which is packed.
const EVENT_BYTES: u64 = 12;

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn polling_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, _, c, d, e, _] = call.args;
        let milliseconds =
            |timeout: u64| u64::try_from(timeout as i32).ok().map(|ms| ms * MILLISECOND);
        Some(match call.number {
            SYS_epoll_create => self.open_placeholder(call, Object::Epoll(BTreeMap::new()), 0),
            SYS_epoll_create1 => {
                self.open_placeholder(call, Object::Epoll(BTreeMap::new()), a as i32)
            }
            SYS_epoll_ctl => self.change_interest(call),
            SYS_epoll_wait | SYS_epoll_pwait => self.wait_for_events(call, milliseconds(d)),
            SYS_poll => self.poll(call, milliseconds(c)),
            SYS_ppoll => self.read_time(c, 1).and_then(|timeout| self.poll(call, timeout)),
            SYS_select => self.read_time(e, 1000).and_then(|timeout| self.select(call, timeout)),
            SYS_pselect6 => self.read_time(e, 1).and_then(|timeout| self.select(call, timeout)),
            _ => return None,
        })
    }

    fn change_interest(&mut self, call: Call) -> CallResult {
        let [epoll, operation, fd, event, ..] = call.args;
        let (epoll, target, fd) = (self.description(epoll)?, self.description(fd)?, fd as i32);
        match &target.borrow().object {
            Object::Host { .. } | Object::File(_) | Object::Null | Object::Random | Object::Log => {
                return errno(EPERM);
            }
            // Refusing deeper nesting rules out cycles.
            Object::Epoll(inner)
                if Rc::ptr_eq(&epoll, &target) || inner.values().any(watches_epoll) =>
            {
                return errno(ELOOP);
            }
            Object::Epoll(_) | Object::Socket(_) | Object::Counter { .. } => {}
        }
        let Object::Epoll(interests) = &mut epoll.borrow_mut().object else { return errno(EINVAL) };
        interests.retain(|_, interest| interest.target.strong_count() > 0);
        let exists = interests
            .get(&fd)
            .is_some_and(|interest| interest.target.as_ptr() == Rc::as_ptr(&target));
        match (operation as i32, exists) {
            (EPOLL_CTL_ADD, true) => return errno(EEXIST),
            (EPOLL_CTL_MOD | EPOLL_CTL_DEL, false) => return errno(ENOENT),
            (EPOLL_CTL_DEL, true) => drop(interests.remove(&fd)),
            (EPOLL_CTL_ADD | EPOLL_CTL_MOD, _) => {
                let event = self.process.read(event, EVENT_BYTES)?;
                let (events, data) = (Some(integer(&event, 0, 4) as u32), integer(&event, 4, 8));
                interests.insert(
                    fd,
                    Interest { target: Rc::downgrade(&target), events, data, reported: None },
                );
                self.has_new_io = true;
            }
            _ => return errno(EINVAL),
        }
        Ok(0)
    }

    fn wait_for_events(&mut self, call: Call, timeout: Option<Nanos>) -> CallResult {
        let [epoll, buffer, capacity, ..] = call.args;
        let epoll = self.description(epoll)?;
        let Object::Epoll(interests) = &mut epoll.borrow_mut().object else { return errno(EINVAL) };
        let ready = interests
            .values_mut()
            .filter_map(|interest| Some((interest.pending(&self.net)?, interest)));
        let mut ready: Vec<_> = ready.collect();
        if ready.is_empty() {
            return self.wait_for_io(call, timeout, false, Ok(0));
        }
        let first = self.random.below(ready.len() as u64) as usize;
        ready.rotate_left(first);
        let mut events = Vec::new();
        for (readiness, interest) in ready.into_iter().take(capacity as u32 as usize) {
            events.extend(readiness.events.to_le_bytes());
            events.extend(interest.data.to_le_bytes());
            interest.reported = Some(readiness.edges);
            interest.events.take_if(|events| *events as i32 & EPOLLONESHOT != 0);
        }
        self.process.write(buffer, &events)?;
        Ok(events.len() as u64 / EVENT_BYTES)
    }

    /// Returns the events that are true of a descriptor, or `None` if it is not open.
    fn events_of(&self, fd: i32) -> Option<i16> {
        Some(self.descriptors.get(&fd)?.borrow().readiness(&self.net).events as i16)
    }

    fn poll(&mut self, call: Call, timeout: Option<Nanos>) -> CallResult {
        let [address, count, ..] = call.args;
        let mut entries = self.process.read(address, u64::from(count as u32) * 8)?;
        let mut ready = 0;
        for entry in entries.chunks_exact_mut(8) {
            let (fd, requested) = (integer(entry, 0, 4) as i32, integer(entry, 4, 2) as i16);
            let events = match self.events_of(fd) {
                Some(events) => events & (requested | POLLERR | POLLHUP),
                None if fd < 0 => 0,
                None => POLLNVAL,
            };
            entry[6..].copy_from_slice(&events.to_le_bytes());
            ready += u64::from(events != 0);
        }
        self.process.write(address, &entries)?;
        if ready > 0 { Ok(ready) } else { self.wait_for_io(call, timeout, false, Ok(0)) }
    }

    fn select(&mut self, call: Call, timeout: Option<Nanos>) -> CallResult {
        let [count, readers, writers, exceptions, ..] = call.args;
        let (count, mut ready, mut results) = (count as u32 as usize, 0, Vec::new());
        let sets = [
            (readers, POLLIN | POLLHUP | POLLERR),
            (writers, POLLOUT | POLLERR),
            (exceptions, POLLPRI),
        ];
        for (address, requested) in sets.into_iter().filter(|(address, _)| *address != 0) {
            let set = self.process.read(address, count.div_ceil(8) as u64)?;
            let mut result = vec![0; set.len()];
            for fd in (0..count.min(8 * set.len())).filter(|fd| set[fd / 8] >> (fd % 8) & 1 == 1) {
                if self.events_of(fd as i32).ok_or(Break::Errno(EBADF))? & requested != 0 {
                    result[fd / 8] |= 1 << (fd % 8);
                    ready += 1;
                }
            }
            results.push((address, result));
        }
        if ready == 0 && call.attempt != Attempt::Expired && timeout != Some(0) {
            return self.wait_for_io(call, timeout, false, Ok(0));
        }
        results.iter().try_for_each(|(address, set)| self.process.write(*address, set))?;
        Ok(ready)
    }
}

fn watches_epoll(interest: &Interest) -> bool {
    interest
        .target
        .upgrade()
        .is_some_and(|target| matches!(target.borrow().object, Object::Epoll(_)))
}
