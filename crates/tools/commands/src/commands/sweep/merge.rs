//! The `squall sweep merge` command, which combines the saved results of a sweep's shards.

use std::io;
use std::path::{Path, PathBuf};

use squall_sweep::record_set::RecordError;
use squall_sweep::{EarlyEnd, MergeScope, RecordSet, SweepManifest};

use super::args::MergeArgs;
use super::result;
use crate::printing::output::{self, Color, CommandError};
use crate::storage::sweep_store;

/// Runs `squall sweep merge` and returns its exit code.
pub(crate) fn merge(args: &MergeArgs, color: Color) -> Result<u8, CommandError> {
    // An error must not leave the reports of an earlier sweep in place.
    let path =
        args.manifest.clone().unwrap_or_else(|| args.from[0].join(sweep_store::MANIFEST_FILE));
    args.reports.prepare_outputs(None, &[&args.from[..], std::slice::from_ref(&path)].concat())?;
    args.reports.remove_old_files(None);

    if args.manifest.is_none() && !path.is_file() {
        return Err(CommandError::bad_input(format!(
            "cannot find {}; specify the manifest with --manifest",
            path.display()
        )));
    }
    let manifest = sweep_store::read_manifest_file(&path)?;
    super::manifest::check_same_programs(&manifest)?;

    let set = read(&manifest, &args.from)?;
    for refused in set.rejected_records() {
        output::eprint_line(&format!("warning: {refused}; ignoring it"));
    }

    let chunks = manifest.execution_order();
    let all = chunks.len();
    let complete = chunks.iter().filter(|chunk| set.is_complete(**chunk)).count();
    let early_end = args.allow_partial.then(|| EarlyEnd {
        reason: format!("only {complete} of {all} chunks are complete (--allow-partial)"),
        counted_chunks: all,
    });
    let resume = result::resume_command(&manifest, &path, &args.from[0]);
    let scope = MergeScope { chunks: &chunks, early_end, resume };
    let summary = result::summarize(&set, &scope, &args.from, &args.reports);

    if args.from[0].is_dir() {
        result::write_reports(&args.from[0], &summary, args.detail);
    }
    args.reports.write(&summary, true);

    let format = args.result.format;
    let color = color.on_stdout();
    output::print_result(&result::format_sweep_summary(&summary, format, args.detail, color))?;
    Ok(summary.verdict.exit_code())
}

/// Reads sweep results from the given directories, files and stdin. Fails if any belong to a
/// different sweep manifest, since that suggests the wrong files were collected.
fn read<'a>(manifest: &'a SweepManifest, from: &[PathBuf]) -> Result<RecordSet<'a>, CommandError> {
    let mut set = RecordSet::new(manifest);
    for path in from {
        if path == Path::new("-") {
            set.read_records("stdin", io::stdin().lock()).map_err(|error| {
                CommandError::environment(format!("cannot read stdin: {error}"))
            })?;
        } else if path.is_file() {
            sweep_store::load_file(path, &mut set)?;
        } else {
            sweep_store::load(path, &mut set)?;
        }
    }

    let mut rejected = set.rejected_records().iter();
    match rejected.find(|refused| matches!(refused.reason, RecordError::OtherManifest(_))) {
        Some(refused) => {
            Err(CommandError::bad_input(format!("{refused} (expected manifest {})", manifest.id)))
        }
        None => Ok(set),
    }
}
