//! The code and the functions of a program or a shared library.
//!
//! A Go program lists its functions in a table that survives stripping. Any other file needs its ELF
//! symbols. All addresses are those in the file, before the loader has moved it.

mod function;
mod go;
mod native;
mod unwind;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use memmap2::Mmap;
use object::{Object, ObjectSection};
use squall_system::Digest;

use super::elf::Elf;
use super::memory::Memory;
use super::sys;
use crate::abi::Address;
pub(crate) use function::Function;
use function::Origin;
pub(crate) use go::GoRuntime;
pub(crate) use unwind::Frame;

/// The names of the libraries that belong to a language, and not to a server.
const RUNTIME_LIBRARIES: [&str; 9] =
    ["ld-", "libc.", "libc++", "libm.", "libpthread", "libstdc++", "libgcc", "libjvm", "libpython"];

/// The functions that Go code calls to take a lock or to use a channel.
const GO_SYNCHRONIZATION: [&str; 6] = [
    "sync.(*Mutex)",
    "sync.(*RWMutex)",
    "internal/sync.(*Mutex)",
    "runtime.chansend",
    "runtime.closechan",
    "runtime.select",
];

/// The size below which a random sample includes all of its candidates.
const MIN_SAMPLE: usize = 128;

/// The number of bytes on each side of a loop's address that identify its build.
const CHECKED_BYTES: u64 = 16;

/// An executable file or a shared library. Its functions are read when they are first needed.
pub struct Image {
    /// The name of the file, without its directory.
    name: String,
    bytes: Mmap,
    /// The addresses of the code, and the file offset at which it starts.
    text: Range<Address>,
    text_offset: u64,
    table: OnceLock<FunctionTable>,
    sites: OnceLock<StallSites>,
}

struct FunctionTable {
    /// Sorted by address.
    functions: Vec<Function>,
    language: Language,
}

/// The language of an image, which determines how one of its threads can be stalled.
#[derive(Clone, Copy)]
pub(crate) enum Language {
    Native,
    Go(GoRuntime),
    UnknownGo,
}

/// The indexes of the functions at which a thread can stall.
#[derive(Default)]
struct StallSites {
    all: Vec<usize>,
    /// Those of a Go program's own project, as opposed to its libraries for networking or logging.
    project: Vec<usize>,
    /// Those of the project that take a lock or use a channel.
    synchronizing: Vec<usize>,
}

impl Image {
    /// Opens the file at `path`. Returns `None` unless it is a readable ELF file with code.
    #[must_use]
    pub fn open(path: &Path) -> Option<Arc<Image>> {
        // Reading the functions of a large program takes as long as a whole run, so all runs share them.
        type Version = (String, u64, u64, i64, i64);
        static CACHE: Mutex<BTreeMap<Version, Arc<Image>>> = Mutex::new(BTreeMap::new());

        let name = path.file_name()?.to_string_lossy().into_owned();
        let status = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let version =
            (name.clone(), status.dev(), status.ino(), status.ctime(), status.ctime_nsec());
        let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(image) = cache.get(&version) {
            return Some(Arc::clone(image));
        }

        let bytes = sys::map_file(&File::open(path).ok()?).ok()?;
        let elf = Elf::parse(&*bytes).ok()?;
        let section = elf.section_by_name(".text")?;
        let len = section.data().ok()?.len() as u64;
        let text = section.address()..section.address().checked_add(len)?;
        let (text_offset, _) = section.file_range()?;

        let image = Image {
            name,
            bytes,
            text,
            text_offset,
            table: OnceLock::new(),
            sites: OnceLock::new(),
        };
        Some(Arc::clone(cache.entry(version).or_insert(Arc::new(image))))
    }

    pub(crate) fn is_runtime_library(&self) -> bool {
        RUNTIME_LIBRARIES.iter().any(|prefix| self.name.starts_with(prefix))
    }

    /// Returns the address of the code at `offset` in the file.
    pub(crate) fn address_of(&self, offset: u64) -> Address {
        offset.wrapping_sub(self.text_offset).wrapping_add(self.text.start)
    }

    /// Returns the original code from `address` on, or nothing if there is no code at that address.
    pub(crate) fn code(&self, address: Address) -> &[u8] {
        if !self.text.contains(&address) {
            return &[];
        }
        let offset = self.text_offset + (address - self.text.start);
        &self.bytes[offset as usize..][..(self.text.end - address) as usize]
    }

    fn elf(&self) -> Elf<'_> {
        Elf::parse(&*self.bytes).expect("the file was parsed when it was opened")
    }

    fn table(&self) -> &FunctionTable {
        self.table.get_or_init(|| {
            let elf = self.elf();
            let (mut functions, language) = match go::functions(&elf) {
                Some(functions) => {
                    let runtime = GoRuntime::find(&elf, &functions);
                    (functions, runtime.map_or(Language::UnknownGo, Language::Go))
                }
                None if go::is_go(&elf) => (Vec::new(), Language::UnknownGo),
                None => (native::functions(&elf), Language::Native),
            };

            functions.retain(|function| {
                (1..=self.code(function.entry).len() as u64).contains(&function.len)
            });
            functions.sort_by_key(|function| function.entry);
            functions.dedup_by_key(|function| function.entry);
            FunctionTable { functions, language }
        })
    }

    pub(crate) fn language(&self) -> Language {
        self.table().language
    }

    /// Returns whether the file was built with a release of Go whose goroutines can't be stalled.
    #[must_use]
    pub fn has_unknown_runtime(&self) -> bool {
        matches!(self.language(), Language::UnknownGo)
    }

    /// Returns whether the file contains a runtime that logs its stacks on `SIGQUIT`: Go's, or a JVM.
    #[must_use]
    pub fn dumps_stacks(&self) -> bool {
        ["java", "libjvm.so"].contains(&&*self.name) || self.is_go()
    }

    /// Returns whether the file is a Go program, without reading its functions.
    pub(crate) fn is_go(&self) -> bool {
        go::is_go(&self.elf())
    }

    /// Returns the function that contains `address`.
    pub(crate) fn function_at(&self, address: Address) -> Option<&Function> {
        let functions = &self.table().functions;
        let count = functions.partition_point(|function| function.entry <= address);
        functions[..count].last().filter(|function| address - function.entry < function.len)
    }

    /// Names the function that contains `address`. One without a symbol is named after its entry, as in
    /// `server+0x1a40`, so that accepting its spin doesn't accept those in the rest of the file.
    pub(crate) fn name_at(&self, address: Address) -> String {
        self.function_name(address).unwrap_or_else(|| self.name.clone())
    }

    /// Like [`name_at`](Self::name_at), but falls back on the offset of `address` itself.
    pub(crate) fn describe(&self, address: Address) -> String {
        self.function_name(address).unwrap_or_else(|| format!("{}+{address:#x}", self.name))
    }

    fn function_name(&self, address: Address) -> Option<String> {
        if let Some(function) = self.function_at(address) {
            return Some(function.name());
        }
        let entry = native::unwinding_entry(&self.elf(), address)?;
        Some(format!("{}+{entry:#x}", self.name))
    }

    /// Returns the functions of the server and of its dependencies, each with its index.
    pub(crate) fn application(&self) -> impl Iterator<Item = (usize, &Function)> {
        let functions = if self.is_runtime_library() { &[] } else { &self.table().functions[..] };
        functions.iter().enumerate().filter(|(_, function)| function.origin == Origin::Application)
    }

    /// Returns the caller of a `frame` whose instruction is at `address` in this image.
    pub(crate) fn caller(&self, address: Address, frame: Frame, memory: Memory) -> Option<Frame> {
        unwind::caller(&Elf::parse(&*self.bytes).ok()?, address, frame, memory)
    }

    /// Returns whether `address` may be in the code of the server, and not in that of its language.
    pub(crate) fn is_application_code(&self, address: Address) -> bool {
        !self.is_runtime_library()
            && !self.code(address).is_empty()
            && self.function_at(address).is_none_or(|function| function.origin != Origin::Runtime)
    }

    /// Returns the package, the name and the ID of each function whose coverage can be measured. A
    /// function that is also inlined somewhere is omitted, because it can run without being entered.
    #[must_use]
    pub fn measurable_functions(&self) -> Vec<(String, String, u64)> {
        let inlined = match self.language() {
            Language::Native => native::inlined(&self.elf()).unwrap_or_default(),
            Language::Go(_) | Language::UnknownGo => go::inlined(&self.elf()).unwrap_or_default(),
        };

        let mut measurable = Vec::new();
        for (_, function) in self.application() {
            if !inlined.contains(&function.entry) {
                let name = function.name();
                let package = function::package(&name).unwrap_or(&self.name).to_owned();
                measurable.push((package, name, function.id));
            }
        }
        measurable
    }
}

/// Choosing the functions at which a thread stalls.
impl Image {
    fn sites(&self) -> &StallSites {
        self.sites.get_or_init(|| match self.language() {
            Language::Go(runtime) => self.go_sites(runtime),
            Language::UnknownGo => StallSites::default(),
            Language::Native => StallSites {
                all: self.application().map(|(index, _)| index).collect(),
                ..StallSites::default()
            },
        })
    }

    fn go_sites(&self, runtime: GoRuntime) -> StallSites {
        let mut primitives = Vec::new();
        for function in &self.table().functions {
            if GO_SYNCHRONIZATION.iter().any(|prefix| function.symbol.starts_with(prefix)) {
                primitives.push(function.entry);
            }
        }

        // The project consists of the publishers that the main package calls, and of any Raft library.
        let mut publishers = BTreeSet::from(["main"]);
        for (_, function) in
            self.application().filter(|(_, function)| function.publisher() == "main")
        {
            for entry in function.callees(self.code(function.entry)) {
                let callee = self.function_at(entry).filter(|callee| callee.entry == entry);
                publishers.extend(callee.map(Function::publisher));
            }
        }

        // Only a function that checks its stack, and is not a closure, can be parked.
        let mut sites = StallSites::default();
        for (index, function) in self.application() {
            let callees = function.callees(self.code(function.entry));
            if !callees.contains(&runtime.more_stack) {
                continue;
            }

            sites.all.push(index);
            if publishers.contains(function.publisher()) || function.symbol.contains("raft") {
                sites.project.push(index);
                if callees.iter().any(|callee| primitives.binary_search(callee).is_ok()) {
                    sites.synchronizing.push(index);
                }
            }
        }
        sites
    }

    fn select<'a>(&'a self, indexes: &'a [usize]) -> impl Iterator<Item = &'a Function> {
        indexes.iter().map(|index| &self.table().functions[*index])
    }

    /// Returns the names of the functions at which a thread can stall.
    pub fn stall_site_names(&self) -> impl Iterator<Item = String> {
        self.select(&self.sites().all).map(Function::name)
    }

    /// Returns the entry of each function called `name` at which a thread can stall. The name may
    /// omit leading packages, modules and namespaces.
    #[must_use]
    pub fn named_stall_sites(&self, name: &str) -> Vec<u64> {
        let named = self.select(&self.sites().all).filter(|function| function.is_called(name));
        named.map(|function| function.entry).collect()
    }

    /// Returns the entries of a random sample of the functions at which a thread can stall.
    ///
    /// A request passes through about a thousand functions of a large server, and each kind of sample
    /// keeps a few dozen. Most have only functions that synchronize, because a race usually lies between
    /// two critical sections.
    pub(crate) fn sampled_stall_sites(&self, seed: u64) -> Vec<Address> {
        let StallSites { all, project, synchronizing } = self.sites();
        let (candidates, max_ratio) = match seed % 8 {
            0..5 if synchronizing.len() >= MIN_SAMPLE / 4 => (synchronizing, 3),
            0..7 if project.len() >= MIN_SAMPLE => (project, 6),
            _ => (all, 32),
        };

        // A huge package is mostly generated code, which must not crowd out the small ones.
        let mut sizes = BTreeMap::<u64, usize>::new();
        for id in self.select(candidates).filter_map(|function| function.package_id) {
            *sizes.entry(id).or_default() += 1;
        }
        let surplus: usize = sizes.values().map(|size| size.saturating_sub(MIN_SAMPLE)).sum();
        let ratio = ((candidates.len() - surplus) / MIN_SAMPLE).clamp(1, max_ratio);

        // The choice depends on a function's name and not on its position, so a rebuild keeps it.
        let sample = self.select(candidates).filter(|function| {
            let excess = function.package_id.map_or(1, |id| sizes[&id].div_ceil(MIN_SAMPLE));
            let hash = Digest::new().add_u64(seed).add_u64(function.id).finish();
            hash.is_multiple_of((ratio * excess) as u64)
        });
        sample.map(|function| function.entry).collect()
    }
}

/// Naming the place of a loop, as in `main.wait+0x2c/1f0e33a7`.
///
/// In another build, the same offset could be in the middle of an instruction, where a breakpoint would
/// crash the program. The name therefore ends with a checksum of the code around it.
impl Image {
    pub(crate) fn loop_name(&self, address: Address) -> String {
        let code = self.code(address.saturating_sub(CHECKED_BYTES).max(self.text.start));
        let checksum = crc32fast::hash(&code[..code.len().min(2 * CHECKED_BYTES as usize)]);
        let (name, start) = match self.function_at(address) {
            Some(function) => (function.name(), function.entry),
            None => (self.name.clone(), 0),
        };
        format!("{name}+{:#x}/{checksum:08x}", address - start)
    }

    /// Returns the addresses of the loop called `name`, which are none if it is in another build.
    #[must_use]
    pub fn find_loop(&self, name: &str) -> Vec<u64> {
        let Some((owner, rest)) = name.rsplit_once("+0x") else { return Vec::new() };
        let digits = rest.split('/').next().unwrap_or(rest);
        let Ok(offset) = u64::from_str_radix(digits, 16) else { return Vec::new() };

        let owners = self.table().functions.iter().filter(|function| function.is_called(owner));
        let starts = owners.map(|function| function.entry).chain([0]);
        let addresses = starts.map(|start| start.wrapping_add(offset));
        addresses.filter(|at| self.text.contains(at) && self.loop_name(*at) == name).collect()
    }
}
