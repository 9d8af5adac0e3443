//! The host's part in a run: the files that it shows, and the record of those that were used.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use squall_linux::{Mounts, Source, can_fix_addresses, shown_permissions, shows_modification_time};

use crate::calibration::checksum_of;
use crate::description::Description;
use crate::inputs::{CHECKSUM, ENTRIES, Inputs, KERNEL, MODIFIED, PROCESSOR};
use crate::layout::{HERE, LINKS, PREFIX, TREES, below};

impl Mounts for Description {
    fn source(&self, path: &str) -> Source {
        if [LINKS, PREFIX, TREES].contains(&path) {
            return Source::Directory;
        }
        if let Some(program) = below(path, LINKS).and_then(|name| self.layout.installation(name)) {
            return Source::Link(program.path);
        }
        self.layout
            .host_path(path)
            .map_or(Source::Missing, |host| Source::Host(host.display().to_string()))
    }

    // The JVM compares its class path with the real paths from which its archive was built.
    fn primary_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        match below(path, &self.layout.here.to_string_lossy()) {
            Some(rest) => format!("{HERE}/{rest}").into(),
            None => path.into(),
        }
    }

    fn launch_path(&self, path: &str) -> Option<String> {
        let program = self.layout.installation(below(path, LINKS)?)?;
        program.needs_launch_path.then_some(program.path)
    }

    fn has_programs(&self, entry: &str) -> bool {
        self.layout.reaches_into(entry)
            || self.programs.values().any(|program| program.starts_with(entry))
    }
}

/// Describes the inputs of a run that has used these `paths`, each with whether it was read.
pub(crate) fn describe_inputs(description: &Description, paths: &BTreeMap<String, bool>) -> Inputs {
    let mut inputs = Inputs::new();
    for (path, was_read) in paths {
        let facts = match description.source(path) {
            Source::Host(host) => match describe_file(&host, *was_read) {
                Ok(facts) => facts,
                Err(error) if error.kind() == io::ErrorKind::NotFound => vec!["missing".to_owned()],
                Err(error) => vec![error.kind().to_string()],
            },
            Source::Link(target) => vec![format!("link to {target}")],
            Source::Missing => vec!["missing".to_owned()],
            Source::Directory => continue,
        };
        inputs.insert(path.clone(), facts);
    }

    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    for (name, fact) in [
        ("address randomization", if can_fix_addresses() { "off" } else { "on" }),
        ("the description", &format!("checksum {:08x}", description.checksum())),
        (KERNEL, &kernel),
    ] {
        inputs.insert(name.to_owned(), vec![fact.trim().to_owned()]);
    }
    inputs.insert(PROCESSOR.to_owned(), identify_processor());
    inputs
}

/// Returns the name and the features of the processor. The name alone isn't enough, because a cloud
/// gives the same one to several generations.
fn identify_processor() -> Vec<String> {
    let processors = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let fields = ["model name\t:", "flags\t\t:"].map(|label| {
        let value = processors.lines().find_map(|line| line.strip_prefix(label));
        value.unwrap_or_default().trim().to_owned()
    });
    Vec::from(fields)
}

fn describe_file(path: &str, was_read: bool) -> io::Result<Vec<String>> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.is_symlink() {
        return Ok(vec![format!("link to {}", fs::read_link(path)?.display())]);
    }

    let mut facts = Vec::new();
    if metadata.is_dir() {
        facts.push("directory".to_owned());
        if was_read {
            let entries = fs::read_dir(path)?.flatten();
            let names: BTreeSet<_> =
                entries.map(|entry| entry.file_name().into_encoded_bytes()).collect();
            let checksum = crc32fast::hash(&Vec::from_iter(names).join(&0));
            facts.push(format!("{ENTRIES} {checksum:08x}"));
        }
        return Ok(facts);
    }

    facts.push(format!("{} bytes", metadata.len()));
    facts.push(format!("mode {:o}", shown_permissions(metadata.mode())));
    if shows_modification_time(path) {
        facts.push(format!("{MODIFIED} {}", metadata.mtime()));
    }
    if was_read && metadata.is_file() {
        // A forged cache may name a file in `/proc`. Those claim to be empty, and some never end.
        let checksum = if metadata.len() == 0 { 0 } else { checksum_of(Path::new(path))? };
        facts.push(format!("{CHECKSUM} {checksum:08x}"));
    }
    Ok(facts)
}
