//! Renders a sweep summary as a standalone HTML page, by converting the Markdown report.

use std::collections::BTreeMap;

use pulldown_cmark::{CowStr, Event, Options, Parser, html::push_html};

use crate::markdown::markdown;
use crate::summary::{SweepSummary, SweepVerdict};

/// The start of the page. Its content security policy forbids scripts and external resources.
const PAGE_HEADER: &str = include_str!("html/before.html");

/// The raw HTML that the Markdown report itself emits. Any other HTML comes from untrusted data and
/// is escaped.
const TRUSTED_HTML: [&str; 3] = ["<details>", "<details open>", "</details>"];

/// Renders the summary as an HTML page. `pages` maps signatures to the URLs of their failure
/// reports, which become links.
#[must_use]
pub fn html(summary: &SweepSummary, pages: &BTreeMap<String, String>) -> String {
    let (word, class) = match summary.conclusion {
        SweepVerdict::Pass => ("PASS", "pass"),
        SweepVerdict::Failure | SweepVerdict::Nondeterminism => ("FAIL", "fail"),
        _ => ("INCONCLUSIVE", "open"),
    };
    let names: Vec<&str> = summary.scenarios.iter().map(|one| &*one.name).collect();
    let title = format!("{word} squall sweep {}", names.join(" "));
    let mut page = PAGE_HEADER.replace("{class}", class).replace("{title}", &escape_html(&title));
    let report = markdown(summary);
    let events = Parser::new_ext(&report, Options::ENABLE_TABLES).map(|event| match event {
        Event::Html(text) if TRUSTED_HTML.iter().any(|own| text.starts_with(own)) => {
            Event::Html(text)
        }
        Event::Html(text) | Event::InlineHtml(text) => Event::Text(text),
        Event::Code(text) => match pages.get(&*text) {
            Some(page) => Event::InlineHtml(link(page, &text)),
            None => Event::Code(text),
        },
        other => other,
    });
    push_html(&mut page, events);
    page.push_str("</main>\n");
    page
}

fn link(page: &str, text: &str) -> CowStr<'static> {
    format!("<a href=\"{}\"><code>{}</code></a>", escape_html(page), escape_html(text)).into()
}

/// Escapes text for use in HTML content or a quoted attribute.
fn escape_html(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}
