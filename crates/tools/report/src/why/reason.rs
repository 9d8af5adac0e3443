//! What is an explanation made of? A sentence, and the events that explain it as a tree: below each
//! reason are its causes.

use squall_system::Nanos;
use squall_trace::{Event, text};

/// The answer to "why?".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// What is explained, in words.
    pub about: String,
    /// The cause, in one or two sentences.
    pub sentence: String,
    /// What shows it, newest first.
    pub reasons: Vec<Reason>,
}

/// One thing that happened, or one that did not and should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reason {
    /// The event; `None` for what did not happen.
    pub seq: Option<u64>,
    /// When it happened, in virtual nanoseconds.
    pub at: Option<Nanos>,
    /// Who: a node, a client, a message, `--` for the world.
    pub actor: String,
    /// What, in words.
    pub description: String,
    /// How many other events like it are not shown.
    pub omitted: u64,
    /// Its causes, newest first.
    pub because: Vec<Reason>,
}

impl Explanation {
    /// A sentence and what shows it.
    pub(crate) fn new(sentence: impl Into<String>, reasons: Vec<Reason>) -> Explanation {
        Explanation { about: String::new(), sentence: sentence.into(), reasons }
    }

    /// The newest reason first, and each event once, with all its causes. What did not
    /// happen keeps its place after the reason before it.
    pub(crate) fn in_order(mut self) -> Explanation {
        let mut place = u64::MAX;
        let mut placed: Vec<(u64, Reason)> = Vec::new();
        for reason in self.reasons {
            place = reason.seq.unwrap_or(place);
            let same = placed.iter_mut().find(|(_, other)| other.seq == reason.seq);
            match same.filter(|_| reason.seq.is_some()) {
                Some((_, other)) if other.because.is_empty() => other.because = reason.because,
                Some(_) => {}
                None => placed.push((place, reason)),
            }
        }
        placed.sort_by_key(|(place, _)| std::cmp::Reverse(*place));
        self.reasons = placed.into_iter().map(|(_, reason)| reason).collect();
        self
    }

    /// How many reasons there are, at every depth.
    #[must_use]
    pub fn len(&self) -> usize {
        self.reasons.iter().map(Reason::len).sum()
    }

    /// Whether nothing shows it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }
}

impl Reason {
    /// An event, in the words that traces have for it.
    pub(crate) fn of(event: &Event) -> Reason {
        Reason::described(event, text::describe(&event.kind))
    }

    /// An event, in words of its own.
    pub(crate) fn described(event: &Event, what: impl Into<String>) -> Reason {
        Reason {
            seq: Some(event.seq),
            at: Some(event.at),
            actor: text::actor(&event.kind),
            description: short(&what.into()),
            ..Reason::default()
        }
    }

    /// What did not happen.
    pub(crate) fn absent(who: impl Into<String>, what: impl Into<String>) -> Reason {
        Reason { actor: who.into(), description: what.into(), ..Reason::default() }
    }

    /// The same, with its causes.
    pub(crate) fn because(mut self, reasons: impl IntoIterator<Item = Reason>) -> Reason {
        self.because.extend(reasons);
        self
    }

    /// The same, standing for others like it too.
    pub(crate) fn and_others(mut self, folded: usize) -> Reason {
        self.omitted += folded as u64;
        self
    }

    /// It, and all that is below it.
    fn len(&self) -> usize {
        1 + self.because.iter().map(Reason::len).sum::<usize>()
    }
}

/// A text in which long words are cut: values may have any length, and names have not.
pub(crate) fn short(text: &str) -> String {
    const WORD_MAX: usize = 48;
    let words = text.split(' ').map(|word| match word.chars().count() > WORD_MAX {
        true => word.chars().take(WORD_MAX / 4).chain("..".chars()).collect(),
        false => word.to_owned(),
    });
    words.collect::<Vec<String>>().join(" ")
}
