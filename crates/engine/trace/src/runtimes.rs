//! The fixed texts with which the runtimes of programming languages report a program's mistake.

/// The words before the error in a panic of Rust's `Result::unwrap`.
pub const UNWRAP_BANNER: &str = "called `Result::unwrap()` on an `Err` value: ";

/// The phrases with which Go, Java, glibc and the kernel report that they had to stop a program.
const RUNTIME_ERRORS: &[&str] = &[
    // Go
    "[signal SIG",
    "runtime error:",
    "interface conversion:",
    "fatal error: concurrent map",
    "fatal error: all goroutines are asleep",
    "fatal error: stack overflow",
    "fatal error: sync:",
    "panic: assignment to entry in nil map",
    "panic: send on closed channel",
    "panic: close of ",
    "panic: sync:",
    // Java
    "NullPointerException",
    "OutOfBoundsException",
    "ClassCastException",
    "ArithmeticException",
    "ConcurrentModificationException",
    "StackOverflowError",
    "NegativeArraySizeException",
    "IllegalMonitorStateException",
    // glibc
    "Fatal glibc error",
    "double free",
    "free(): invalid",
    "malloc(): corrupted",
    "buffer overflow detected",
    "stack smashing detected",
    // The exit status of a process with a hardware fault, as Rust displays it
    " (SIGSEGV)",
    " (SIGBUS)",
    " (SIGFPE)",
    " (SIGILL)",
];

/// The phrases of the panics and exceptions that Rust, C++, Java, Python and JavaScript raise by themselves.
const BUILT_IN_MESSAGES: &[&str] = &[
    // Rust
    UNWRAP_BANNER,
    "called `Option::unwrap()`",
    "index out of bounds: the len is",
    "out of range for slice of length",
    "slice index starts at",
    " with overflow",
    "attempt to divide by zero",
    "RefCell already ",
    "no entry found for key",
    "removal index (is",
    "insertion index (is",
    "overflow when ",
    // C++
    "map::at",
    "_M_range_check",
    // Java
    "NoSuchElementException",
    // Python and JavaScript
    "AttributeError",
    "IndexError",
    "KeyError",
    "NameError",
    "RangeError",
    "ReferenceError",
    "TypeError",
    "UnboundLocalError",
    "ZeroDivisionError",
];

/// The phrases of assertions, to which a program may add a message of its own after a colon.
const BARE_ASSERTIONS: &[&str] = &[
    "AssertionError",
    "right` failed",
    "assertion failed: false",
    "entered unreachable code",
    "explicit panic",
];

/// Returns whether `text` reports an error after which no program can go on, such as a nil dereference.
#[must_use]
pub fn is_runtime_error(text: &str) -> bool {
    RUNTIME_ERRORS.iter().any(|phrase| text.contains(phrase))
}

/// Returns whether the message of a crash is the runtime's own, as that of `unwrap` or a bare `assert` is.
/// Unrelated bugs share such a message, so only its place tells them apart.
#[must_use]
pub fn is_built_in_message(message: &str) -> bool {
    let is_bare =
        |phrase| message.split_once(phrase).is_some_and(|(_, end)| !end.starts_with(": "));
    is_runtime_error(message)
        || BUILT_IN_MESSAGES.iter().any(|phrase| message.contains(phrase))
        || BARE_ASSERTIONS.iter().any(is_bare)
}

/// Returns whether the runtime has found a mistake of the program, such as a missing key, which is no
/// response to a disk error. An `unwrap` of an error may be one.
#[must_use]
pub fn is_mistake(message: &str) -> bool {
    is_built_in_message(message) && !message.contains(UNWRAP_BANNER)
}

/// Removes the thread's name from the first line of Java's or Rust's report, because any thread of a pool
/// may meet the same bug.
#[must_use]
pub fn without_thread(line: &str) -> &str {
    if let Some(rest) = line.strip_prefix("Exception in thread \"") {
        return rest.split_once("\" ").map_or(line, |(_, exception)| exception);
    }
    match line.find("panicked at ") {
        Some(start) if line.starts_with("thread '") => &line[start..],
        _ => line,
    }
}
