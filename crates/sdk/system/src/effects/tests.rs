//! Tests for the effect queue.

use super::*;
use std::collections::BTreeMap;

struct Fixed(BTreeMap<&'static str, &'static str>);

impl crate::Files for Fixed {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        Ok(self.0.get(path).map(|text| text.as_bytes().to_vec()))
    }
    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        Ok(self.0.keys().filter(|k| parent_dir(k) == dir).map(|&k| k.into()).collect())
    }
    /// Fails every write.
    fn resolve(&self, _: &FileEffect) -> crate::DiskOutcome {
        crate::DiskOutcome { ticket: 1, result: Err(DiskError::Io) }
    }
}

fn effects() -> Effects<()> {
    Effects::new(Rc::new(Fixed(BTreeMap::from([("d/a", "hello"), ("d/b", "world")]))))
}

fn text(effects: &Effects<()>, path: &str) -> Option<String> {
    effects.read(path).unwrap().map(|bytes| String::from_utf8(bytes).unwrap())
}

#[test]
fn reads_see_pending_writes() {
    let effects = effects();
    let storage = effects.clone();
    storage.push(Effect::Append { path: "d/a".into(), data: b" you".to_vec() });
    storage.push(Effect::Write { path: "d/a".into(), offset: 0, data: b"J".to_vec() });
    assert_eq!(text(&effects, "d/a").unwrap(), "Jello you");
    storage.push(Effect::Truncate { path: "d/a".into(), len: 2 });
    assert_eq!(text(&effects, "d/a").unwrap(), "Je");
    assert_eq!(text(&effects, "d/b").unwrap(), "world");
}

#[test]
fn read_at_sees_pending_writes() {
    let effects = effects();
    let part = |offset| {
        let mut buffer = [0; 4];
        let len = effects.read_at("d/a", offset, &mut buffer).unwrap().unwrap();
        (String::from_utf8(buffer[..len].to_vec()).unwrap(), effects.file_len("d/a"))
    };
    assert_eq!(part(1), ("ello".into(), Ok(Some(5))));
    effects.push(Effect::Append { path: "d/a".into(), data: b" you".to_vec() });
    assert_eq!(part(3), ("lo y".into(), Ok(Some(9))));
    assert_eq!((part(7).0, part(99).0), ("ou".into(), String::new()));
    assert_eq!(effects.read_at("d/x", 0, &mut [0; 4]), Ok(None));
}

#[test]
fn submit_since_preserves_order_of_other_effects() {
    let effects = effects();
    effects.send(1, ());
    let from = effects.len();
    effects.push(Effect::Append { path: "d/a".into(), data: b"1".to_vec() });
    effects.send(2, ());
    effects.push(Effect::Sync { path: "d/a".into() });
    assert!(effects.submit_since(from, 7));
    assert!(!effects.submit_since(effects.len(), 8));
    let submitted = vec![
        Effect::Append { path: "d/a".into(), data: b"1".to_vec() },
        Effect::Sync { path: "d/a".into() },
    ];
    let send = |to| Effect::Send { to, message: (), report: None };
    assert_eq!(effects.pop(), Some(send(1)));
    assert_eq!(effects.pop(), Some(send(2)));
    assert_eq!(effects.pop(), Some(Effect::Submit { token: 7, effects: submitted }));
    assert_eq!(effects.pop(), None);
}

#[test]
fn reads_see_pending_renames_and_removals() {
    let effects = effects();
    effects.push(Effect::Append { path: "d/t".into(), data: b"new".to_vec() });
    effects.push(Effect::Rename { from: "d/t".into(), to: "d/a".into() });
    effects.push(Effect::Remove { path: "d/b".into() });
    assert_eq!(text(&effects, "d/a").unwrap(), "new");
    assert_eq!(text(&effects, "d/t"), None);
    assert_eq!(text(&effects, "d/b"), None);
    effects.push(Effect::Append { path: "d/b".into(), data: b"!".to_vec() });
    assert_eq!(text(&effects, "d/b").unwrap(), "!");
    assert_eq!(effects.list("d").unwrap(), ["d/a".into(), "d/b".into()]);
}
