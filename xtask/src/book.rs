//! `cargo xtask book`: the README and every page that can be reached from it, as HTML in `target/book`.
//!
//! Each link within the repository leads to a file, and to a heading if it names one. Other files that
//! pages link to are copied, so the book can be read without the repository.
//!
//! **Not done here:** addresses on the web are not tried. The commands in the pages are run by
//! `crates/tools/squall/tests/integration/pages.rs`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::process;

const HEAD: &str = "<!doctype html><html lang=en><meta charset=utf-8><title>Squall</title>\
    <meta name=viewport content='width=device-width'><style>:root{color-scheme:light dark}\
    body{font:16px/1.5 system-ui;max-width:56rem;margin:2rem auto;padding:0 1rem}\
    pre{background:#8882;padding:1rem;overflow:auto}table{border-collapse:collapse}\
    td,th{border:1px solid #8886;padding:.3rem .6rem;text-align:left}</style>\n";

/// A page of Markdown, rendered.
#[derive(Default)]
struct Page {
    html: String,
    /// The anchors of its headings.
    anchors: Vec<String>,
    /// Its links within the repository: the file, and the anchor. Either may be empty.
    links: Vec<(String, String)>,
}

/// Builds the book. Fails with every link that leads nowhere.
pub(crate) fn book() -> Result<String, String> {
    let out = process::target().join("book");
    let pages = build(&process::root(), &out)?;
    Ok(format!("{pages} pages; open {}", out.join("README.html").display()))
}

/// Writes the book of the repository at `root`, and returns how many pages it has.
fn build(root: &Path, out: &Path) -> Result<usize, String> {
    let root = root.canonicalize().map_err(at(root))?;
    let mut anchors: BTreeMap<PathBuf, Vec<String>> = BTreeMap::new();
    let mut broken = Vec::new();
    let mut open = vec![(PathBuf::from("README.md"), (String::new(), String::new()))];
    while let Some((from, (file, anchor))) = open.pop() {
        let Some(path) = resolve(&root, &from, &file) else {
            broken.push(format!("{}: there is no {file}", from.display()));
            continue;
        };
        let source = root.join(&path);
        if path.extension() != Some("md".as_ref()) {
            copy(&source, &out.join(&path))?;
            continue;
        }
        if !anchors.contains_key(&path) {
            let page = render(&fs::read_to_string(&source).map_err(at(&source))?);
            write(&out.join(&path).with_extension("html"), page.html.as_bytes())?;
            open.extend(page.links.into_iter().map(|link| (path.clone(), link)));
            anchors.insert(path.clone(), page.anchors);
        }
        if !anchor.is_empty() && !anchors[&path].contains(&anchor) {
            broken.push(format!("{}: there is no heading {file}#{anchor}", from.display()));
        }
    }
    if broken.is_empty() { Ok(anchors.len()) } else { Err(broken.join("\n")) }
}

/// Where a link on the page `from` leads, relative to the root; `None` if the repository has no such file.
fn resolve(root: &Path, from: &Path, file: &str) -> Option<PathBuf> {
    let path = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    Some(root.join(path).canonicalize().ok()?.strip_prefix(root).ok()?.to_owned())
}

fn render(markdown: &str) -> Page {
    let mut page = Page { html: HEAD.to_owned(), ..Page::default() };
    let mut events: Vec<Event<'_>> = Parser::new_ext(markdown, Options::ENABLE_TABLES).collect();
    for place in 0..events.len() {
        match &mut events[place..] {
            [Event::Start(Tag::Heading { id, .. }), rest @ ..] => {
                let anchor = anchor(rest);
                *id = Some(anchor.clone().into());
                page.anchors.push(anchor);
            }
            [Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }), ..]
                if !dest_url.contains(':') =>
            {
                let (file, anchor) = dest_url.split_once('#').unwrap_or((dest_url, ""));
                page.links.push((file.to_owned(), anchor.to_owned()));
                if let Some(stem) = file.strip_suffix(".md") {
                    *dest_url = format!("{stem}.html#{anchor}").into();
                }
            }
            _ => {}
        }
    }
    pulldown_cmark::html::push_html(&mut page.html, events.into_iter());
    page
}

/// The anchor that GitHub gives to the heading with which these events begin.
fn anchor(events: &[Event<'_>]) -> String {
    let heading =
        events.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
    let words = heading.filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(text.to_lowercase().replace(' ', "-")),
        _ => None,
    });
    words.collect::<String>().replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

/// Copies a file, or a directory with all that it holds.
fn copy(from: &Path, to: &Path) -> Result<(), String> {
    if !from.is_dir() {
        return write(to, &fs::read(from).map_err(at(from))?);
    }
    fs::read_dir(from).map_err(at(from))?.try_for_each(|entry| {
        let name = entry.map_err(at(from))?.file_name();
        copy(&from.join(&name), &to.join(&name))
    })
}

fn write(path: &Path, content: &[u8]) -> Result<(), String> {
    let directory = path.parent().expect("a file is in a directory");
    fs::create_dir_all(directory).and_then(|()| fs::write(path, content)).map_err(at(path))
}

/// Names the file of an error.
fn at(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_and_those_that_lead_nowhere_are_named() {
        let root = std::env::temp_dir().join(format!("squall-book-{}", std::process::id()));
        let out = root.join("out");
        let with = |page: &str| {
            write(&root.join("a/b.md"), page.as_bytes()).unwrap();
            build(&root, &out)
        };
        write(&root.join("README.md"), b"[b](a/b.md#what-run-does) [web](https://a.b)").unwrap();
        assert_eq!(with("# What `run` does?\n[back](../README.md)"), Ok(2));
        let first = fs::read_to_string(out.join("README.html")).unwrap();
        assert!(first.contains("\"a/b.html#what-run-does\""), "{first}");
        let expected =
            "README.md: there is no heading a/b.md#what-run-does\na/b.md: there is no c.rs";
        assert_eq!(with("# Other\n[c](c.rs)"), Err(expected.to_owned()));
        fs::remove_dir_all(&root).unwrap();
    }
}
