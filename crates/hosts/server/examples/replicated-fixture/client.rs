//! A client program for the fixture, which a description can use instead of HTTP requests.

use std::{io, thread};

use crate::{ABSENT, Id, OK, REFUSED, Request, forward};

/// Performs the operations on the standard input at the node `id`, each on its own thread.
pub(crate) fn run(id: Id) {
    for line in io::stdin().lines().map_while(Result::ok) {
        thread::spawn(move || {
            println!(r#"{{"id":{},{}}}"#, field(&line, "id"), perform(id, &line))
        });
    }
}

/// Performs one operation, and returns the fields of its result.
fn perform(id: Id, line: &str) -> String {
    let method = field(line, "f").to_uppercase();
    let is_read = method == "GET";
    let body = if is_read { "" } else { field(line, "value") };
    let request = Request { method, path: field(line, "key").to_owned(), body: body.to_owned() };

    let response = forward(id, &request);
    match response.status {
        OK if is_read => format!(r#""type":"ok","value":"{}""#, response.body),
        OK => r#""type":"ok""#.to_owned(),
        ABSENT => r#""type":"ok","value":null"#.to_owned(),
        REFUSED => r#""type":"fail""#.to_owned(),
        _ => r#""type":"info""#.to_owned(),
    }
}

/// Returns a field of a flat JSON object, whose values have no commas or escapes.
fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let (_, rest) = line.split_once(&format!("\"{name}\":")).expect("the field exists");
    rest.split([',', '}']).next().unwrap_or(rest).trim_matches([' ', '"'])
}
