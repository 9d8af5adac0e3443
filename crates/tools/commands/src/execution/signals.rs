//! Graceful shutdown for long-running commands. The first SIGINT or SIGTERM sets a flag that the
//! command polls, and a second one exits immediately.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use signal_hook::consts::{SIGINT, SIGTERM, SIGXFSZ};
use signal_hook::flag;
use signal_hook::iterator::Signals as SignalStream;

use crate::execution::supervisor;
use crate::exit::SIGNAL_EXIT_BASE;

/// Records whether SIGINT or SIGTERM has been received.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals {
    /// The number of the most recently received signal, or 0 if there has been none.
    number: Arc<AtomicUsize>,
}

impl Signals {
    /// Installs the signal handlers. A second signal exits the process immediately.
    pub(crate) fn listen() -> io::Result<Self> {
        let signals = Signals::record()?;

        // The second signal of a supervised process is handled by its supervisor.
        if !supervisor::is_supervised() {
            let mut stream = SignalStream::new([SIGINT, SIGTERM])?;
            thread::spawn(move || {
                stream.forever().next();
                std::process::exit(SIGNAL_EXIT_BASE + supervisor::wait_for_repetition(&mut stream));
            });
        }
        Ok(signals)
    }

    /// Installs handlers that only record the signals, so that none of them ends the process.
    pub(crate) fn record() -> io::Result<Self> {
        let signals = Signals::default();
        for signal in [SIGINT, SIGTERM] {
            flag::register_usize(signal, signals.number.clone(), signal as usize)?;
        }

        // Make a write that exceeds the file size limit return an error.
        flag::register(SIGXFSZ, Arc::default())?;
        Ok(signals)
    }

    /// Returns the conventional exit code (130 or 143) if a signal has been received.
    pub(crate) fn exit_code(&self) -> Option<u8> {
        let number = self.number.load(Ordering::Relaxed) as i32;
        (number != 0)
            .then(|| u8::try_from(SIGNAL_EXIT_BASE + number).expect("130 and 143 fit in a u8"))
    }

    /// Returns whether a signal has been received.
    pub(crate) fn received(&self) -> bool {
        self.number.load(Ordering::Relaxed) != 0
    }
}
