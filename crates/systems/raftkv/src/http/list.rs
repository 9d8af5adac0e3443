//! The streaming response body of `GET /v1/kv`.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame};

use crate::shared::PairsCopy;
use crate::url::escaped;

/// The approximate size of each chunk of a listing.
const PART_BYTES: usize = 128 << 10;

/// The response body of `GET /v1/kv`: a consistent listing of all keys with a prefix.
///
/// ```text
/// a%20key its%20value
/// another value
/// # 2 keys at entry 17
/// ```
///
/// All bytes except letters, digits and `-._~` are percent-encoded. The trailer shows that the
/// listing is complete. Lines are generated on demand from a copy-on-write snapshot of the store.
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
            // Keys that start with a zero byte are internal.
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
