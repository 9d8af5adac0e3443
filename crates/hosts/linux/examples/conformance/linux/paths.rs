//! Cases for names, links and directories.

use std::os::unix::fs::{MetadataExt, symlink};

use super::*;

/// Returns the error's name, or `ok`.
fn result<T>(result: io::Result<T>) -> String {
    result.map_or_else(|error| error_name(error.raw_os_error().unwrap()), |_| "ok".to_owned())
}

unsafe fn next_name(directory: *mut DIR) -> Option<String> {
    let entry = readdir(directory).as_ref()?;
    Some(CStr::from_ptr(entry.d_name.as_ptr()).to_str().unwrap().to_owned())
}

cases! {
    fn hard_links_share_a_file_that_outlives_its_names() {
        let file = create(c"a");
        show!(result(fs::hard_link("a", "b")));
        show!(result(fs::hard_link("a", "b")));
        show!(result(fs::hard_link(".", "c")));
        show!(result(fs::rename("a", "b")));
        show!(status(file).st_nlink);
        fs::remove_file("a").unwrap();
        show!((put(file, "abc"), fs::read_to_string("b").unwrap()));
        fs::remove_file("b").unwrap();
        show!((put(file, "d"), fsync(file), status(file).st_nlink, status(file).st_size));
    }

    fn renames_follow_the_rules_for_directories() {
        fs::create_dir_all("d/e").unwrap();
        fs::create_dir("empty").unwrap();
        create(c"file");
        for (from, to) in [("d", "d/e/f"), ("d/e", "d"), ("empty", "d"), ("file", "empty")] {
            show!(result(fs::rename(from, to)));
        }
        for (from, to) in [("empty", "file"), ("file", "new/"), (".", "new"), ("d/e", "empty")] {
            show!(result(fs::rename(from, to)));
        }
        show!(renameat2(AT_FDCWD, c"d".as_ptr(), AT_FDCWD, c"empty".as_ptr(), RENAME_NOREPLACE));
        for path in [".", "d/..", "file", "missing", "d/"] {
            show!(result(fs::remove_dir(path)));
        }
        show!(result(fs::remove_file("empty")));
    }

    fn symbolic_links_are_resolved_step_by_step() {
        fs::create_dir_all("d/e").unwrap();
        fs::write("d/file", "text").unwrap();
        for (target, path) in [("d/e", "link"), ("loop", "loop"), ("new", "dangling"), ("/dev", "dev")] {
            symlink(target, path).unwrap();
        }
        for path in ["link/../file", "loop", "dangling", "d/file/", "missing/../d/file", "dev/null"] {
            show!(result(fs::read(path)));
        }
        show!(fs::read_link("link").unwrap());
        show!(["link", "link/"].map(|path| fs::symlink_metadata(path).unwrap().is_dir()));
        show!(open(c"link".as_ptr(), O_NOFOLLOW));
        show!(result(fs::File::create_new("dangling")));
        show!((result(fs::write("dangling", "")), fs::exists("new").unwrap()));
        show!(result(fs::remove_dir("link/")));
        show!(result(fs::write("x".repeat(256), "")));
    }

    fn working_directory_follows_its_directory() {
        fs::create_dir("old").unwrap();
        chdir(c"old".as_ptr());
        show!(result(fs::rename("../old", "../new")));
        show!(std::env::current_dir().unwrap().file_name());
        show!(result(fs::remove_dir("../new")));
        show!(result(fs::write("file", "")));
        show!(result(std::env::current_dir()));
    }

    fn every_ancestor_is_listed_by_its_parent() {
        let directory = std::env::current_dir().unwrap();
        let is_listed = |path: &std::path::Path| {
            let Some(parent) = path.parent() else { return true };
            fs::read_dir(parent).unwrap().flatten().any(|entry| entry.path() == path)
        };
        show!(directory.ancestors().all(is_listed));
    }

    fn parent_of_tmp() {
        chdir(c"/tmp".as_ptr());
        chdir(c"..".as_ptr());
        show!(std::env::current_dir().unwrap());
    }

    fn listing_has_each_name_once_while_names_are_removed() {
        let mut expected = vec![".".to_owned(), "..".to_owned()];
        expected.extend((0..20).map(|number| format!("{number:02}")));
        expected[2..].iter().for_each(|name| fs::write(name, "").unwrap());
        let directory = opendir(c".".as_ptr());
        let mut names: Vec<_> = (0..5).filter_map(|_| next_name(directory)).collect();
        let position = telldir(directory);
        names.iter().for_each(|name| drop(fs::remove_file(name)));
        seekdir(directory, position);
        names.extend(std::iter::from_fn(|| next_name(directory)));
        show!(names.is_sorted());
        names.sort();
        show!(names == expected);
    }

    fn times_and_permissions_can_be_set() {
        let file = create(c"file");
        let times = [timespec { tv_sec: 5, tv_nsec: 6 }, timespec { tv_sec: 7, tv_nsec: 8 }];
        show!(futimens(file, times.as_ptr()));
        let omitted = [timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, times[0]];
        show!(utimensat(AT_FDCWD, c"file".as_ptr(), omitted.as_ptr(), 0));
        show!((status(file).st_atime, status(file).st_mtime, status(file).st_mtime_nsec));
        show!(utimensat(AT_FDCWD, c"missing".as_ptr(), times.as_ptr(), 0));
        utimensat(AT_FDCWD, c".".as_ptr(), times.as_ptr(), 0);
        create(c"other");
        show!(fs::metadata(".").unwrap().mtime() > 7);
        show!((fchmod(file, 0o640), status(file).st_mode));
        show!(access(c"file".as_ptr(), X_OK));
        show!(chown(c"file".as_ptr(), getuid(), u32::MAX));
        show!(chown(c"missing".as_ptr(), getuid(), u32::MAX));
    }
}
