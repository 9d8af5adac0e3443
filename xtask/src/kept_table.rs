//! Measured tables that are kept beside the planted flaws. Each is between two lines that name it.

use crate::process;

/// The file that they are in.
const FILE: &str = "crates/systems/bugs/README.md";

/// Puts a table in the place of the old one.
/// Fails if the file has no place for it.
pub(crate) fn keep(name: &str, table: &str) -> Result<(), String> {
    let path = process::root().join(FILE);
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{FILE}: {error}"))?;
    let text = between(&text, name, table).ok_or(format!("{FILE} has no place for {name}"))?;
    std::fs::write(&path, text).map_err(|error| format!("{FILE}: {error}"))
}

fn between(text: &str, name: &str, table: &str) -> Option<String> {
    let (first, last) = (format!("<!-- {name} -->\n"), format!("<!-- /{name} -->\n"));
    let (before, rest) = text.split_once(&first)?;
    let (_, after) = rest.split_once(&last)?;
    Some(format!("{before}{first}{table}{last}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_takes_the_place_of_the_old_one() {
        let text = "a\n<!-- cost -->\nold\n<!-- /cost -->\nb\n";
        let expected = text.replace("old", "new");
        assert_eq!(between(text, "cost", "new\n"), Some(expected));
        assert_eq!(between(text, "size", "new\n"), None);
    }
}
