//! One function of a program, and its name in Go, C, C++ or Rust.

use cpp_demangle::{DemangleOptions, Symbol};
use squall_system::Digest;

use crate::abi::Address;

/// The opcode and the length of a `call` with a relative target.
const CALL: u8 = 0xe8;
const CALL_BYTES: usize = 5;

pub(crate) struct Function {
    pub(crate) entry: Address,
    pub(super) len: u64,
    /// The name. For C++, it is still mangled, because demangling all names would take seconds.
    pub(super) symbol: String,
    /// A hash of the symbol, which is the same in every build.
    pub(crate) id: u64,
    /// A hash of its package in Go, or of its module in Rust.
    pub(super) package_id: Option<u64>,
    pub(super) origin: Origin,
}

/// The author of a function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Application,
    /// The language's standard library or its compiler.
    Runtime,
    /// The name only serves to describe an address, because the file is stripped, or because this
    /// is the part of a function that the compiler has moved away as unlikely to run.
    Unknown,
}

impl Function {
    pub(super) fn new(entry: Address, len: u64, symbol: String, origin: Origin) -> Self {
        let id = Digest::new().add_bytes(symbol.as_bytes()).finish();
        let package_id =
            package(&symbol).map(|name| Digest::new().add_bytes(name.as_bytes()).finish());
        Function { entry, len, symbol, id, package_id, origin }
    }

    /// Returns the qualified name, without any parameters.
    pub(crate) fn name(&self) -> String {
        let options = DemangleOptions::new().no_params().no_return_type();
        if self.symbol.starts_with("_Z")
            && let Ok(symbol) = Symbol::new(self.symbol.as_bytes())
            && let Ok(name) = symbol.demangle_with_options(&options)
        {
            return name;
        }
        self.symbol.clone()
    }

    /// Returns whether `name` is the qualified name, or some of its last components.
    pub(super) fn is_called(&self, name: &str) -> bool {
        // Rule out most functions without demangling them.
        let may_match = if self.symbol.starts_with("_Z") {
            let path = name.split(['<', '(', '[', '{']).next().unwrap_or(name);
            let last = path.rsplit([':', '~']).next().unwrap_or(path);
            last.starts_with("operator") || self.symbol.contains(last)
        } else {
            self.symbol.ends_with(name)
        };
        if !may_match {
            return false;
        }

        match self.name().strip_suffix(name) {
            Some(qualifier) => qualifier.is_empty() || qualifier.ends_with(['.', '/', ':']),
            None => false,
        }
    }

    /// Returns the organization that has published a Go function, as in `go.etcd.io` or
    /// `github.com/nats-io`.
    pub(super) fn publisher(&self) -> &str {
        let path = package(&self.symbol).unwrap_or_default();
        let is_shared_host = ["git", "bitbucket"].iter().any(|host| path.starts_with(host));
        match path.match_indices('/').nth(usize::from(is_shared_host)) {
            Some((end, _)) => &path[..end],
            None => path,
        }
    }

    /// Returns the targets of the direct calls in the function, whose body is at the start of `code`.
    /// Other bytes can look like a call, but hardly ever like one to the entry of a function.
    pub(super) fn callees(&self, code: &[u8]) -> Vec<Address> {
        let body = &code[..code.len().min(self.len as usize)];
        let mut callees = Vec::new();
        for (offset, opcode) in body.iter().enumerate() {
            if *opcode == CALL
                && let Some(distance) = body[offset + 1..].first_chunk()
            {
                let next = self.entry.wrapping_add((offset + CALL_BYTES) as u64);
                callees.push(next.wrapping_add_signed(i32::from_le_bytes(*distance).into()));
            }
        }
        callees
    }
}

/// Returns the Go package of a function, or its two outermost modules or namespaces. A function of C
/// has none.
pub(super) fn package(name: &str) -> Option<&str> {
    let name = name.trim_start_matches(['<', '&']).trim_start_matches("mut ");
    let path = name.split(['<', '[', '(', ' ']).next()?;
    if let Some((end, _)) = path.match_indices("::").take(2).last() {
        return Some(&path[..end]);
    }

    let last = path.rfind('/').unwrap_or(0);
    Some(&path[..last + path[last..].find('.')?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_may_omit_whole_components() {
        for (symbol, name, is_match) in [
            ("example.com/kv/wal.(*Log).Sync", "(*Log).Sync", true),
            ("example.com/kv/wal.(*Log).Sync", "wal.(*Log).Sync", true),
            ("example.com/kv/wal.(*Log).fSync", "Sync", false),
            ("_ZN2kv3Log4syncEi", "Log::sync", true),
            ("_ZN2kv3LogD2Ev", "kv::Log::~Log", true),
            ("_ZN2kv3Log4syncEi", "og::sync", false),
        ] {
            let function = Function::new(0, 1, symbol.to_owned(), Origin::Application);
            assert_eq!(function.is_called(name), is_match, "{symbol} {name}");
        }
    }

    #[test]
    fn package_ignores_receivers_and_type_arguments() {
        for (name, expected) in [
            ("example.com/kv/wal.(*Log).Sync", Some("example.com/kv/wal")),
            ("main.Map[example.com/kv.Key].func1", Some("main")),
            ("<kv::wal::Log as core::ops::Drop>::drop", Some("kv::wal")),
            ("kv::sync<std::string>", Some("kv")),
            ("raft_run", None),
        ] {
            assert_eq!(package(name), expected);
        }
    }
}
