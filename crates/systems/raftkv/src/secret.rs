//! Reads secrets from files.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Reads a token of at least 16 bytes from `path`, ignoring surrounding whitespace. `option` is the
/// flag to name in errors.
pub(crate) fn token(option: &str, path: &Path) -> Result<Vec<u8>, String> {
    private(option, path)?;
    let wrong = |reason: String| format!("{option} {}: {reason}", path.display());
    let token = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
    match token.trim_ascii() {
        short if short.len() < 16 => {
            Err(wrong(format!("{} bytes; expected at least 16", short.len())))
        }
        token => Ok(token.to_vec()),
    }
}

/// Reads a token like [`token`], and checks that it can be sent in an HTTP header.
pub(crate) fn bearer_token(option: &str, path: &Path) -> Result<String, String> {
    let text = String::from_utf8(token(option, path)?).ok();
    text.filter(|text| text.chars().all(|c| c.is_ascii_graphic())).ok_or_else(|| {
        format!("{option} {}: expected printable characters without spaces", path.display())
    })
}

/// Rejects a secret file that all users of the machine can access.
pub(crate) fn private(option: &str, path: &Path) -> Result<(), String> {
    let (path, metadata) = (path.display(), std::fs::metadata(path));
    let mode = metadata.map_err(|error| format!("{option} {path}: {error}"))?.permissions().mode();
    if mode & 0o007 == 0 {
        return Ok(());
    }
    Err(format!("{option} {path}: every user can read or change it; expected mode 0600"))
}
