//! Secrets in files. A file that every user of the machine can read holds no secret, and is refused.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Reads the token in the file that `option` names: at least 16 bytes, without the blanks around them.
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

/// The same for a token that travels in an HTTP header.
pub(crate) fn bearer_token(option: &str, path: &Path) -> Result<String, String> {
    let text = String::from_utf8(token(option, path)?).ok();
    text.filter(|text| text.chars().all(|c| c.is_ascii_graphic())).ok_or_else(|| {
        format!("{option} {}: expected printable characters without spaces", path.display())
    })
}

/// Refuses a file with a secret that every user of this machine can read.
pub(crate) fn private(option: &str, path: &Path) -> Result<(), String> {
    let (path, metadata) = (path.display(), std::fs::metadata(path));
    let mode = metadata.map_err(|error| format!("{option} {path}: {error}"))?.permissions().mode();
    if mode & 0o007 == 0 {
        return Ok(());
    }
    Err(format!("{option} {path}: every user can read or change it; expected mode 0600"))
}
