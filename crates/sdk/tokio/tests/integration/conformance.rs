//! Runs the portable cases of the server runner's conformance program on the host and in the
//! simulator, and compares their observations.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use squall_portable::{Host, Report};

use crate::script::script;

/// Declares a module in which the cases use the sockets of `$net`.
macro_rules! cases_on {
    ($module:ident, $($net:ident)::+) => {
        mod $module {
            use super::*;

            pub(super) mod cases {
                squall_portable::cases!($($net)::+);
            }

            /// Runs the case at `index` in a new directory, and returns the values that it observes.
            pub(super) async fn observe(index: usize, directory: PathBuf) -> String {
                fs::create_dir_all(&directory).unwrap();
                let values = Rc::new(RefCell::new(Vec::new()));
                let sink = Rc::clone(&values);
                let report: Box<Report> =
                    Box::new(move |_, value| sink.borrow_mut().push(format!("{value:?}")));
                let (_, body) = cases::CASES[index];
                body(Host { directory, report }).await.unwrap();
                values.take().join(" ").replace('"', "")
            }
        }
    };
}

cases_on!(native, tokio::net);
cases_on!(simulated, squall_tokio::net);

#[test]
fn simulator_does_not_differ_from_linux() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let directory = std::env::temp_dir().join(format!("squall-conformance-{}", std::process::id()));
    let mut problems = Vec::new();
    for (index, (name, _)) in simulated::cases::CASES.iter().enumerate() {
        let expected = runtime.block_on(native::observe(index, directory.clone()));
        fs::remove_dir_all(&directory).unwrap();
        let case = script(move |node, log| async move {
            log.push(simulated::observe(index, node.data_dir().join("case")).await);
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
