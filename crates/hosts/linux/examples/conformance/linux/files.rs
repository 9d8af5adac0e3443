//! Cases for files, their locks and asynchronous I/O.

use super::*;

unsafe fn lock(fd: i32, command: i32, kind: i32, start: i64, len: i64) -> i32 {
    let record = flock { l_type: kind as i16, l_start: start, l_len: len, ..zeroed() };
    fcntl(fd, command, &record)
}

/// Returns the type, start and length of the lock that prevents an exclusive one from `start` on.
unsafe fn conflict(fd: i32, start: i64) -> (i16, i64, i64) {
    let mut record = flock { l_type: F_WRLCK as i16, l_start: start, ..zeroed() };
    fcntl(fd, F_OFD_GETLK, &mut record);
    (record.l_type, record.l_start, record.l_len)
}

/// `struct iocb`.
#[repr(C)]
#[derive(Default)]
struct Operation {
    data: u64,
    key: u32,
    transfer_flags: i32,
    code: u16,
    priority: i16,
    fd: i32,
    buffer: usize,
    len: usize,
    offset: u64,
    reserved: u64,
    flags: u32,
    counter: i32,
}

cases! {
    fn mode_of_the_file_for_assertions_can_be_set() {
        // Antithesis's SDK for C++ opens its output in this way, and turns itself off if that fails.
        let path = std::env::var("ANTITHESIS_SDK_LOCAL_OUTPUT").unwrap_or("assertions".to_owned());
        let file = fs::File::create(path).unwrap();
        show!(fchmod(std::os::fd::AsRawFd::as_raw_fd(&file), 0o644));
    }

    fn flock_belongs_to_the_description() {
        let first = create(c"file");
        let second = create(c"file");
        show!(flock(first, LOCK_SH));
        show!(flock(second, LOCK_SH | LOCK_NB));
        show!(flock(second, LOCK_EX | LOCK_NB));
        show!(lock(second, F_SETLK, F_WRLCK, 0, 0));
        let copy = dup(first);
        close(first);
        show!(flock(second, LOCK_EX | LOCK_NB));
        when_blocked(move || _ = close(copy));
        show!(flock(second, LOCK_EX));
    }

    fn record_locks_split_and_merge() {
        let owner = create(c"file");
        let other = create(c"file");
        lock(owner, F_OFD_SETLK, F_WRLCK, 0, 10);
        lock(owner, F_OFD_SETLK, F_WRLCK, 10, 10);
        show!(conflict(other, 0));
        lock(owner, F_OFD_SETLK, F_UNLCK, 0, 5);
        lock(owner, F_OFD_SETLK, F_RDLCK, 15, 0);
        show!(conflict(other, 30));
        show!(lock(other, F_OFD_SETLK, F_RDLCK, 15, 1));
        show!(lock(other, F_OFD_SETLK, F_RDLCK, 15, -1));
        show!(lock(other, F_OFD_SETLK, F_WRLCK, 0, 5));
        lseek(other, 7, SEEK_SET);
        let relative = flock { l_type: F_RDLCK as i16, l_whence: SEEK_CUR as i16, l_len: 1, ..zeroed() };
        show!(fcntl(other, F_OFD_SETLK, &relative));
        show!(lock(open(c"file".as_ptr(), O_RDONLY), F_SETLK, F_WRLCK, 0, 0));
    }

    fn record_locks_belong_to_the_process() {
        let file = create(c"file");
        lock(file, F_SETLK, F_WRLCK, 0, 0);
        show!(lock(create(c"file"), F_SETLK, F_WRLCK, 0, 0));
        outcome(spawn(|| {
            let mut record = flock { l_type: F_RDLCK as i16, ..zeroed() };
            fcntl(file, F_GETLK, &mut record);
            show!(record.l_pid == getppid());
            show!(lock(file, F_SETLK, F_RDLCK, 0, 0));
        }));
        let waiter = spawn(|| _exit(lock(file, F_SETLKW, F_WRLCK, 0, 0)));
        wait_until_blocked(waiter);
        close(create(c"file"));
        show!(outcome(waiter));
        show!(lock(file, F_SETLK, F_WRLCK, 0, 0));
    }

    fn vectored_calls_take_flags() {
        let file = create(c"file");
        let parts = ["ab", "cd"].map(|part| iovec { iov_base: part.as_ptr() as _, iov_len: 2 });
        show!(pwritev2(file, parts.as_ptr(), 2, -1, RWF_DSYNC));
        show!(pwritev2(file, parts.as_ptr(), 1, 0, RWF_APPEND));
        show!(pwritev2(file, parts.as_ptr(), 1, 0, 1 << 30));
        show!(pwrite(file, "x".as_ptr().cast(), 1, -1));
        show!((lseek(file, 0, SEEK_CUR), fs::read_to_string("file").unwrap()));
    }

    fn kernel_aio_completes_operations() {
        let mut context = 0_u64;
        show!(syscall(SYS_io_setup, 8, &mut context));

        let fd = create(c"file");
        let counter = eventfd(0, 0);
        let mut buffer = *b"abcdef";
        let write = Operation {
            code: 1,
            fd,
            buffer: buffer.as_mut_ptr().expose_provenance(),
            len: 4,
            transfer_flags: RWF_DSYNC,
            flags: 1,
            counter,
            ..Operation::default()
        };
        let sync = Operation { data: 1, code: 3, fd, ..Operation::default() };
        let read = Operation { data: 2, code: 0, offset: 2, transfer_flags: 0, ..write };
        let invalid = Operation { fd: -1, ..write };

        show!(syscall(SYS_io_submit, context, 4, [&write, &sync, &read, &invalid].as_ptr()));
        show!(syscall(SYS_io_submit, context, 1, [&invalid].as_ptr()));

        let mut completions = [[0_i64; 4]; 3];
        show!(syscall(SYS_io_getevents, context, 3, 3, completions.as_mut_ptr(), 0_usize));
        completions.sort();
        show!(completions.map(|[_data, _operation, result, _]| result));
        show!((buffer.escape_ascii().to_string(), get(counter, 8)));
        show!(syscall(SYS_io_getevents, context, 1, 1, completions.as_mut_ptr(), &milliseconds(1)));

        show!(syscall(SYS_io_destroy, context));
        show!(syscall(SYS_io_destroy, context));
    }

    fn holes_read_as_zeros() {
        let file = create(c"file");
        show!(pwrite(file, "abc".as_ptr().cast(), 3, 3 << 29));
        show!(status(file).st_blocks < 64);
        show!(ftruncate(file, (3 << 29) + 1));
        show!(ftruncate(file, (3 << 29) + 3));
        show!(lseek(file, -4, SEEK_END));
        show!(get(file, 9));
        show!(lseek(file, 1 << 31, SEEK_DATA));
        show!(ftruncate(file, -1));
        show!(ftruncate(open(c"file".as_ptr(), O_RDONLY), 0));
    }

    fn preallocation_only_extends() {
        let file = create(c"file");
        show!(fallocate(file, 0, 100, 9000));
        show!(fallocate(file, 0, 0, 1));
        show!(fallocate(file, FALLOC_FL_KEEP_SIZE, 0, 20000));
        show!(fallocate(file, 0, 0, 0));
        show!(status(file).st_size);
    }

    fn optional_file_features() {
        let file = create(c"file");
        create(c"other");
        show!(fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 1));
        show!(fallocate(file, FALLOC_FL_ZERO_RANGE, 0, 1));
        show!(open(c".".as_ptr(), O_TMPFILE | O_RDWR, 0o600).min(0));
        show!(renameat2(AT_FDCWD, c"file".as_ptr(), AT_FDCWD, c"other".as_ptr(), RENAME_EXCHANGE));
        show!(mkdir(c"\xff".as_ptr(), 0o700));
    }

    fn syncs_check_their_arguments() {
        let file = create(c"file");
        ftruncate(file, 8192);
        let mapping = mmap(null_mut(), 8192, PROT_READ, MAP_SHARED, file, 0);
        show!(msync(mapping.add(1), 1, MS_SYNC));
        show!(msync(mapping, 1, MS_SYNC | MS_ASYNC));
        munmap(mapping.add(4096), 4096);
        show!(msync(mapping, 8192, MS_SYNC));
        show!(msync(mapping, 4096, MS_SYNC));
        show!(sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE));
        show!(sync_file_range(file, -1, 0, 0));
        show!(fsync(new_pipe(0)[0]));
        show!(fdatasync(open(c"file".as_ptr(), O_PATH)));
    }

    fn link_target_with_a_slash_must_be_a_directory() {
        create(c"file");
        symlink(c"file/".as_ptr(), c"to-file".as_ptr());
        symlink(c"missing/".as_ptr(), c"to-nothing".as_ptr());
        show!(open(c"to-file".as_ptr(), O_RDONLY));
        show!(create(c"to-nothing"));
    }

    fn umask_applies_to_new_files() {
        umask(0o027);
        show!(umask(0o077));
        show!(status(open(c"file".as_ptr(), O_CREAT | O_RDWR, 0o666)).st_mode);
    }

    fn temporary_directory_is_writable() {
        let mut template = *b"/tmp/conformance-XXXXXX\0";
        let file = mkstemp(template.as_mut_ptr().cast());
        show!(put(file, "abc"));
        show!(unlink(template.as_ptr().cast()));
        show!(tmpfile().is_null());
    }

    fn memory_file_has_shared_and_private_mappings() {
        let file = memfd_create(c"name".as_ptr(), MFD_CLOEXEC);
        show!((fcntl(file, F_GETFD), status(file).st_nlink, ftruncate(file, 4096)));
        let map = |flags| mmap(null_mut(), 4096, PROT_READ | PROT_WRITE, flags, file, 0).cast::<u8>();
        let [shared, private] = [map(MAP_SHARED), map(MAP_PRIVATE)];
        private.write(b'p');
        shared.write(b's');
        show!(get(file, 1));
        close(file);
        create(c"other");
        show!((shared.read(), private.read()));
    }

    fn mapping_shares_the_contents_of_a_file() {
        let file = create(c"file");
        ftruncate(file, 8192);
        let mapping = mmap(null_mut(), 8192, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        outcome(spawn(|| mapping.cast::<u8>().write(b'a')));
        pwrite(file, "b".as_ptr().cast(), 1, 1);
        show!((get(file, 2), mapping.cast::<[u8; 2]>().read()));
        show!(msync(mapping, 8192, MS_SYNC));
        let mut residence = [0];
        show!(mincore(mapping, 1, residence.as_mut_ptr()));
        show!(residence);
        let read_only = open(c"file".as_ptr(), O_RDONLY);
        show!(mmap(null_mut(), 1, PROT_WRITE, MAP_SHARED, read_only, 0) as isize);
        show!(mmap(null_mut(), 1, PROT_READ, MAP_PRIVATE, new_pipe(0)[0], 0) as isize);
    }
}
