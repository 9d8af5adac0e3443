//! `GET /v1/kv?prefix=TEXT`: all keys that begin so, with their values, as they were at one moment.
//!
//! ```text
//! a%20key its%20value
//! another
//! # 2 keys at entry 17
//! ```
//!
//! Bytes that are no letters, digits or `-._~` are written as `%XX`. The last line tells that nothing is
//! missing. The lines are made from a copy that shares the memory of the store, while they are sent.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame};

use crate::shared::PairsCopy;
use crate::url::escaped;

/// Bytes that are made at once, about.
const PART_BYTES: usize = 128 << 10;

/// The lines that are still to be sent.
pub(super) struct Lines {
    copy: PairsCopy,
    prefix: Bytes,
    count: u64,
    has_ended: bool,
}

impl Lines {
    pub(super) fn new(copy: PairsCopy, prefix: Bytes) -> Self {
        Lines { copy, prefix, count: 0, has_ended: false }
    }

    fn part(&mut self) -> String {
        let mut part = String::with_capacity(PART_BYTES);
        while part.len() < PART_BYTES {
            let next = self.copy.pairs.next().filter(|(key, _)| key.starts_with(&self.prefix));
            let Some((key, value)) = next else {
                self.has_ended = true;
                let (count, index) = (self.count, self.copy.index);
                part.push_str(&format!("# {count} keys at entry {index}\n"));
                break;
            };
            // Those that begin with a zero byte are the program's own.
            if key.first() != Some(&0) {
                self.count += 1;
                part.push_str(&format!("{} {}\n", escaped(&key), escaped(&value)));
            }
        }
        part
    }
}

impl Body for Lines {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(self.part().into()))))
    }
}
