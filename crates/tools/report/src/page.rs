//! How does the file come about? Markup, style and script are files of `page/`; the run is put into
//! the places that they leave.

use std::io::{self, Write};

use squall_system::Digest;
use squall_trace::hash_text;

use crate::compared::Compared;
use crate::document::{comparison, document};
use crate::pack::pack;
use crate::subject::Subject;

/// The markup. `{name}` is a place that is filled.
const MARKUP: &str = include_str!("../page/page.html");

const STYLE: &str = include_str!("../page/page.css");

/// The script, in the order in which it is read: each file needs only those before it to begin.
const SCRIPT: [&str; 19] = [
    include_str!("../page/words.js"),
    include_str!("../page/run.js"),
    include_str!("../page/axis.js"),
    include_str!("../page/pen.js"),
    include_str!("../page/lanes.js"),
    include_str!("../page/curve.js"),
    include_str!("../page/messages.js"),
    include_str!("../page/faults.js"),
    include_str!("../page/operations.js"),
    include_str!("../page/violation.js"),
    include_str!("../page/twin.js"),
    include_str!("../page/picture.js"),
    include_str!("../page/overview.js"),
    include_str!("../page/query.js"),
    include_str!("../page/table.js"),
    include_str!("../page/panel.js"),
    include_str!("../page/page.js"),
    include_str!("../page/keys.js"),
    include_str!("../page/main.js"),
];

/// Writes the page of a run or a history: one file that needs nothing but a browser, and forbids it
/// the network.
///
/// # Errors
///
/// What `out` errs with.
pub fn write_page(subject: &Subject, out: &mut dyn Write) -> io::Result<()> {
    let title = format!("{} {}: {}", subject.verdict, subject.name, subject.sentence);
    write(&title, &document(subject), out)
}

/// Writes a page with two runs, one below the other: what they have in common, and where they part.
///
/// # Errors
///
/// What `out` errs with.
pub fn write_comparison(a: &Subject, b: &Subject, out: &mut dyn Write) -> io::Result<()> {
    let compared = Compared::of(a, b);
    let title = format!("{} and {}: {}", a.name, b.name, compared.sentence);
    write(&title, &comparison(a, b, compared), out)
}

/// Fills the places of the markup.
fn write(title: &str, document: &str, out: &mut dyn Write) -> io::Result<()> {
    let data = pack(document);
    // Only a script that names this number may run. It depends on the content of the run, so no
    // value in the run can contain it.
    let nonce = hash_text(Digest::new().bytes(data.as_bytes()).finish());
    let mut rest = MARKUP;
    while let Some((before, behind)) = rest.split_once('{') {
        let (name, after) = behind.split_once('}').expect("a place in the markup is closed");
        out.write_all(before.as_bytes())?;
        match name {
            "title" => out.write_all(escaped(title).as_bytes())?,
            "nonce" => out.write_all(nonce.as_bytes())?,
            "style" => out.write_all(STYLE.as_bytes())?,
            "script" => SCRIPT.iter().try_for_each(|file| out.write_all(file.as_bytes()))?,
            "data" => out.write_all(data.as_bytes())?,
            _ => panic!("the markup has no place {name}"),
        }
        rest = after;
    }
    out.write_all(rest.as_bytes())
}

/// A text that markup does not take for markup.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_itself_is_small() {
        let bytes =
            MARKUP.len() + STYLE.len() + SCRIPT.iter().map(|file| file.len()).sum::<usize>();
        assert!(bytes < 120_000, "markup, style and script have {bytes} bytes");
    }
}
