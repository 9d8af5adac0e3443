//! Turns a command of the description into a program that a kernel can start.

use squall_linux::{Program, ReportDevice, volumes};

use crate::config::Config;
use crate::description::{CommandLine, Subject};
use crate::layout::{DEFAULT_PATH, LINKS};
use crate::template::{MissingFile, Template, Variables};

/// The environment of every program apart from `PATH`, unless the description overrides it.
const ENVIRONMENT: [(&str, &str); 5] = [
    ("ANTITHESIS_SDK_LOCAL_OUTPUT", ReportDevice::Assertions.path()),
    // Make glibc overwrite freed memory, so that a use after free has an effect. It would skip the
    // blocks in a thread's cache.
    ("GLIBC_TUNABLES", "glibc.malloc.perturb=165:glibc.malloc.tcache_count=0"),
    ("HOME", volumes::DATA),
    ("PYTHONUNBUFFERED", "1"),
    ("TMPDIR", "/tmp"),
];

/// A program with everything that it needs to start.
pub(crate) struct Launch {
    pub(crate) program: Program,
    /// The names and contents of the configuration files.
    pub(crate) files: Vec<(String, String)>,
}

impl Config {
    /// Fills in a command, with the description's environment and files.
    pub(crate) fn launch(
        &self,
        command: &CommandLine,
        subject: Subject,
        variables: Variables<'_>,
    ) -> Result<Launch, MissingFile> {
        let description = &self.description;
        let fill = |text: &Template| {
            text.fill(variables, &|placeholder| description.value(subject, placeholder))
        };
        let fill_all = |table: &[(String, Template)]| {
            let entries = table.iter().map(|(name, text)| Ok((name.clone(), fill(text)?)));
            entries.collect::<Result<Vec<_>, MissingFile>>()
        };

        // An argument that a setting leaves empty is omitted, so that a setting can drop a flag.
        let mut arguments = Vec::new();
        for template in &command.arguments {
            let argument = fill(template)?;
            if !argument.is_empty() || template.settings().next().is_none() {
                arguments.push(argument);
            }
        }

        let path = format!("{LINKS}:{}", DEFAULT_PATH.join(":"));
        let mut environment = vec![("PATH".to_owned(), path)];
        environment.extend(ENVIRONMENT.map(|(name, value)| (name.to_owned(), value.to_owned())));
        if !description.raft_events.listed.is_empty() {
            let path = ReportDevice::RaftEvents.path();
            environment.push(("SQUALL_RAFT_EVENTS".to_owned(), path.to_owned()));
        }
        environment.extend(fill_all(&description.environment)?);

        // Many programs find their installation through their name.
        let name = match command.program.file_name() {
            Some(name) if !command.has_path => name.to_owned(),
            _ => command.program.clone().into(),
        };

        let files = fill_all(&description.files)?;
        let program = Program { path: command.program.clone(), name, arguments, environment };
        Ok(Launch { program, files })
    }
}
