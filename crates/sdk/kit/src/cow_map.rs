//! An ordered map with cheap point-in-time copies.
//!
//! Pairs are stored in reference-counted, copy-on-write pages. Copying the map clones one pointer
//! per page, and a page is only duplicated if it is modified while shared. This lets a node write a
//! snapshot in the background while it keeps applying entries.
//!
//! Keys are in ascending order within and across pages, and no page is empty.

use std::collections::VecDeque;
use std::sync::Arc;

use squall_system::{Key, Value};

/// The maximum number of pairs in a page.
const PAGE_CAPACITY: usize = 256;

type Page = Vec<(Key, Value)>;

/// An ordered, copy-on-write map from keys to values.
#[derive(Clone, Default)]
pub(crate) struct CowMap {
    pages: Vec<Arc<Page>>,
    len: usize,
}

/// An owning iterator over a [`CowMap`] in key order. Releases each page after reading it.
#[derive(Clone)]
pub(crate) struct CowIter {
    pages: VecDeque<Arc<Page>>,
    /// The index of the next pair to return from the first remaining page.
    position: usize,
}

impl CowMap {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Value> {
        let (page, found) = self.find(key);
        let pair = found.ok()?;
        Some(&self.pages[page][pair].1)
    }

    /// Inserts a value and returns the key's previous value, if any. The key is copied only if it
    /// is not already in the map.
    pub(crate) fn insert(&mut self, key: &[u8], value: Value) -> Option<Value> {
        let (index, found) = self.find(key);
        if self.pages.is_empty() {
            self.pages.push(Arc::default());
        }

        let page = Arc::make_mut(&mut self.pages[index]);
        let pair = match found {
            Ok(pair) => return Some(std::mem::replace(&mut page[pair].1, value)),
            Err(pair) => pair,
        };
        page.insert(pair, (Key::copy_from_slice(key), value));
        self.len += 1;

        if page.len() > PAGE_CAPACITY {
            // If the key went at the end, split there, so that sequential inserts leave full pages.
            let at = if pair == PAGE_CAPACITY { pair } else { PAGE_CAPACITY / 2 };
            let rest = page.split_off(at);
            self.pages.insert(index + 1, Arc::new(rest));
        }
        None
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Value> {
        let (index, found) = self.find(key);
        let pair = found.ok()?;

        let page = Arc::make_mut(&mut self.pages[index]);
        let (_, value) = page.remove(pair);
        if page.is_empty() {
            self.pages.remove(index);
        }
        self.len -= 1;
        Some(value)
    }

    /// Iterates over a point-in-time copy of the pairs whose keys are at or after `key`.
    pub(crate) fn iter_from(&self, key: &[u8]) -> CowIter {
        let (mut page, found) = self.find(key);
        let mut read = found.unwrap_or_else(|index| index);
        if self.pages.get(page).is_some_and(|pairs| read == pairs.len()) {
            page += 1;
            read = 0;
        }
        CowIter { pages: self.pages.iter().skip(page).cloned().collect(), position: read }
    }

    /// Returns the index of the page for `key`, and the result of a binary search within that page.
    fn find(&self, key: &[u8]) -> (usize, Result<usize, usize>) {
        // Skip the first page, which also receives keys that sort before its first key.
        let later = self.pages.get(1..).unwrap_or_default();
        let page = later.partition_point(|page| page[0].0 <= *key);
        let pairs = self.pages.get(page).map_or(&[][..], |page| page);
        (page, pairs.binary_search_by(|(other, _)| (**other).cmp(key)))
    }
}

impl Iterator for CowIter {
    type Item = (Key, Value);

    fn next(&mut self) -> Option<(Key, Value)> {
        let page = self.pages.front()?;
        let pair = page[self.position].clone();

        self.position += 1;
        if self.position == page.len() {
            self.pages.pop_front();
            self.position = 0;
        }
        Some(pair)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn cloned((key, value): (&Key, &Value)) -> (Key, Value) {
        (key.clone(), value.clone())
    }

    #[test]
    fn matches_btree_map_and_clones_are_isolated() {
        let mut random = 1u64;
        let mut pages = CowMap::default();
        let mut map = BTreeMap::new();
        let mut copy = None;
        for step in 0..40_000u64 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let key = Key::from((random >> 52).to_be_bytes().to_vec());
            let value = Value::from(step.to_string());
            // Inserts dominate at first and removals later, so the map grows and then shrinks.
            if (random >> 20) % 40_000 > step {
                assert_eq!(pages.insert(&key, value.clone()), map.insert(key, value));
            } else {
                assert_eq!(pages.remove(&key), map.remove(&key));
            }
            if step == 15_000 {
                assert!(pages.pages.len() > 8, "{} pages", pages.pages.len());
                copy = Some((pages.clone(), map.clone()));
            }
        }
        let (old_pages, old_map) = copy.unwrap();
        for (pages, map) in [(pages, map), (old_pages, old_map)] {
            assert_eq!(pages.len(), map.len());
            assert!(map.iter().all(|(key, value)| pages.get(key) == Some(value)));
            assert!(pages.iter_from(&[]).eq(map.clone()));
            for from in map.keys().step_by(100) {
                let after = [from, &[0][..]].concat();
                assert!(pages.iter_from(from).eq(map.range(from.clone()..).map(cloned)));
                assert!(pages.iter_from(&after).eq(map.range(Key::from(after)..).map(cloned)));
            }
            assert!(pages.pages.iter().all(|page| (1..=PAGE_CAPACITY).contains(&page.len())));
        }
    }
}
