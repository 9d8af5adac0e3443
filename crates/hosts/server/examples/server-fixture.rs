//! A small key-value server for the runner's tests. Its first argument selects how it stores data,
//! or something else for it to do on the side. Defects that test the checks belong in
//! `replicated-fixture`.

#![allow(unsafe_code, clippy::disallowed_types, clippy::disallowed_methods)]

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn main() {}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn main() {
    linux::main();
}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod linux {
    use std::fs::{self, File};
    use std::hash::{BuildHasher, RandomState};
    use std::io::{self, BufRead, BufReader, Read, Write};
    use std::net::{Shutdown, TcpListener, TcpStream, UdpSocket};
    use std::os::fd::AsRawFd;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use std::sync::{Arc, Mutex};
    use std::time::{Duration, Instant, SystemTime};
    use std::{process, thread};

    static IS_TERMINATED: AtomicBool = AtomicBool::new(false);

    /// Whether reads find no value, as at a leader that has yet to apply its log.
    static IS_BEHIND: AtomicBool = AtomicBool::new(false);

    /// The body with which a read of the key `odd` is answered. Unless it is empty, every other value
    /// is followed by `! no error`.
    static ODD_RESPONSE: Mutex<String> = Mutex::new(String::new());

    pub(super) fn main() {
        if let Ok(status) = std::env::var("REFUSE_TO_START") {
            println!("fatal: the lock file exists");
            process::exit(status.parse().unwrap());
        }

        let args: Vec<String> = std::env::args().collect();
        let (mode, other) = (args[1].as_str(), args.get(2).map_or("", String::as_str));
        match mode {
            "observe" => observe(),
            "search" => search(other),
            "allocate" => allocate(other.parse().unwrap()),
            "address" => {
                thread::sleep(Duration::from_nanos(args.as_ptr() as u64 % 9_999_991 + 1_000_000))
            }
            "hang-up" => return hang_up(other == "tls"),
            "refuse" => return refuse(),
            "no-barrier" => {
                IS_BEHIND.store(true, SeqCst);
                thread::spawn(|| {
                    thread::sleep(Duration::from_millis(150));
                    IS_BEHIND.store(false, SeqCst);
                });
            }
            "clocks" => drop(thread::spawn(watch_clocks)),
            "waits" => start_waits(),
            "stream" if other == "1" => drop(thread::spawn(send_endless_stream)),
            "stream" => drop(thread::spawn(receive_stream)),
            "freed" => read_freed_memory(),
            "pieces" => drop(thread::spawn(exchange_pieces)),
            "network" => exchange(other.to_owned()),
            "proxy" if args.get(3).is_some_and(|nodes| nodes == "1") => process::exit(1),
            "proxy" if other != "1" => return forward_to_first_node(|| true),
            "subscribe" if other == "1" => drop(thread::spawn(publish_heartbeats)),
            "subscribe" => return subscribe(args[3] == "keepalive"),
            "request" => return request(other, &args[3]),
            "print" => println!("{:?}", fs::read_to_string(other)),
            "client" => {
                return perform_operations(if other.is_empty() { "127.0.0.1" } else { other });
            }
            "retrying-client" => {
                retry_for_a_second();
                return perform_operations("127.0.0.1");
            }
            "chatter" => {
                println!("hello");
                thread::sleep(Duration::from_secs(3600));
            }
            "escape" => escape(other),
            "spin" => drop(thread::Builder::new().name("spinner".to_owned()).spawn(spin)),
            "addresses" => list_addresses(),
            "ticks" => count_ticks(other.parse().unwrap()),
            "loop" => spin(),
            "handshake" => shake_hands(other),
            "generated" => spin_in_generated_code(other.parse().unwrap()),
            "livelock" => drop(thread::spawn(yield_until_set)),
            "poll" => drop(thread::spawn(poll_between_sleeps)),
            "race" => (0..2).for_each(|_| drop(thread::spawn(count))),
            "late" => start_snapshots(other == "spawn"),
            "reread" => reread(other),
            "handled-fault" => exit_from_fault_handler(other == "unblocked"),
            "crash" => crash(other),
            "survived-fault" => exit_after_fault_handler(),
            "map" => return map(other),
            "rename" => *ODD_RESPONSE.lock().unwrap() = other.to_owned(),
            "direct" => transfer_directly(),
            "hand-over" => hand_over(other),
            "hoard" => hoard(),
            "fault" => fault_forever(),
            "compute" => return compute(),
            "watch" => {
                // SAFETY: The call has no preconditions.
                unsafe { libc::inotify_init1(0) };
                process::exit(1);
            }
            "abort" => drop(thread::spawn(|| {
                println!("fatal: out of luck");
                process::abort()
            })),
            _ => {}
        }
        serve(mode);
    }

    /// Makes calls that fail without a cost, as many times as `count` says.
    fn search(count: &str) {
        for _ in 0..count.parse().unwrap() {
            assert!(File::open("/usr/lib/no-such-directory/libc.so.6").is_err());
            // SAFETY: Both calls fail without using their arguments.
            unsafe {
                libc::syscall(libc::SYS_clone3, 0, 0);
                libc::syscall(libc::SYS_unshare, 0);
            }
        }
    }

    /// Grows the heap of another thread by this many pages, and lets it shrink again.
    fn allocate(pages: usize) {
        let thread = thread::spawn(move || {
            let blocks: Vec<_> = (0..pages).map(|_| vec![1_u8; 4096]).collect();
            drop(std::hint::black_box(blocks));
        });
        thread.join().unwrap();

        // Any time that this has taken only shows in the trace once a timer depends on it.
        thread::sleep(Duration::from_millis(1));
    }

    /// Listens for a while, and exits. Unless the `successor` is `none`, a child inherits the port. A
    /// `quitter` soon exits too, and any other returns.
    fn hand_over(successor: &str) {
        let _listener = TcpListener::bind("0.0.0.0:80").unwrap();
        thread::sleep(Duration::from_millis(50));

        // SAFETY: The process has only one thread.
        if successor == "none" || unsafe { libc::fork() } != 0 {
            process::exit(0);
        }
        thread::sleep(Duration::from_millis(5));
        if successor == "quitter" {
            process::exit(0);
        }
    }

    /// Closes every connection, but first answers a TLS handshake with an alert if it `knows_tls`.
    fn hang_up(knows_tls: bool) {
        for mut stream in TcpListener::bind("0.0.0.0:80").unwrap().incoming().flatten() {
            let mut start = [0; 4096];
            if stream.read(&mut start).is_ok() && knows_tls && start.starts_with(&[22, 3]) {
                let _ = stream.write_all(&[21, 3, 3, 0, 2, 2, 40]);
            }
        }
    }

    /// Answers every request with the status that otherwise stands for a missing key.
    fn refuse() {
        for mut stream in TcpListener::bind("0.0.0.0:80").unwrap().incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream.write_all(b"HTTP/1.0 404 Not Leader\r\n\r\n");
        }
    }

    /// Waits for a flag that nobody sets, without leaving this function.
    #[inline(never)]
    fn spin() {
        // SAFETY: The loop only reads the flag.
        unsafe {
            std::arch::asm!("2: pause", "cmp byte ptr [{}], 0", "je 2b", in(reg) &IS_TERMINATED);
        }
    }

    /// Waits in code that belongs to no file, like a JVM's, for a flag that is set after `millis`.
    /// The loop checks the flag in many places, and the one that sees it is printed.
    fn spin_in_generated_code(millis: u64) {
        let mut code = Vec::new();
        for place in 0..100 {
            // mov al, place; cmp byte ptr [rdi], 0; je over the next instruction; ret
            code.extend([0xb0, place, 0x80, 0x3f, 0x00, 0x74, 0x01, 0xc3]);
        }
        // jmp rsi
        code.extend([0xff, 0xe6]);

        thread::spawn(move || {
            thread::sleep(Duration::from_millis(millis));
            IS_TERMINATED.store(true, SeqCst);
        });

        let protection = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: The mapping has room for the code, which only reads the flag and sets `al`.
        let place = unsafe {
            let start = libc::mmap(std::ptr::null_mut(), code.len(), protection, flags, -1, 0);
            assert_ne!(start, libc::MAP_FAILED);
            start.cast::<u8>().copy_from(code.as_ptr(), code.len());
            let wait: extern "C" fn(&AtomicBool, *mut libc::c_void) -> u8 =
                std::mem::transmute(start);
            wait(&IS_TERMINATED, start)
        };
        IS_TERMINATED.store(false, SeqCst);
        println!("left the loop at place {place}");
    }

    #[inline(never)]
    fn yield_until_set() {
        while !IS_TERMINATED.load(SeqCst) {
            thread::yield_now();
        }
    }

    fn poll_between_sleeps() {
        loop {
            let start = std::time::Instant::now();
            while start.elapsed() < Duration::from_millis(90) {
                thread::yield_now();
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Prints the IPv4 address of each interface.
    fn list_addresses() {
        // SAFETY: The list is never freed, and each pointer in it is null or valid.
        unsafe {
            let mut next = std::ptr::null_mut();
            libc::getifaddrs(&raw mut next);
            while let Some(entry) = next.as_ref() {
                if let Some(address) = entry.ifa_addr.as_ref()
                    && i32::from(address.sa_family) == libc::AF_INET
                {
                    println!("address {:?}", &address.sa_data[2..6]);
                }
                next = entry.ifa_next;
            }
        }
    }

    /// Sleeps for 1 ms sixty times, with a write after every `period`, and prints the time in ms.
    fn count_ticks(period: u32) {
        let start = std::time::Instant::now();
        for tick in 1..=60 {
            thread::sleep(Duration::from_millis(1));
            if tick % period == 0 {
                fs::write("/tmp/tick", "x").unwrap();
            }
        }
        println!("tick 60 after {}", start.elapsed().as_millis());
    }

    /// Spins in the given way until another thread has woken up.
    #[inline(never)]
    fn shake_hands(how: &str) {
        let millis = if how == "flag" { 20 } else { 1200 };
        thread::spawn(move || {
            thread::sleep(Duration::from_millis(millis));
            IS_TERMINATED.store(true, SeqCst);
        });

        let mut passes = 0;
        while !IS_TERMINATED.swap(false, SeqCst) {
            passes += 1;
            match how {
                "flag" => spin(),
                "yield" => thread::yield_now(),
                _ => _ = std::time::Instant::now(),
            }
        }
        println!("{passes} passes");
    }

    /// Applies an entry every 10 ms, and has another thread take a snapshot of every fifth. That thread may
    /// be a new one each time. It aborts if the state has moved on.
    fn start_snapshots(spawns: bool) {
        static APPLIED: Mutex<u64> = Mutex::new(0);
        fn take_snapshot(index: u64) {
            if index != *APPLIED.lock().unwrap() {
                println!("fatal: wrong snapshot");
                process::abort();
            }
        }

        let (sender, indexes) = std::sync::mpsc::channel();
        thread::spawn(move || indexes.into_iter().for_each(take_snapshot));
        thread::spawn(move || {
            for index in 1..=u64::MAX {
                thread::sleep(Duration::from_millis(10));
                *APPLIED.lock().unwrap() = index;
                match index % 5 {
                    0 if spawns => drop(thread::spawn(move || take_snapshot(index))),
                    0 => sender.send(index).unwrap(),
                    _ => {}
                }
            }
        });
    }

    /// Increments a counter without a lock, and without a system call between the load and the store.
    fn count() {
        use std::sync::atomic::AtomicU64;
        static COUNTER: AtomicU64 = AtomicU64::new(0);
        static TOTAL: AtomicU64 = AtomicU64::new(1);
        loop {
            thread::sleep(Duration::from_millis(10));
            let value = successor(COUNTER.load(SeqCst));
            COUNTER.store(value, SeqCst);
            if value != TOTAL.fetch_add(1, SeqCst) {
                println!("fatal: lost update");
                process::abort();
            }
        }
    }

    #[inline(never)]
    fn successor(value: u64) -> u64 {
        std::hint::black_box(value) + 1
    }

    /// Reads the start of a file again and again, as a recovery that can't get past a record would.
    #[inline(never)]
    fn reread(path: &str) {
        let file = File::open(path).unwrap();
        while std::os::unix::fs::FileExt::read_at(&file, &mut [0], 0).is_ok() {}
    }

    /// Maps a file into memory, and never reads it.
    fn map(path: &str) {
        let file = File::open(path).unwrap();
        let address = std::ptr::null_mut();
        // SAFETY: The mapping is never accessed.
        unsafe { libc::mmap(address, 1, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), 0) };
        thread::sleep(Duration::from_secs(3600));
    }

    #[inline(never)]
    fn exit_from_fault_handler(is_unblocked: bool) {
        extern "C" fn give_up(_: i32) {
            // SAFETY: The call has no preconditions.
            unsafe { libc::_exit(1) }
        }

        // SAFETY: The handler never returns.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = give_up as *const () as usize;
            action.sa_flags = if is_unblocked { libc::SA_NODEFER } else { 0 };
            libc::sigaction(libc::SIGILL, &raw const action, std::ptr::null_mut());
            std::arch::asm!("ud2");
        }
    }

    /// Crashes outside of its own code, in the way that `how` names.
    #[inline(never)]
    fn crash(how: &str) {
        let invalid = std::hint::black_box(8_usize);

        // SAFETY: This is unsound on purpose, and the process doesn't survive it.
        unsafe {
            match how {
                "strlen" => println!("{}", libc::strlen(invalid as *const _)),
                "call" => std::mem::transmute::<usize, fn()>(invalid)(),
                _ => libc::abort(),
            }
        }
        println!("survived");
    }

    /// Survives a fault, and then exits with its signal blocked, as it would be in the handler.
    fn exit_after_fault_handler() {
        extern "C" fn skip(_: i32, _: &libc::siginfo_t, context: &mut libc::ucontext_t) {
            context.uc_mcontext.gregs[libc::REG_RIP as usize] += 2;
        }

        // SAFETY: The handler resumes the thread after the two bytes of `ud2`.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = skip as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO;
            libc::sigaction(libc::SIGILL, &raw const action, std::ptr::null_mut());
            std::arch::asm!("ud2");

            libc::sigaddset(&raw mut action.sa_mask, libc::SIGILL);
            libc::sigprocmask(libc::SIG_BLOCK, &raw const action.sa_mask, std::ptr::null_mut());
            libc::_exit(75);
        }
    }

    fn fault_forever() {
        extern "C" fn ignore(_: i32) {}
        // SAFETY: The handler does nothing, and returns to the instruction that has failed.
        unsafe {
            libc::signal(libc::SIGILL, ignore as *const () as usize);
            std::arch::asm!("ud2");
        }
    }

    /// Prints whether `O_DIRECT` allows some aligned and unaligned transfers.
    fn transfer_directly() {
        use std::os::unix::fs::{FileExt, OpenOptionsExt};
        fs::write("direct", [1; 600]).unwrap();
        let mut options = File::options();
        let file = options.read(true).write(true).custom_flags(libc::O_DIRECT).open("direct");
        let file = file.unwrap();

        let mut memory = vec![0; 2048];
        let aligned = memory.as_ptr().align_offset(512);
        let mut read = |offset, len| file.read_at(&mut memory[aligned..][..len], offset).ok();
        println!("reads: {:?}", [read(512, 512), read(1, 512), read(0, 1), read(600, 512)]);
        let write = |offset, len| file.write_at(&memory[aligned..][..len], offset).ok();
        println!("writes: {:?}", [write(0, 512), write(1, 512), write(0, 1)]);

        let misaligned = &mut memory[aligned + 1..][..512];
        let results = [file.read_at(misaligned, 0).ok(), file.write_at(misaligned, 0).ok()];
        println!("misaligned buffer: {results:?}");
    }

    /// Starts waits of 200 ms in several ways, and logs how long each has taken.
    fn start_waits() {
        for kind in ["futex", "sleep", "timerfd", "cancel-on-set", "relative"] {
            thread::spawn(move || {
                let start = Instant::now();
                wait_briefly(kind);
                println!("{kind} {}", (start.elapsed().as_millis() + 25) / 50 * 50);
            });
        }
    }

    fn wait_briefly(kind: &str) {
        let duration = Duration::from_millis(200);
        let end = SystemTime::UNIX_EPOCH.elapsed().unwrap() + duration;
        let end =
            libc::timespec { tv_sec: end.as_secs() as i64, tv_nsec: end.subsec_nanos().into() };
        let none = std::ptr::null_mut::<libc::timespec>();

        // SAFETY: Each pointer is null where that is allowed, or refers to a local variable.
        unsafe {
            match kind {
                "futex" => {
                    let operation = libc::FUTEX_WAIT_BITSET | libc::FUTEX_CLOCK_REALTIME;
                    libc::syscall(libc::SYS_futex, &0_u32, operation, 0, &end, none, u32::MAX);
                }
                "sleep" => {
                    libc::clock_nanosleep(libc::CLOCK_REALTIME, libc::TIMER_ABSTIME, &end, none);
                }
                "timerfd" | "cancel-on-set" => {
                    let cancel = if kind == "timerfd" { 0 } else { libc::TFD_TIMER_CANCEL_ON_SET };
                    let timer = libc::timerfd_create(libc::CLOCK_REALTIME, 0);
                    let setting = libc::itimerspec { it_value: end, ..std::mem::zeroed() };
                    libc::timerfd_settime(
                        timer,
                        libc::TFD_TIMER_ABSTIME | cancel,
                        &setting,
                        none.cast(),
                    );
                    libc::eventfd_read(timer, &mut 0);
                }
                _ => thread::sleep(duration),
            }
        }
    }

    /// Writes to one connection until the process ends, and never reads from it.
    fn send_endless_stream() {
        let (mut stream, _) = TcpListener::bind("0.0.0.0:81").unwrap().accept().unwrap();
        while stream.write_all(b"block").is_ok() {
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Logs how the stream from n1 ends, and how another attempt to connect does.
    fn receive_stream() {
        let address = "127.0.0.11:81".parse().unwrap();
        let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(50));
        thread::sleep(Duration::from_millis(5));
        let mut stream = connect().unwrap();
        if std::env::var_os("SENDS_GREETING").is_some() {
            stream.write_all(b"hello").unwrap();
        }

        stream.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let ending = stream.read_to_end(&mut Vec::new()).map(drop).map_err(|error| error.kind());
        println!(
            "read: {ending:?}, connect: {:?}",
            connect().map(drop).map_err(|error| error.kind())
        );
    }

    fn read_freed_memory() {
        // SAFETY: This is the bug under test. The block is small, so its page stays mapped.
        let byte = unsafe {
            let block = std::hint::black_box(libc::malloc(64).cast::<u8>());
            block.add(40).write_volatile(1);
            libc::free(std::hint::black_box(block).cast());
            block.add(40).read_volatile()
        };
        println!("the freed byte is {byte}");
    }

    /// Fills pipes that nobody reads.
    fn hoard() {
        let data = vec![0; 1 << 20];
        loop {
            let (reader, mut writer) = io::pipe().unwrap();
            // SAFETY: The descriptor is open.
            unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_SETPIPE_SZ, data.len()) };
            writer.write_all(&data).unwrap();
            std::mem::forget((reader, writer));
        }
    }

    /// Works without system calls for long enough that the watchdog examines it.
    fn compute() {
        let mut remaining = 1_u64 << 29;
        // SAFETY: The loop only changes the counter. It is in memory, so the registers repeat.
        unsafe { std::arch::asm!("2: dec qword ptr [{}]", "jnz 2b", in(reg) &mut remaining) };
        println!("{remaining} steps remain");
    }

    /// Stands in for the function behind `std::random_device` in a C++ program.
    #[unsafe(export_name = "_ZNSt13random_device9_M_getvalEv")]
    #[unsafe(naked)]
    extern "C" fn random_device() -> u32 {
        std::arch::naked_asm!("rdrand eax", ".fill 32, 1, 0x90", "ret")
    }

    fn serve(mode: &str) {
        extern "C" fn on_terminate(_: i32) {
            IS_TERMINATED.store(true, SeqCst);
        }
        // SAFETY: The handler only stores to an atomic.
        unsafe { libc::signal(libc::SIGTERM, on_terminate as *const () as usize) };
        let (listener, mode) = (TcpListener::bind("0.0.0.0:80").unwrap(), mode.to_owned());
        let store = Arc::new(Mutex::new(Store::open(&mode).unwrap()));
        println!("leading in term 7");
        thread::spawn(move || {
            for stream in listener.incoming() {
                let store = Arc::clone(&store);
                thread::spawn(move || respond(&stream?, &store));
            }
        });
        while !IS_TERMINATED.load(SeqCst) {
            // SAFETY: The call has no preconditions.
            unsafe { libc::pause() };
        }
        println!("stopping gracefully");
    }

    /// Serves `GET /KEY`, `PUT /KEY/VALUE` and `DELETE /KEY`. `VIEW /KEY` also returns a version, which
    /// `SWAP /KEY/VERSION/VALUE` compares.
    fn respond(mut stream: &TcpStream, store: &Mutex<Store>) -> io::Result<()> {
        for line in BufReader::new(stream).lines() {
            let line = line?;
            let mut store = store.lock().unwrap();
            let version = |value: Option<&str>| format!("v{}", value.unwrap_or_default());
            let found =
                |body: Option<String>| Ok(body.map_or((404, String::new()), |body| (200, body)));
            let odd_response = ODD_RESPONSE.lock().unwrap().clone();
            let suffix = if odd_response.is_empty() { "" } else { "! no error" };
            let changed = |()| (204, String::new());
            let response = match line.split([' ', '/']).collect::<Vec<_>>()[..] {
                _ if line.len() > 64 << 10 => Ok((414, String::new())),
                ["GET", ..] if IS_BEHIND.load(SeqCst) => found(None),
                ["GET", _, "odd", ..] => found(Some(odd_response)),
                ["GET", _, key, ..] => {
                    found(store.get(key).map(|value| format!("{value}{suffix}")))
                }
                ["VIEW", _, key, ..] => {
                    found(store.get(key).map(|value| format!("{value} {}", version(Some(value)))))
                }
                ["PUT", _, key, value, ..] => store.set(key, Some(value)).map(changed),
                ["DELETE", _, key, ..] => store.set(key, None).map(changed),
                ["SWAP", _, key, expected, value, ..] if version(store.get(key)) == expected => {
                    store.set(key, Some(value)).map(changed)
                }
                ["SWAP", ..] => Ok((409, String::new())),
                _ => continue,
            };
            let (status, body) = response.unwrap_or_else(|error| {
                println!("fatal: {error}");
                process::exit(1)
            });
            let len = body.len();
            stream.write_all(
                format!("HTTP/1.1 {status} \r\nContent-Length: {len}\r\n\r\n{body}").as_bytes(),
            )?;
        }
        Ok(())
    }

    /// Sends heartbeats to each node that connects, until its connection fails.
    fn publish_heartbeats() {
        for mut stream in TcpListener::bind("0.0.0.0:81").unwrap().incoming().flatten() {
            thread::spawn(move || {
                while stream.write_all(b".").is_ok() {
                    thread::sleep(Duration::from_millis(50));
                }
            });
        }
    }

    /// Forwards requests to n1 while its heartbeats arrive. The node never writes to their
    /// connection, so without keepalive, it can't notice that the other end has vanished.
    fn subscribe(has_keepalive: bool) {
        static HEARD_AT: Mutex<Option<Instant>> = Mutex::new(None);

        thread::spawn(move || {
            loop {
                if let Ok(mut stream) = TcpStream::connect("127.0.0.11:81") {
                    set_option(&stream, libc::SOL_SOCKET, libc::SO_KEEPALIVE, has_keepalive.into());
                    set_option(&stream, libc::IPPROTO_TCP, libc::TCP_KEEPIDLE, 1);
                    set_option(&stream, libc::IPPROTO_TCP, libc::TCP_KEEPINTVL, 1);
                    while let Ok(1..) = stream.read(&mut [0; 64]) {
                        *HEARD_AT.lock().unwrap() = Some(Instant::now());
                    }
                }
                thread::sleep(Duration::from_millis(10));
            }
        });

        forward_to_first_node(|| {
            let heard_at = *HEARD_AT.lock().unwrap();
            heard_at.is_some_and(|heard_at| heard_at.elapsed() < Duration::from_millis(200))
        });
    }

    fn set_option(stream: &TcpStream, level: i32, name: i32, value: i32) {
        // SAFETY: The pointer and the length describe `value`.
        unsafe { libc::setsockopt(stream.as_raw_fd(), level, name, (&raw const value).cast(), 4) };
    }

    /// Passes every connection on to n1, so that the nodes act as one cluster without replicating.
    /// A connection only carries data while the node `is_working`.
    fn forward_to_first_node(is_working: fn() -> bool) {
        for stream in TcpListener::bind("0.0.0.0:80").unwrap().incoming() {
            let stream = stream.unwrap();
            let Ok(first) = TcpStream::connect("127.0.0.11:80") else { continue };
            for (from, to) in [(&stream, &first), (&first, &stream)] {
                let mut from = from.try_clone().unwrap();
                let mut to = to.try_clone().unwrap();
                thread::spawn(move || {
                    let mut buffer = [0; 4096];
                    while let Ok(len @ 1..) = from.read(&mut buffer)
                        && is_working()
                    {
                        let _ = to.write_all(&buffer[..len]);
                    }
                    to.shutdown(Shutdown::Both)
                });
            }
        }
    }

    /// Sends a request line to a server, and prints the body of the response.
    fn request(host: &str, line: &str) {
        let mut stream = TcpStream::connect((host, 80)).unwrap();
        writeln!(stream, "{line}").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        println!("{}", io::read_to_string(stream).unwrap().split_once("\r\n\r\n").unwrap().1);
    }

    /// Acts as a client program for the server at `host`.
    fn perform_operations(host: &str) {
        eprintln!("the client has started");
        for line in io::stdin().lines() {
            let op: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
            let (id, key) = (&op["id"], op["key"].as_str().unwrap_or("members"));
            let Ok(mut stream) = TcpStream::connect((host, 80)) else {
                println!(r#"{{"id": {id}, "type": "fail", "error": "not listening"}}"#);
                continue;
            };
            let _ = match op["value"].as_str() {
                Some(value) => writeln!(stream, "PUT /{key}/{value}"),
                None => writeln!(stream, "GET /{key}"),
            };
            let _ = stream.shutdown(Shutdown::Write);
            let response = io::read_to_string(stream).unwrap_or_default();
            let Some((_, body)) = response.split_once("\r\n\r\n") else {
                println!(r#"{{"id": {id}, "type": "info"}}"#);
                continue;
            };
            let value = Some(body).filter(|body| !body.is_empty());
            println!("{}", serde_json::json!({ "id": id, "type": "ok", "value": value }));
        }
    }

    /// Sends requests to the local server without any delay, and prints how many it has sent.
    fn retry_for_a_second() {
        let start = Instant::now();
        let mut attempts = 0;
        while start.elapsed() < Duration::from_secs(1) {
            if let Ok(mut stream) = TcpStream::connect("127.0.0.1:80") {
                let _ = writeln!(stream, "GET /leader");
                let _ = stream.shutdown(Shutdown::Write);
                let _ = io::read_to_string(stream);
            }
            attempts += 1;
        }
        eprintln!("attempts: {attempts}");
    }

    /// Lines of the form `KEY=VALUE`, in a file that is replaced or in one mapped sector.
    struct Store {
        text: String,
        mapping: Option<&'static mut [u8; 512]>,
        syncs: bool,
        syncs_directory: bool,
    }

    impl Store {
        fn open(mode: &str) -> io::Result<Store> {
            let file = File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .open("store")?;
            let text = fs::read_to_string("store")?.trim_end_matches('\0').to_owned();
            let mapping = mode.starts_with("mmap").then(|| {
                file.set_len(512).unwrap();
                let access = libc::PROT_READ | libc::PROT_WRITE;
                // SAFETY: The file is long enough, and the mapping is never removed.
                unsafe {
                    &mut *libc::mmap(
                        std::ptr::null_mut(),
                        512,
                        access,
                        libc::MAP_SHARED,
                        file.as_raw_fd(),
                        0,
                    )
                    .cast()
                }
            });
            let syncs_directory = !mode.ends_with("syncs-file");
            let syncs = !mode.ends_with("unsynced");
            let mut store = Store { text, mapping, syncs, syncs_directory };
            // The previous process may have been killed before it synced what this one has read.
            if store.syncs && !store.text.is_empty() && store.save().is_err() {
                process::exit(1);
            }
            Ok(store)
        }

        fn get(&self, key: &str) -> Option<&str> {
            self.text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        }

        fn set(&mut self, key: &str, value: Option<&str>) -> io::Result<()> {
            let others = self
                .text
                .split_inclusive('\n')
                .filter(|line| !line.starts_with(&format!("{key}=")));
            let entry = value.map(|value| format!("{key}={value}\n"));
            self.text = others.chain(entry.as_deref()).collect();
            self.save()
        }

        fn save(&mut self) -> io::Result<()> {
            if let Some(mapping) = &mut self.mapping {
                mapping.copy_from_slice(format!("{:\0<512}", self.text).as_bytes());
                // SAFETY: The range is the mapping.
                let failed = self.syncs
                    && unsafe { libc::msync(mapping.as_mut_ptr().cast(), 512, libc::MS_SYNC) } != 0;
                return if failed { Err(io::Error::last_os_error()) } else { Ok(()) };
            }
            let sync = |path| if self.syncs { File::open(path)?.sync_all() } else { Ok(()) };
            fs::write("store.new", &self.text)?;
            sync("store.new")?;
            fs::rename("store.new", "store")?;
            sync(if self.syncs_directory { "." } else { "store" })
        }
    }

    /// Prints everything that would differ between two runs on a real machine.
    fn observe() {
        let started = SystemTime::now();
        let order = Mutex::new(String::new());
        thread::scope(|scope| {
            for name in 'a'..='f' {
                let order = &order;
                scope.spawn(move || order.lock().unwrap().push(name));
            }
        });
        let mut bytes = [0; 8];
        File::open("/dev/urandom").unwrap().read_exact(&mut bytes).unwrap();
        let start = Instant::now();
        while start.elapsed() < Duration::from_millis(2) {}
        // SAFETY: The instruction has no preconditions.
        let counter = unsafe { std::arch::x86_64::_rdtsc() };
        println!("order {}", order.lock().unwrap());
        println!("random {bytes:?} {} {}", RandomState::new().hash_one(0), random_device());
        println!(
            "{:?} {counter} {:p} {:p} {}",
            SystemTime::now(),
            &order,
            Box::new(0),
            process::id()
        );
        println!("started {started:?}");
        println!("config {}", fs::read_to_string("/squall/config/name").unwrap_or_default());
    }

    fn watch_clocks() {
        let (monotonic, wall) = (Instant::now(), SystemTime::now());
        thread::sleep(Duration::from_millis(200));
        println!(
            "monotonic {} wall {}",
            monotonic.elapsed().as_millis(),
            wall.elapsed().unwrap().as_millis()
        );
    }

    /// Sends a long stream and some datagrams to `peer`, and checks the ones that arrive.
    fn exchange(peer: String) {
        let data: Arc<Vec<u8>> = Arc::new((0..40_000_u64).flat_map(u64::to_le_bytes).collect());
        let (listener, expected) = (TcpListener::bind("0.0.0.0:81").unwrap(), Arc::clone(&data));
        thread::spawn(move || {
            let (mut stream, from) = listener.accept().unwrap();
            let mut received = Vec::new();
            stream.read_to_end(&mut received).unwrap();
            println!("stream from {} is intact: {}", from.ip(), received == *expected);
        });
        let socket = UdpSocket::bind("0.0.0.0:81").unwrap();
        thread::spawn(move || {
            thread::sleep(Duration::from_millis(50));
            println!("port 82: {:?}", TcpStream::connect((&*peer, 82)).unwrap_err().kind());
            let mut stream = TcpStream::connect((&*peer, 81)).unwrap();
            let mut watched = stream.try_clone().unwrap();
            thread::spawn(move || println!("closed: {:?}", watched.read(&mut [0])));
            data.chunks(9999).for_each(|chunk| stream.write_all(chunk).unwrap());
            stream.shutdown(Shutdown::Write).unwrap();
            (0..10).for_each(|_| drop(socket.send_to(b"ping", (&*peer, 81))));
            let (len, from) = socket.recv_from(&mut [0; 16]).unwrap();
            println!("datagram of {len} bytes from {from}");
        });
    }

    /// Sends small messages to n1, which reports the lengths that it reads.
    fn exchange_pieces() -> io::Result<()> {
        let listener = TcpListener::bind("0.0.0.0:81")?;
        if fs::read_to_string("/squall/config/name")?.starts_with("n1") {
            let (mut stream, _) = listener.accept()?;
            thread::sleep(Duration::from_millis(50));
            let lengths: Vec<_> = (0..20).map(|_| stream.read(&mut [0; 10])).collect();
            println!("split reads: {}", lengths.iter().flatten().any(|len| *len < 10));
            return Ok(());
        }
        let mut stream = TcpStream::connect("127.0.0.11:81")?;
        stream.set_nonblocking(true)?;
        let lengths: Vec<_> = (0..40).map(|_| stream.write(&[0; 500])).collect();
        println!("short writes: {}", lengths.iter().flatten().any(|len| *len < 500));
        Ok(())
    }

    /// Tries to reach the host. `target` is a listening address and a path, separated by a space.
    fn escape(target: &str) {
        let (address, path) = target.split_once(' ').unwrap();
        let attempts = [
            TcpStream::connect(address).map(drop),
            TcpStream::connect("192.0.2.1:80").map(drop),
            fs::write(path, "overwritten"),
            fs::remove_file(path),
            fs::read("/proc/interrupts").map(drop),
            fs::read(format!("{path}.link")).map(drop),
        ];
        println!("{:?}", attempts.map(|result| result.map_err(|error| error.kind())));
    }
}
