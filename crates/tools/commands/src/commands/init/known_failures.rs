//! The section of `known-failures.toml` that lists the bugs of a Raft library.
//!
//! A sweep reads one list, so our entries share a file with the user's. Ours are between two marker lines,
//! and have the [`header`] of a generated file. An upgrade replaces that section, and nothing around it.
//!
//! The section leaves out each entry whose name the user has taken, even in a comment. A user can thus
//! narrow or drop one of our entries, and still get upgrades of the others.

use super::header::{self, Header, Syntax};

const BEGIN: &str = "# BEGIN entries from Squall";
const END: &str = "# END entries from Squall";

const ADVICE: &str = "\
# Put your entries outside this section. To narrow one of ours, copy it there and edit the copy. To drop
# one, comment out the copy. Then run the command above, which removes the original.
";

/// The error for a list in which the user has edited our section.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Edited;

/// Returns `list` with a section that has the library's `entries`, which blank lines separate.
pub(super) fn upgrade(list: &str, entries: &str, command: &str) -> Result<String, Edited> {
    let (before, old, after) = split(list)?;
    let taken = Vec::from_iter(names(before).chain(names(after)));
    let new = section(entries, &taken, command);

    // A section that only differs in its formatting stays as it is.
    if header_of(old) == header_of(&new) {
        return Ok(list.to_owned());
    }

    // The first section goes to the end of the file, after a blank line.
    let gap = match old.is_empty() {
        true if before.ends_with('\n') => "\n",
        true if !before.is_empty() => "\n\n",
        _ => "",
    };
    let line_end = if list.contains("\r\n") { "\r\n" } else { "\n" };
    let new = format!("{gap}{new}").replace('\n', line_end);
    Ok(format!("{before}{new}{after}"))
}

/// Splits `list` into the text before our section, the section, and the text after it.
fn split(list: &str) -> Result<(&str, &str, &str), Edited> {
    let Some(start) = list.find(BEGIN) else { return Ok((list, "", "")) };
    let (before, rest) = list.split_at(start);
    let (_, last_lines) = rest.split_once(END).ok_or(Edited)?;
    let after = last_lines.split_once('\n').map_or("", |(_, after)| after);
    let section = &rest[..rest.len() - after.len()];

    match header_of(section) {
        Some(header) if !header.is_edited => Ok((before, section, after)),
        _ => Err(Edited),
    }
}

/// Returns the header of a section. Its checksum covers the text between the markers.
fn header_of(section: &str) -> Option<Header> {
    let contents = section.trim_end().strip_prefix(BEGIN)?.strip_suffix(END)?;
    header::read(contents, Syntax::Toml)
}

/// Returns the section for the `entries` whose names aren't `taken`. It is empty if there are none.
fn section(entries: &str, taken: &[String], command: &str) -> String {
    let is_free = |paragraph: &&str| names(paragraph).all(|name| !taken.contains(&name));
    let text = Vec::from_iter(entries.trim_end().split("\n\n").filter(is_free)).join("\n\n");
    if names(&text).next().is_none() {
        return String::new();
    }

    let contents = header::add(&format!("{ADVICE}\n{text}\n"), Syntax::Toml, command);
    format!("{BEGIN}\n{contents}\n{END}\n")
}

/// Returns the names of the entries in `text`, including those that are commented out.
fn names(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter_map(|line| {
        let table: toml::Table = toml::from_str(line.trim_start_matches(['#', ' ', '\t'])).ok()?;
        Some(table.get("name")?.as_str()?.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str) -> String {
        format!("[[failure]]\nname = \"{name}\"\nreason = \"A bug.\"\n")
    }

    /// Upgrades `list` to a library whose bugs have these `names`.
    fn upgraded(list: &str, names: &[&str]) -> Result<String, Edited> {
        let entries = Vec::from_iter(names.iter().map(|name| entry(name))).join("\n");
        upgrade(list, &entries, "squall init")
    }

    fn active_names(list: &str) -> Vec<String> {
        let table: toml::Table = toml::from_str(list).unwrap();
        let entries = table["failure"].as_array().unwrap().iter();
        entries.map(|entry| entry["name"].as_str().unwrap().to_owned()).collect()
    }

    #[test]
    fn upgrade_replaces_our_entries_and_keeps_the_text_around_them() {
        for line_end in ["\n", "\r\n"] {
            let before = entry("first").replace('\n', line_end);
            let after = entry("last").replace('\n', line_end);
            let old = upgraded(before.trim_end(), &["fixed", "open"]).unwrap() + &after;
            assert_eq!(active_names(&old), ["first", "fixed", "open", "last"]);

            let new = upgraded(&old, &["open", "found"]).unwrap();
            assert_eq!(active_names(&new), ["first", "open", "found", "last"]);
            assert!(new.starts_with(&before) && new.ends_with(&after), "{new}");
            assert_eq!(new.matches(line_end).count(), new.lines().count());
            assert_eq!(upgraded(&new, &["open", "found"]).unwrap(), new);

            assert_eq!(upgraded(&new, &[]).unwrap(), format!("{before}{line_end}{after}"));
        }
    }

    #[test]
    fn user_narrows_or_drops_an_entry_by_taking_its_name() {
        let ours = ["narrowed", "dropped", "open"];
        let mine = format!("{}# [[failure]]\n# name = 'dropped'\n", entry("narrowed"));
        let list = upgraded(&(upgraded("", &ours).unwrap() + &mine), &ours).unwrap();
        assert_eq!(active_names(&list), ["open", "narrowed"]);
        assert!(list.ends_with(&mine), "{list}");
    }

    #[test]
    fn edited_section_is_not_replaced() {
        let list = upgraded("", &["a", "b"]).unwrap();
        for edited in [
            list.replace("A bug", "No bug"),
            list.replace(&entry("a"), ""),
            list.replace(END, &(entry("mine") + END)),
            list.replace(END, &format!("{END}, and my remark")),
            list.replace(END, ""),
        ] {
            assert_eq!(upgraded(&edited, &["c"]), Err(Edited), "{edited}");
        }
    }
}
