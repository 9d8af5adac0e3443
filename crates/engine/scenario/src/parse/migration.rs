//! The migration of case files from format 1.1, in which some keys had other names.

use crate::known_failures::OTHER_FAILURES;
use crate::syntax::source::{Field, Node, Span, Value};

/// Rewrites the tree of a case in format 1.1 to the current keys. Any other tree is left alone.
pub(super) fn migrate_case(root: &mut Node) {
    let version = root.get("squall-case").map(|node| &node.value);
    if !matches!(version, Some(Value::String(version)) if version == "1.1") {
        return;
    }

    rename(root, "budget", "allow");
    if let Some(limits) = field(root, "limits") {
        rename(&mut limits.node, "settle", "recovery-deadline");

        // This key chose between two algorithms that give the same verdict.
        remove(&mut limits.node, "witness");
    }

    // This table listed the checks that a sweep didn't have to exercise, which is now true of all.
    remove(root, "exempt");

    // The other violations that a case tolerates are now a known failure.
    let Some(expect) = field(root, "expect") else { return };
    rename(&mut expect.node, "sig", "signatures");
    if let Some(also) = remove(&mut expect.node, "also")
        && let Value::Table(fields) = &mut root.value
    {
        let span = also.span;
        let text = |text: &str| Value::String(text.to_owned());
        let entry = Value::Table(vec![
            new_field("name", text(OTHER_FAILURES), span),
            new_field("reason", text("The saved run also has these failures."), span),
            Field { name: "signatures".to_owned(), ..also },
        ]);
        fields.push(new_field("failure", Value::List(vec![Node { span, value: entry }]), span));
    }
}

fn new_field(name: &str, value: Value, span: Span) -> Field {
    Field { name: name.to_owned(), span, node: Node { span, value } }
}

fn field<'a>(table: &'a mut Node, key: &str) -> Option<&'a mut Field> {
    let Value::Table(fields) = &mut table.value else { return None };
    fields.iter_mut().find(|field| field.name == key)
}

/// Renames a key. If the table has both names, the old one stays, so that it is reported.
fn rename(table: &mut Node, old: &str, new: &str) {
    if table.get(new).is_none()
        && let Some(field) = field(table, old)
    {
        new.clone_into(&mut field.name);
    }
}

fn remove(table: &mut Node, key: &str) -> Option<Field> {
    let Value::Table(fields) = &mut table.value else { return None };
    let position = fields.iter().position(|field| field.name == key)?;
    Some(fields.remove(position))
}
