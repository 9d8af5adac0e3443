//! Objects of which clients ask more than to be read and written: what [`crate::Op::Call`] does.
//!
//! The object that most programs replicate is a store of keys and values. Others replicate a queue, a
//! lock, or accounts. A [`Model`] says what such an object makes of a call and what it answers
//! (*Porcupine: a model's step*). Workloads draw their operations from it, and the judge asks it whether
//! some order of the operations explains every answer. Each key names an object of its own.
//!
//! A call is a text: the model, the call, and its argument, as in `queue.enqueue 7`.

mod counter;
mod lock;
mod queue;
mod registers;
mod set;

use std::fmt;
use std::panic::RefUnwindSafe;

use crate::{Random, Value};

/// What clients can ask of an object, and what the object makes of it.
///
/// What an object holds is a text; an object that was never called holds the empty text. Equal
/// states must be equal texts.
pub trait Model: Sync + RefUnwindSafe {
    /// Its name in `[workload] model`, in `squall check --model`, and in front of each call.
    fn name(&self) -> &'static str;

    /// What the object is, in one sentence.
    fn about(&self) -> &'static str;

    /// What clients can ask. Every object also has [`READ`], which answers what the object holds.
    fn calls(&self) -> &'static [CallKind];

    /// What an object that holds `held` holds after one of its calls, and what it answers. The answer
    /// of a call without one is ignored.
    fn step(&self, held: &str, call: &str, argument: &str) -> (String, String);

    /// Whether an answer is right if the object would give `expected`.
    fn accepts(&self, expected: &str, answer: &str) -> bool {
        expected == answer
    }

    /// A call that a client makes, with its argument: `enqueue 3.17`. Together, the client and the
    /// number of its operation are unique.
    fn draw(&self, random: &mut dyn Random, client: u64, number: u64) -> String;
}

/// One thing that clients can ask of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallKind {
    /// Its name: a word.
    pub name: &'static str,
    /// Whether it answers more than that it is done.
    pub answers: bool,
}

impl CallKind {
    /// A call that answers something.
    #[must_use]
    pub const fn asks(name: &'static str) -> Self {
        CallKind { name, answers: true }
    }

    /// A call that is only done.
    #[must_use]
    pub const fn does(name: &'static str) -> Self {
        CallKind { name, answers: false }
    }
}

/// The call that every object has: it answers what the object holds, and changes nothing.
pub const READ: CallKind = CallKind::asks("read");

/// The models that everybody has.
const STOCK: [&dyn Model; 5] =
    [&queue::Queue, &set::Set, &counter::Counter, &lock::Lock, &registers::Registers];

/// Returns the built-in models. Custom models belong to the system under test that declares them.
pub fn all() -> impl Iterator<Item = &'static dyn Model> {
    STOCK.into_iter()
}

/// Returns the built-in model with the given name.
#[must_use]
pub fn named(name: &str) -> Option<&'static dyn Model> {
    all().find(|model| model.name() == name)
}

impl fmt::Debug for dyn Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "model {}", self.name())
    }
}

impl PartialEq for dyn Model {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for dyn Model {}

/// The model that interprets an [`Op::Call`](crate::Op::Call), if it is known.
///
/// A call's text names its model, which is enough for built-in models. A custom model cannot be found
/// by name, so the operation carries a reference to it. The reference is not serialized, and all
/// bindings compare equal so that an operation equals its deserialized copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct ModelBinding(pub(crate) Option<&'static dyn Model>);

impl PartialEq for ModelBinding {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ModelBinding {}

/// A call of an object, taken apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call<'a> {
    /// The model of the object.
    pub model: &'static dyn Model,
    /// What is asked.
    pub kind: CallKind,
    /// Its argument; empty for none.
    pub argument: &'a str,
}

impl<'a> Call<'a> {
    /// Parses a call to a built-in model. Returns `None` if there is no such model or call.
    #[must_use]
    pub fn parse(call: &'a [u8]) -> Option<Call<'a>> {
        all().find_map(|model| Call::parse_for(model, call))
    }

    /// Parses a call to `model`. Returns `None` if the text is not one of that model's calls.
    #[must_use]
    pub fn parse_for(model: &'static dyn Model, call: &'a [u8]) -> Option<Call<'a>> {
        let text = call.strip_prefix(model.name().as_bytes())?.strip_prefix(b".")?;
        let text = std::str::from_utf8(text).ok()?;
        let (name, argument) = text.split_once(' ').unwrap_or((text, ""));
        let kind = model.calls().iter().chain([&READ]).find(|kind| kind.name == name)?;
        Some(Call { model, kind: *kind, argument })
    }

    /// The text of a call of a model: `enqueue 7` becomes `queue.enqueue 7`.
    #[must_use]
    pub fn text(model: &dyn Model, call: &str) -> Value {
        format!("{}.{call}", model.name()).into()
    }

    /// What the object holds after the call, if it held `held`, and what it answers.
    #[must_use]
    pub fn step(&self, held: Option<&Value>) -> (Option<Value>, Option<Value>) {
        if self.kind == READ {
            return (held.cloned(), held.cloned());
        }
        let held = held.map_or(String::new(), |held| String::from_utf8_lossy(held).into_owned());
        let (after, answer) = self.model.step(&held, self.kind.name, self.argument);
        let some = |text: String| (!text.is_empty()).then(|| Value::from(text));
        (some(after), some(answer))
    }

    /// Whether an answer is right if the object would give `expected`.
    #[must_use]
    pub fn accepts(&self, expected: Option<&Value>, answer: Option<&Value>) -> bool {
        let text = |value: Option<&Value>| {
            value.map_or(String::new(), |value| String::from_utf8_lossy(value).into_owned())
        };
        expected == answer || self.model.accepts(&text(expected), &text(answer))
    }
}

/// The items of a state that is a list: words with blanks between them.
fn items(held: &str) -> Vec<&str> {
    held.split(' ').filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed(u64);

    impl Random for Fixed {
        fn next_u64(&mut self) -> u64 {
            self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            self.0
        }
    }

    fn run(calls: &[&str]) -> Vec<String> {
        let mut held = None;
        let text = |value: Option<Value>| {
            value.map_or("-".to_owned(), |value| String::from_utf8_lossy(&value).into_owned())
        };
        let mut answers: Vec<String> = Vec::new();
        for call in calls {
            let call = Call::parse(call.as_bytes()).expect("a call");
            let (after, answer) = call.step(held.as_ref());
            held = after;
            answers.push(text(answer.filter(|_| call.kind.answers)));
        }
        answers.push(text(held));
        answers
    }

    #[test]
    fn objects_do_what_their_names_say() {
        let queue = ["queue.enqueue 1", "queue.enqueue 2", "queue.dequeue", "queue.read"];
        assert_eq!(run(&queue), ["-", "-", "1", "2", "2"]);
        assert_eq!(run(&["queue.dequeue"]), ["-", "-"]);
        let set = ["set.add b", "set.add a", "set.add b", "set.remove b", "set.contains a"];
        assert_eq!(run(&set), ["-", "-", "-", "-", "true", "a"]);
        assert_eq!(
            run(&["counter.add 5", "counter.add -7", "counter.next"]),
            ["-", "-", "-1", "-1"]
        );
        let lock = ["lock.acquire 1", "lock.acquire 2", "lock.release 2", "lock.release 1"];
        assert_eq!(run(&lock), ["true", "false", "false", "true", "-"]);
        let registers = ["multi-register.txn y=2 x x=1", "multi-register.txn x x=3 y"];
        assert_eq!(run(&registers), ["x=", "x=1 y=2", "x=3 y=2"]);
    }

    #[test]
    fn every_call_is_drawn_and_is_one_of_the_model() {
        for model in all() {
            let mut random = Fixed(1);
            let mut drawn = std::collections::BTreeSet::new();
            for number in 0..200 {
                let text = Call::text(model, &model.draw(&mut random, 3, number));
                let call = Call::parse(&text).unwrap_or_else(|| panic!("{text:?}"));
                drawn.insert(call.kind.name);
            }
            let missing = model.calls().iter().find(|kind| !drawn.contains(kind.name));
            assert_eq!(missing, None, "{model:?}");
        }
    }

    #[test]
    fn what_is_no_call_is_none() {
        for wrong in ["queue.enque 1", "enqueue 1", "stack.push 1", "queue", "", "queue. 1"] {
            assert_eq!(Call::parse(wrong.as_bytes()), None, "{wrong}");
        }
        assert_eq!(Call::parse(b"queue.enqueue \xff"), None);
    }
}
