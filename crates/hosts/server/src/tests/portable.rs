//! Tests that a run has the same hash on every host, with a program that needs no compiler or libc.

use super::*;

/// The address of the program's file. The next page is a buffer.
const BASE: u64 = 0x40_0000;

/// The strings, which follow the 120 bytes of the headers.
const STRINGS: &[u8] = b"/proc/self/exe\0ready\n";

/// A server that takes a time to start which depends on all that it can learn about its host.
const CODE: &[&[u8]] = &[
    // readlink("/proc/self/exe", BUFFER, 256)
    &[0xbf, 0x78, 0x00, 0x40, 0x00], // mov edi, 0x400078
    &[0xbe, 0x00, 0x10, 0x40, 0x00], // mov esi, 0x401000
    &[0xba, 0x00, 0x01, 0x00, 0x00], // mov edx, 256
    &[0xb8, 0x59, 0x00, 0x00, 0x00], // mov eax, 89
    &[0x0f, 0x05],                   // syscall
    // stat("/proc/self/exe", BUFFER + 256)
    &[0x01, 0xd6],                   // add esi, edx
    &[0xb8, 0x04, 0x00, 0x00, 0x00], // mov eax, 4
    &[0x0f, 0x05],                   // syscall
    // Mix the buffer into rbx.
    &[0xbe, 0x00, 0x10, 0x40, 0x00],       // mov esi, 0x401000
    &[0x48, 0xad],                         // buffer: lodsq
    &[0x48, 0x6b, 0xdb, 0x1f],             // imul rbx, rbx, 31
    &[0x48, 0x01, 0xc3],                   // add rbx, rax
    &[0x81, 0xfe, 0x00, 0x12, 0x40, 0x00], // cmp esi, 0x401200
    &[0x72, 0xef],                         // jb buffer
    // Given an argument, also mix in the address of a new mapping and the whole stack.
    &[0x83, 0x3c, 0x24, 0x01],             // cmp dword ptr [rsp], 1
    &[0x74, 0x40],                         // je sleep
    &[0x31, 0xff],                         // xor edi, edi
    &[0xbe, 0x00, 0x10, 0x00, 0x00],       // mov esi, 4096
    &[0x31, 0xd2],                         // xor edx, edx
    &[0x41, 0xba, 0x22, 0x00, 0x00, 0x00], // mov r10d, 0x22
    &[0xb8, 0x09, 0x00, 0x00, 0x00],       // mov eax, 9
    &[0x0f, 0x05],                         // syscall
    &[0x48, 0x01, 0xc3],                   // add rbx, rax
    &[0x48, 0x01, 0xe3],                   // add rbx, rsp
    &[0x48, 0x89, 0xe6],                   // mov rsi, rsp
    &[0x48, 0xad],                         // stack: lodsq
    // Skip the address of the vDSO.
    &[0x48, 0x89, 0xc1],                         // mov rcx, rax
    &[0x48, 0xc1, 0xe9, 0x18],                   // shr rcx, 24
    &[0x48, 0x81, 0xf9, 0xf7, 0xff, 0x7f, 0x00], // cmp rcx, 0x7ffff7
    &[0x74, 0xee],                               // je stack
    &[0x48, 0x6b, 0xdb, 0x1f],                   // imul rbx, rbx, 31
    &[0x48, 0x01, 0xc3],                         // add rbx, rax
    &[0x81, 0xfe, 0x00, 0xf0, 0xff, 0xff],       // cmp esi, 0xfffff000
    &[0x72, 0xdf],                               // jb stack
    // Sleep for a time that depends on rbx, log "ready", and pause.
    &[0x48, 0x89, 0xd8],             // sleep: mov rax, rbx
    &[0x31, 0xd2],                   // xor edx, edx
    &[0xb9, 0x77, 0xf0, 0xfa, 0x02], // mov ecx, 49999991
    &[0x48, 0xf7, 0xf1],             // div rcx
    &[0x52],                         // push rdx
    &[0x6a, 0x00],                   // push 0
    &[0x48, 0x89, 0xe7],             // mov rdi, rsp
    &[0x31, 0xf6],                   // xor esi, esi
    &[0xb8, 0x23, 0x00, 0x00, 0x00], // mov eax, 35
    &[0x0f, 0x05],                   // syscall
    &[0xbf, 0x01, 0x00, 0x00, 0x00], // mov edi, 1
    &[0xbe, 0x87, 0x00, 0x40, 0x00], // mov esi, 0x400087
    &[0xba, 0x06, 0x00, 0x00, 0x00], // mov edx, 6
    &[0xb8, 0x01, 0x00, 0x00, 0x00], // mov eax, 1
    &[0x0f, 0x05],                   // syscall
    &[0xb8, 0x22, 0x00, 0x00, 0x00], // mov eax, 34
    &[0x0f, 0x05],                   // syscall
];

/// Returns an ELF file with one segment, which holds the [`STRINGS`] and the [`CODE`].
fn program() -> Vec<u8> {
    let entry = 120 + STRINGS.len() as u64;
    let len = entry + CODE.concat().len() as u64;

    // `Elf64_Ehdr` and `Elf64_Phdr`, as little-endian words.
    let header = [0x0001_0102_464c_457f, 0, 0x1_003e_0002, BASE + entry, 64, 0, 0x38_0040 << 32, 1];
    let segment = [0x7_0000_0001, 0, BASE, BASE, len, 0x2000, 0x1000];
    let headers: Vec<u8> = header.into_iter().chain(segment).flat_map(u64::to_le_bytes).collect();
    [&headers, STRINGS, &CODE.concat()].concat()
}

/// Returns the hash of a run of `command`, whose files are in a new directory with this `name`.
fn hash_in(name: &str, command: &str) -> String {
    let directory = Directory::new();
    directory.write_program(&format!("{name}/probe"), &program());
    let text = format!("command = {command}\nelection-timeout = '100ms'\nlog.ready = 'ready'");
    let server = Server::load(&directory.write(&format!("{name}/probe.toml"), &text)).unwrap();

    let run = run(&server, 1, "", &[]);
    assert_eq!(run.signature(), "Pass");
    squall_trace::format_hash(run.report.hash)
}

#[test]
fn run_has_the_committed_hash_on_every_host() {
    let mut commands = vec!["['./probe']"];
    if crate::runner::can_fix_addresses() {
        commands.push("['./probe', 'addresses']");
    }

    let mut hashes = String::new();
    for command in commands {
        let hash = hash_in("a", command);
        assert_eq!(hash, hash_in("a/much/longer/and/deeper/directory", command));
        hashes += &format!("{hash} {command}\n");
    }

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/portable.txt");
    if std::env::var_os("SQUALL_RECORD").is_some() {
        fs::write(path, &hashes).unwrap();
    }
    assert!(
        fs::read_to_string(path).unwrap().starts_with(&hashes),
        "the host shows through, unless Squall has changed (then run with SQUALL_RECORD=1):\n{hashes}"
    );
}
