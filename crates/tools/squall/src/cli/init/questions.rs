//! The interactive prompts of `squall init`. Each answer corresponds to a flag.

use std::io::{self, BufRead, IsTerminal, Write};

use super::{InitArgs, NAME, dependency_source, parse_crate_name, workflow};
use crate::cli::output::{self, CommandError};
use crate::cli::{format, program};

/// The first prompt, which is answered with a number.
const FIRST_PROMPT: &str = "What do you want to test?\n  1  Squall's reference Raft node\n  2  your own Raft \
     implementation, in Rust\n  3  histories recorded by your own tests, in any language";

/// Prompts for the arguments if none were given and this is an interactive terminal; otherwise
/// returns them unchanged.
pub(super) fn prompt_if_interactive(args: InitArgs) -> Result<InitArgs, CommandError> {
    let has_flags = args.system.is_some() || args.histories || args.squall.is_some();
    if has_flags || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(args);
    }
    let args = prompt(args, &mut io::stdin().lock(), &mut io::stderr())?;
    output::eprint_line(&format!(
        "\nEquivalent command: {} init{}\n",
        program::command(),
        flags(&args)
    ));
    Ok(args)
}

fn prompt(
    mut args: InitArgs,
    input: &mut dyn BufRead,
    output: &mut dyn Write,
) -> Result<InitArgs, CommandError> {
    let mut ask = |question: &str, check: &dyn Fn(&str) -> Result<(), String>| loop {
        let mut line = String::new();
        // A failure to show the prompt is harmless; end of input is handled below.
        let _ = write!(output, "{question}: ").and_then(|()| output.flush());
        if input.read_line(&mut line).unwrap_or_default() == 0 {
            return Err(CommandError::bad_input("unexpected end of input; nothing was written"));
        }
        match check(line.trim()) {
            Ok(()) => return Ok(line.trim().to_owned()),
            Err(reason) => _ = writeln!(output, "{}", format::wrap(&reason, 0, 2)),
        }
    };
    let message_of = |error: CommandError| error.message;
    let is_subject = |text: &str| match ["1", "2", "3"].contains(&text) {
        true => Ok(()),
        false => Err("Enter a number from 1 to 3.".to_owned()),
    };
    let is_repository = |text: &str| workflow("", text).map(drop).map_err(message_of);
    match &*ask(&format!("{FIRST_PROMPT}\n1, 2 or 3"), &is_subject)? {
        "2" => {
            let is_name = |text: &str| match text {
                "" => Ok(()),
                name => parse_crate_name(name).map(drop),
            };
            let name = ask(&format!("Name of the new crate [{NAME}]"), &is_name)?;
            args.system = Some(if name.is_empty() { NAME.to_owned() } else { name });
            let is_source =
                |text: &str| dependency_source(Some(text)).map(drop).map_err(message_of);
            let question = "Source of the squall dependency (local path, git URL or version)";
            args.squall = Some(ask(question, &is_source)?);
        }
        "3" => {
            args.histories = true;
            args.squall = Some(ask("Git URL that CI installs squall from", &is_repository)?);
        }
        _ => {
            let question = "Git URL that CI installs squall from [leave empty for no CI]";
            let address = ask(question, &|text| match text {
                "" => Ok(()),
                address => is_repository(address),
            })?;
            args.squall = Some(address).filter(|address| !address.is_empty());
        }
    }
    Ok(args)
}

/// Returns the command-line flags that are equivalent to `args`.
fn flags(args: &InitArgs) -> String {
    let named = |flag: &str, value: &Option<String>| {
        value
            .as_ref()
            .map_or(String::new(), |value| format!(" --{flag} {}", format::shell_quote(value)))
    };
    let histories = if args.histories { " --histories" } else { "" };
    let directory = args.directory.as_ref().map_or(String::new(), |directory| {
        format!(" {}", format::shell_quote(&directory.display().to_string()))
    });
    named("system", &args.system) + histories + &named("squall", &args.squall) + &directory
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(answers: &str) -> (Result<InitArgs, CommandError>, String) {
        let mut printed = Vec::new();
        let args = prompt(InitArgs::default(), &mut answers.as_bytes(), &mut printed);
        (args, String::from_utf8(printed).expect("UTF-8"))
    }

    #[test]
    fn answers_become_flags() {
        assert_eq!(flags(&asked("1\n\n").0.expect("answered")), "");
        let (args, printed) = asked("2\nMy Raft\noar-raft\n1.2\n");
        assert_eq!(flags(&args.expect("answered")), " --system oar-raft --squall 1.2");
        assert!(printed.contains("expected a crate name"), "{printed}");
        let (args, printed) = asked("4\n3\nnowhere\n");
        assert!(args.is_err_and(|error| error.message.contains("nothing was written")));
        assert!(printed.contains("from 1 to 3") && printed.contains("not a URL"), "{printed}");
    }
}
