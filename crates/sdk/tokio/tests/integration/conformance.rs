//! Runs the portable cases of the server runner's conformance program on the host and in the
//! simulator, and compares their observations.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use squall_portable::{Body, CASES, Host, Report};

use crate::script::script;

/// Runs a case in a new directory, and returns the values that it observes.
async fn observe(body: Body, directory: PathBuf) -> String {
    fs::create_dir_all(&directory).unwrap();
    let values = Rc::new(RefCell::new(Vec::new()));
    let sink = Rc::clone(&values);
    let report: Box<Report> =
        Box::new(move |_, value| sink.borrow_mut().push(format!("{value:?}")));
    body(Host { directory, report }).await.unwrap();
    values.take().join(" ").replace('"', "")
}

#[test]
fn simulator_does_not_differ_from_linux() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let directory = std::env::temp_dir().join(format!("squall-conformance-{}", std::process::id()));
    let mut problems = Vec::new();
    for &(name, body) in CASES {
        let expected = runtime.block_on(observe(body, directory.clone()));
        fs::remove_dir_all(&directory).unwrap();
        let case = script(move |node, log| async move {
            log.push(observe(body, node.data_dir().join("case")).await);
            Ok(())
        });
        let run = case.run();
        if run.log.first() != Some(&expected) {
            problems
                .push(format!("{name}: expected {expected}, found {:?} {:?}", run.log, run.exits));
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}
