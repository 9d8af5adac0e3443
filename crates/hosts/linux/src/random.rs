//! The source of all random choices of a machine.

use std::cell::RefCell;
use std::rc::Rc;

use squall_system::Random;

/// A random stream that several machines, and their owner, can draw from. Clones share the stream.
#[derive(Clone)]
pub struct SharedRandom(Rc<RefCell<Box<dyn Random>>>);

impl SharedRandom {
    /// Makes a random stream shareable.
    #[must_use]
    pub fn new(random: Box<dyn Random>) -> Self {
        SharedRandom(Rc::new(RefCell::new(random)))
    }
}

impl Random for SharedRandom {
    fn next_u64(&mut self) -> u64 {
        self.0.borrow_mut().next_u64()
    }
}

pub(crate) fn random_bytes(random: &mut dyn Random, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| random.next_u64().to_le_bytes()).flatten().take(len).collect()
}
