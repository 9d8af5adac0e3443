//! Calls that are answered before they are performed.
//!
//! A program that calls its operating system wants the result at once. The world performs the
//! operation later, when its turn has come and its time has passed; the node may crash before. So
//! there are two disks: this one has what has been performed, and a copy runs ahead of it and has all
//! that the node asked for. Both go through the same operations with the same random words, rates and
//! room, so the copy tells the future. There is no copy before the first call.
//!
//! **Invariant:** when all calls are performed, the disk and the copy hold the same files.

use std::collections::VecDeque;

use squall_system::{Called, DiskAnswer, DiskError, Effect, FileEffect};

use super::fate::{Fate, OperationDraws};
use super::fault::OperationKind;
use super::{Disk, InjectedFault};

/// What the node knows already.
#[derive(Clone, Debug, Default)]
pub(super) struct Calls {
    /// The disk as it is after all calls.
    ahead: Option<Box<Disk>>,
    /// What was answered and is not performed, in order.
    answered: VecDeque<Answered>,
    /// Calls so far.
    count: u64,
}

/// How one operation ends.
#[derive(Clone, Debug)]
struct Answered {
    number: u64,
    draws: OperationDraws,
    fate: Fate,
    /// Bytes that all files might hold then.
    limit: u64,
    /// What struck it.
    injected: Vec<InjectedFault>,
}

impl Disk {
    /// Decides how a file effect ends, by the faults that are on now, and lets the node see the files
    /// as they will be. To be followed by [`Disk::perform`] of the same effects in the same order, or
    /// by the end of the node.
    ///
    /// # Panics
    ///
    /// As [`Disk::perform`].
    pub fn call(&mut self, effect: &FileEffect) -> DiskAnswer {
        assert!(effect.is_disk(), "{} is not about a file", effect.name());
        let draws = OperationDraws::draw(&mut self.fates);
        let mut ahead = match self.calls.ahead.take() {
            Some(ahead) => ahead,
            None => Box::new(Disk { calls: Calls::default(), ..self.clone() }),
        };
        ahead.faults.clone_from(&self.faults);
        (ahead.rates, ahead.limit) = (self.rates, self.limit);
        ahead.injected.clear();
        let fate = ahead.decide(draws, OperationKind::of(effect), effect.path(), false);
        let result = ahead.act(effect, draws, fate).map(|_| ());
        let injected = ahead.take_injected();
        self.calls.ahead = Some(ahead);
        self.calls.count += 1;
        let (number, limit) = (self.calls.count, self.limit);
        self.calls.answered.push_back(Answered { number, draws, fate, limit, injected });
        DiskAnswer { number, result }
    }

    /// What was answered and has not been performed by now never will be.
    pub fn forget_calls(&mut self) {
        if !self.calls.answered.is_empty() {
            self.calls.answered.clear();
            self.calls.ahead = None;
        }
    }

    /// The disk as the node sees it.
    #[inline]
    pub(super) fn seen(&self) -> &Disk {
        match &self.calls.ahead {
            Some(ahead) if !self.calls.answered.is_empty() => ahead,
            _ => self,
        }
    }

    /// Performs what was answered, just so.
    pub(super) fn perform_called(
        &mut self,
        called: &Called,
        crashes: bool,
    ) -> Result<u64, DiskError> {
        // What is missing in between was taken from the node's effects, by a flaw.
        let answered = loop {
            let next = self.calls.answered.pop_front().expect("a call that was answered");
            assert!(next.number <= called.number, "call {} is performed late", called.number);
            if next.number == called.number {
                break next;
            }
            self.calls.ahead = None;
        };
        let Answered { draws, mut fate, limit, injected, .. } = answered;
        if crashes {
            fate = Fate::Inside(draws.inside);
            self.calls.ahead = None;
        }
        let (now, struck) = (std::mem::replace(&mut self.limit, limit), self.injected.len());
        let result = self.act(&called.effect, draws, fate);
        self.limit = now;
        if !crashes {
            let error = result.err();
            assert!(error == called.error, "{:?} was answered, now {error:?}", called.error);
            // The fault that struck it may be over.
            self.injected.truncate(struck);
            self.injected.extend(injected);
        }
        result
    }

    /// What is performed without a call changes the copy too, if there is one.
    #[inline]
    pub(super) fn follow<M>(&mut self, effect: &Effect<M>, draws: OperationDraws, fate: Fate) {
        if let Some(ahead) = &mut self.calls.ahead {
            ahead.limit = self.limit;
            let _ = ahead.act(effect, draws, fate);
        }
    }

    /// The copy no longer tells the future: something else has changed the files.
    pub(super) fn lose_copy(&mut self) {
        self.calls.ahead = None;
    }
}
