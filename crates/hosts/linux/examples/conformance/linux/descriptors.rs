//! Cases for the descriptor table, pipes, eventfds, polling and copying.

use super::*;

cases! {
    fn descriptors_take_the_lowest_number() {
        let first = dup(0);
        let second = dup(0);
        show!(second - first);
        close(first);
        show!(dup(0) == first);

        show!(fcntl(0, F_DUPFD, 100));
        show!(fcntl(0, F_DUPFD_CLOEXEC, 100));
        show!(fcntl(101, F_GETFD));

        show!(dup2(101, 102));
        show!(fcntl(102, F_GETFD));
        show!(dup2(102, 102));
        show!(dup3(102, 102, 0));
        show!(dup2(103, 104));
        show!(close(103));

        show!(syscall(SYS_close_range, 101, 200, 0));
        show!(fcntl(100, F_GETFD));
        show!(fcntl(102, F_GETFD));
    }

    fn descriptor_limit_is_enforced() {
        show!(setrlimit(RLIMIT_NOFILE, &rlimit { rlim_cur: 3, rlim_max: 100 }));
        show!(dup(0));
        show!(dup2(0, 50));
        show!(fcntl(0, F_DUPFD, 50));
        show!(socket(AF_INET, SOCK_STREAM, 0));
        show!(setrlimit(RLIMIT_NOFILE, &rlimit { rlim_cur: 101, rlim_max: 100 }));
    }

    fn duplicates_share_offset_and_flags() {
        let file = create(c"file");
        let copy = dup(file);
        put(file, "abc");
        show!(lseek(copy, 0, SEEK_CUR));
        fcntl(file, F_SETFL, O_APPEND | O_NONBLOCK);
        show!(fcntl(copy, F_GETFL) & (O_ACCMODE | O_APPEND | O_NONBLOCK | O_CREAT));
    }

    fn pipe_ends_with_its_last_writer() {
        let [reader, writer] = new_pipe(O_NONBLOCK);
        let copy = dup(writer);
        show!((events(reader), events(writer)));

        put(writer, "abc");
        show!(unread_bytes(reader));
        close(writer);
        show!(get(reader, 2));
        show!(events(reader));

        close(copy);
        show!(events(reader));
        show!(get(reader, 9));
        show!(events(reader));
        show!(get(reader, 9));

        show!(put(reader, "x"));
        show!(lseek(reader, 0, SEEK_CUR));
        show!(status(reader).st_mode & S_IFMT == S_IFIFO);
    }

    fn pipe_without_reader_raises_sigpipe() {
        let [reader, writer] = new_pipe(0);
        close(reader);
        show!(events(writer));
        show!(outcome(spawn(|| _ = put(writer, "x"))));
        handle(SIGPIPE, 0);
        show!(put(writer, "x"));
        show!(handled());
    }

    fn pipe_has_a_capacity() {
        let [reader, writer] = new_pipe(O_NONBLOCK);
        show!(fcntl(writer, F_GETPIPE_SZ));
        show!(put(writer, vec![0; 1 << 20]));
        show!(put(writer, "x"));
        show!(events(writer));
        show!(get(reader, 8192).is_ok());
        show!(events(writer));
        show!(fcntl(writer, F_SETPIPE_SZ, 4096));
        show!(fcntl(writer, F_SETPIPE_SZ, 100_000));
    }

    fn blocking_write_transfers_everything() {
        let [reader, writer] = new_pipe(0);
        let data: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        let child = spawn(|| _exit((put(writer, &data) == data.len() as isize).into()));
        close(writer);
        show!(fs::read(format!("/dev/fd/{reader}")).unwrap() == data);
        show!(outcome(child));
    }

    fn closing_a_descriptor_does_not_end_a_read() {
        let [reader, writer] = new_pipe(0);
        when_blocked(move || {
            close(reader);
            put(writer, "x");
        });
        show!(get(reader, 1));
    }

    fn fifo_waits_for_the_other_side() {
        show!(mkfifo(c"fifo".as_ptr(), 0o600));
        show!(open(c"fifo".as_ptr(), O_WRONLY | O_NONBLOCK));
        let child = spawn(|| _ = put(open(c"fifo".as_ptr(), O_WRONLY), "abc"));
        show!(fs::read_to_string("fifo").unwrap());
        show!(outcome(child));
        let reader = open(c"fifo".as_ptr(), O_RDONLY | O_NONBLOCK);
        show!(events(reader));
        show!(get(reader, 1));
    }

    fn eventfd_counts() {
        let counter = eventfd(0, EFD_NONBLOCK);
        show!(get(counter, 8));
        eventfd_write(counter, 3);
        eventfd_write(counter, 4);
        show!(get(counter, 4));
        show!(get(counter, 8));
        show!(eventfd_write(counter, u64::MAX));
        show!(eventfd_write(counter, u64::MAX - 1));
        show!(events(counter));
        show!(eventfd_write(counter, 1));
        let semaphore = eventfd(2, EFD_NONBLOCK | EFD_SEMAPHORE);
        show!([get(semaphore, 8), get(semaphore, 8), get(semaphore, 8)]);
    }

    fn eventfd_read_wakes_a_writer() {
        let counter = eventfd(5, 0);
        when_blocked(move || _ = get(counter, 8));
        show!(eventfd_write(counter, u64::MAX - 2));
    }

    fn epoll_triggers_on_levels_edges_or_once() {
        for mode in [0, EPOLLET, EPOLLONESHOT] {
            let epoll = epoll_create1(0);
            let [reader, writer] = new_pipe(0);
            watch(epoll, EPOLL_CTL_ADD, reader, EPOLLIN | mode);
            put(writer, "a");
            show!([ready_count(epoll), ready_count(epoll)]);
            put(writer, "b");
            show!(ready_count(epoll));
            watch(epoll, EPOLL_CTL_MOD, reader, EPOLLIN | mode);
            show!(events(epoll));
            show!(ready_count(epoll));
        }
    }

    fn epoll_watches_descriptions() {
        let epoll = epoll_create1(0);
        let counter = eventfd(1, 0);
        show!(watch(epoll, EPOLL_CTL_MOD, counter, EPOLLIN));
        show!(watch(epoll, EPOLL_CTL_ADD, counter, EPOLLIN));
        show!(watch(epoll, EPOLL_CTL_ADD, counter, EPOLLIN));
        show!(watch(epoll, EPOLL_CTL_ADD, epoll, EPOLLIN));
        show!(watch(epoll, EPOLL_CTL_ADD, create(c"file"), EPOLLIN));
        show!(epoll_wait(epoll, &mut zeroed(), 0, 0));
        let copy = dup(counter);
        close(counter);
        show!(ready_count(epoll));
        close(copy);
        show!(ready_count(epoll));
    }

    fn select_reports_sets_and_remaining_time() {
        let [reader, writer] = new_pipe(0);
        let mut readers = zeroed();
        let mut writers = zeroed();
        FD_SET(reader, &mut readers);
        FD_SET(writer, &mut writers);
        show!(select(writer + 1, &mut readers, &mut writers, null_mut(), null_mut()));
        show!((FD_ISSET(reader, &readers), FD_ISSET(writer, &writers)));
        let mut timeout = timeval { tv_sec: 0, tv_usec: 2000 };
        show!(select(0, null_mut(), null_mut(), null_mut(), &mut timeout));
        show!(timeout.tv_usec);
        close(writer);
        show!(select(writer + 1, null_mut(), &mut writers, null_mut(), &mut timeout));
        show!(events(writer));
    }

    fn sendfile_copies_to_pipes_and_files() {
        let input = create(c"input");
        put(input, "abcdef");
        let [reader, writer] = new_pipe(0);
        let mut offset = 1;
        show!(sendfile(writer, input, &mut offset, 3));
        show!((offset, lseek(input, 0, SEEK_CUR), get(reader, 9)));
        lseek(input, 4, SEEK_SET);
        show!(sendfile(create(c"output"), input, null_mut(), 9));
        show!((lseek(input, 0, SEEK_CUR), fs::read_to_string("output").unwrap()));
        show!(sendfile(writer, input, null_mut(), 9));
        show!(sendfile(writer, open(c"/bin/sh".as_ptr(), O_RDONLY), null_mut(), 4));
        show!(get(reader, 9));
    }

    fn advice_needs_a_file() {
        show!(posix_fadvise(create(c"file"), 0, 0, POSIX_FADV_DONTNEED));
        show!(posix_fadvise(create(c"file"), 0, 0, 99));
        show!(posix_fadvise(new_pipe(0)[0], 0, 0, POSIX_FADV_NORMAL));
        show!(posix_fadvise(999, 0, 0, POSIX_FADV_NORMAL));
    }

    fn signal_driven_io() {
        let [reader, _] = new_pipe(0);
        show!(fcntl(reader, F_SETFL, O_ASYNC));
        show!(fcntl(reader, F_GETFL) & O_ASYNC != 0);
        show!(fcntl(reader, F_SETOWN, getpid()));
    }

    fn allocated_blocks() {
        let file = create(c"file");
        posix_fallocate(file, 0, 1 << 16);
        show!((status(file).st_size, status(file).st_blocks));
    }

    fn free_space() {
        let mut space: statvfs = zeroed();
        statvfs(c"/proc".as_ptr(), &mut space);
        show!((space.f_bavail * space.f_frsize) >> 30);
    }

    fn store_to_a_map_updates_the_modification_time() {
        let file = create(c"file");
        put(file, "a");
        futimens(file, [milliseconds(0); 2].as_ptr());
        let map = mmap(null_mut(), 1, PROT_WRITE, MAP_SHARED, file, 0);
        *map.cast() = b'b';
        msync(map, 1, MS_SYNC);
        show!(status(file).st_mtime > 0);
    }

    fn invalid_addresses_are_refused() {
        let [reader, writer] = new_pipe(0);
        show!(write(writer, null(), 1));
        show!(fstat(reader, null_mut()));
        show!(open(null(), O_RDONLY));
        show!(writev(writer, null(), 2000));
    }

    fn copy_file_range_advances_its_offsets() {
        let input = create(c"input");
        let output = create(c"output");
        put(input, "abcdef");
        let mut from = 1;
        let mut to = 4;
        show!(copy_file_range(input, &mut from, output, null_mut(), 2, 0));
        show!(copy_file_range(input, &mut from, output, &mut to, 9, 0));
        show!((from, to, lseek(output, 0, SEEK_CUR), fs::read_to_string("output").unwrap()));
        show!(copy_file_range(input, &mut 0, input, &mut 1, 2, 0));
        show!(copy_file_range(input, &mut 0, input, &mut 6, 99, 0));
        show!(copy_file_range(input, &mut from, new_pipe(0)[1], null_mut(), 1, 0));
    }

    fn splice_moves_data_through_a_pipe() {
        let [reader, writer] = new_pipe(0);
        let mut sockets = [0; 2];
        socketpair(AF_UNIX, SOCK_STREAM, 0, sockets.as_mut_ptr());
        let file = create(c"file");
        let splice = |from, to, len| splice(from, null_mut(), to, null_mut(), len, SPLICE_F_NONBLOCK);
        show!(splice(reader, file, 9));
        put(sockets[0], "abcdef");
        show!(splice(sockets[1], file, 9));
        show!(splice(sockets[1], writer, 9));
        show!([splice(reader, file, 2), splice(reader, sockets[1], 9)]);
        show!((fs::read_to_string("file").unwrap(), get(sockets[0], 9), unread_bytes(reader)));
        close(sockets[0]);
        show!(splice(sockets[1], writer, 9));
    }
}
