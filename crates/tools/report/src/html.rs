//! Writes HTML reports.
//!
//! A report is an HTML template with the style sheet, the script and the run's data inlined. The
//! data is compressed with gzip, which browsers can decompress natively, and encoded as base64, so
//! that no value from a run can be interpreted as markup.

use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use flate2::Compression;
use flate2::write::GzEncoder;
use squall_system::Digest;
use squall_trace::format_hash;

use crate::document::build_document;
use crate::input::ReportInput;

/// The HTML template, in which `{name}` is a placeholder.
const TEMPLATE: &str = include_str!("../page/page.html");

const STYLE: &str = include_str!("../page/page.css");

/// The JavaScript files of the report, which are concatenated into one module in this order.
/// Top-level code in each file may refer only to earlier files.
const SCRIPT: [&str; 21] = [
    include_str!("../page/format.js"),
    include_str!("../page/history.js"),
    include_str!("../page/run.js"),
    include_str!("../page/axis.js"),
    include_str!("../page/pen.js"),
    include_str!("../page/lanes.js"),
    include_str!("../page/messages.js"),
    include_str!("../page/faults.js"),
    include_str!("../page/operations.js"),
    include_str!("../page/violation.js"),
    include_str!("../page/timeline.js"),
    include_str!("../page/overview.js"),
    include_str!("../page/query.js"),
    include_str!("../page/table.js"),
    include_str!("../page/panel.js"),
    include_str!("../page/cluster.js"),
    include_str!("../page/server.js"),
    include_str!("../page/address.js"),
    include_str!("../page/page.js"),
    include_str!("../page/input.js"),
    include_str!("../page/main.js"),
];

/// Writes the HTML report for a run or a history.
///
/// The report is a single self-contained file. Its content security policy blocks all network
/// access.
///
/// # Errors
///
/// Returns any I/O error from `out`.
pub fn write_report(input: &ReportInput, out: &mut dyn Write) -> io::Result<()> {
    let title = format!("{} {}: {}", input.verdict, input.name, input.reason);
    let data = compress_and_encode(&build_document(input));

    // The content security policy allows only scripts with this nonce. It is a hash of the run's
    // data, which keeps the output deterministic and means that no value in the run can contain it.
    let nonce = format_hash(Digest::new().add_bytes(data.as_bytes()).finish());

    let mut rest = TEMPLATE;
    while let Some((before, behind)) = rest.split_once('{') {
        let (name, after) =
            behind.split_once('}').expect("every placeholder in the template is closed");
        out.write_all(before.as_bytes())?;
        match name {
            "title" => out.write_all(escape_html(&title).as_bytes())?,
            "nonce" => out.write_all(nonce.as_bytes())?,
            "style" => out.write_all(STYLE.as_bytes())?,
            "script" => SCRIPT.iter().try_for_each(|file| out.write_all(file.as_bytes()))?,
            "data" => out.write_all(data.as_bytes())?,
            _ => panic!("unknown placeholder `{name}` in the template"),
        }
        rest = after;
    }
    out.write_all(rest.as_bytes())
}

/// Escapes `text` for use as HTML text content.
fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Compresses `text` with gzip and encodes it as base64. The output is deterministic.
pub(crate) fn compress_and_encode(text: &str) -> String {
    // The default level makes a large report a fifth smaller, but takes over twice as long.
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(3));
    encoder.write_all(text.as_bytes()).expect("writing to a Vec cannot fail");
    BASE64_STANDARD.encode(encoder.finish().expect("writing to a Vec cannot fail"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_assets_are_small() {
        let bytes =
            TEMPLATE.len() + STYLE.len() + SCRIPT.iter().map(|file| file.len()).sum::<usize>();
        assert!(bytes < 180_000, "the template, style sheet and script total {bytes} bytes");
    }
}
