//! Reads the manifests and the lock file of an existing Cargo project.
//!
//! `cargo metadata` has the same facts, but it may first download the project's toolchain and
//! dependencies, and rewrite its lock file.

use std::fs;
use std::path::{Path, PathBuf};

use toml::Value;

use crate::printing::output::CommandError;

/// A directory with a `Cargo.toml`.
pub(super) struct Manifest {
    /// The canonical path of the directory.
    pub(super) directory: PathBuf,
    contents: Value,
}

/// The version of a dependency, as far as the project's files tell.
pub(super) enum Version {
    /// The version in `Cargo.lock`.
    Locked(String),
    /// The requirement in `Cargo.toml`, such as `^0.9`.
    Required(String),
}

impl Manifest {
    /// Reads the manifest in a canonical `directory`, if there is one.
    pub(super) fn read(directory: &Path) -> Result<Option<Manifest>, CommandError> {
        let contents = read_toml(&directory.join("Cargo.toml"))?;
        Ok(contents.map(|contents| Manifest { directory: directory.to_owned(), contents }))
    }

    /// Returns the packages in or below a canonical `directory` that depend on `library`, sorted by path.
    /// It doesn't look inside such a package, where any others would be its examples or tests.
    pub(super) fn dependents(directory: &Path, library: &str) -> Vec<Manifest> {
        // A broken manifest or an unreadable directory may be the fixture of a test.
        if let Ok(Some(manifest)) = Manifest::read(directory)
            && manifest.depends_on(library)
        {
            return vec![manifest];
        }

        let mut children = Vec::new();
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_foreign = name.starts_with('.') || ["target", "vendor"].contains(&&*name);
            if !is_foreign && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                children.push(entry.path());
            }
        }

        children.sort();
        children.iter().flat_map(|child| Manifest::dependents(child, library)).collect()
    }

    /// Returns the name of the package, or `None` if the manifest only defines a workspace.
    pub(super) fn package_name(&self) -> Option<&str> {
        self.contents.get("package")?.get("name")?.as_str()
    }

    /// Returns the manifest of this package's workspace, which may be the package's own.
    pub(super) fn workspace_root(&self) -> Result<Manifest, CommandError> {
        for directory in self.directory.ancestors() {
            if let Some(root) = Manifest::read(directory)?
                && root.has_in_workspace(&self.directory)
            {
                return Ok(root);
            }
        }
        Ok(Manifest { directory: self.directory.clone(), contents: self.contents.clone() })
    }

    /// Returns whether this manifest defines a workspace that doesn't exclude the `package` below it.
    fn has_in_workspace(&self, package: &Path) -> bool {
        let Some(workspace) = self.contents.get("workspace") else { return false };
        let mut excluded = elements(workspace.get("exclude")).iter().filter_map(Value::as_str);
        !excluded.any(|path| package.starts_with(self.directory.join(path)))
    }

    pub(super) fn depends_on(&self, library: &str) -> bool {
        self.dependency(library).is_some()
    }

    /// Returns the name by which the package's code refers to `library`.
    pub(super) fn crate_name(&self, library: &str) -> String {
        self.dependency(library).map_or(library, |(key, _)| key).replace('-', "_")
    }

    /// Returns the key and the value of the dependency on `library`. It may have been renamed, or be a
    /// fork that has been given the library's name.
    fn dependency(&self, library: &str) -> Option<(&String, &Value)> {
        let mut dependencies = self.contents.get("dependencies")?.as_table()?.iter();
        dependencies
            .find(|(key, value)| *key == library || string(value, "package") == Some(library))
    }

    /// Returns the version of `library` that this package uses, given the `root` of its workspace.
    pub(super) fn version_of(
        &self,
        library: &str,
        root: &Manifest,
    ) -> Result<Option<Version>, CommandError> {
        let mut declaration = None;
        if let Some((key, value)) = self.dependency(library) {
            let is_inherited = value.get("workspace").is_some();
            declaration = if is_inherited { root.shared_dependency(key) } else { Some(value) };
        }

        let package = declaration.and_then(|value| string(value, "package")).unwrap_or(library);
        if let Some(lock) = read_toml(&root.directory.join("Cargo.lock"))?
            && let Some(version) = self.locked_version(&lock, package)
        {
            return Ok(Some(Version::Locked(version.to_owned())));
        }

        let requirement = declaration.and_then(|value| value.as_str().or(string(value, "version")));
        Ok(requirement.map(|text| Version::Required(text.to_owned())))
    }

    fn shared_dependency(&self, key: &str) -> Option<&Value> {
        self.contents.get("workspace")?.get("dependencies")?.get(key)
    }

    fn locked_version<'a>(&self, lock: &'a Value, dependency: &str) -> Option<&'a str> {
        let packages = elements(lock.get("package"));
        let mut versions =
            packages.iter().filter(|entry| string(entry, "name") == Some(dependency));
        let first = versions.next()?;
        if versions.next().is_none() {
            return string(first, "version");
        }

        // If there are several, each dependent names its own, as in "openraft 0.9.21".
        let own = packages.iter().find(|entry| string(entry, "name") == self.package_name())?;
        let mut lines = elements(own.get("dependencies")).iter().filter_map(Value::as_str);
        lines.find_map(|line| line.strip_prefix(dependency)?.strip_prefix(' ')?.split(' ').next())
    }
}

/// Parses a TOML file, or returns `None` if it doesn't exist.
fn read_toml(path: &Path) -> Result<Option<Value>, CommandError> {
    if !path.is_file() {
        return Ok(None);
    }

    let text = fs::read_to_string(path).map_err(|error| CommandError::unreadable(path, error))?;
    let table =
        toml::from_str(&text).map_err(|error| CommandError::unreadable(path, error.message()))?;
    Ok(Some(Value::Table(table)))
}

fn string<'a>(table: &'a Value, key: &str) -> Option<&'a str> {
    table.get(key)?.as_str()
}

fn elements(array: Option<&Value>) -> &[Value] {
    array.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
