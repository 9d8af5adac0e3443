//! Graceful shutdown for long-running commands. The first SIGINT or SIGTERM sets a flag that the
//! command polls, and a second one exits immediately.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use signal_hook::consts::{SIGINT, SIGTERM, SIGXFSZ};
use signal_hook::flag;

use crate::cli::execution::{interrupt, supervisor};
use crate::cli::exit::SIGNAL_EXIT_BASE;

/// Records whether SIGINT or SIGTERM has been received.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals {
    received: Arc<AtomicBool>,
    /// The number of the most recently received signal.
    number: Arc<AtomicUsize>,
}

impl Signals {
    /// Installs the signal handlers. A second signal exits the process immediately.
    pub(crate) fn listen() -> io::Result<Self> {
        let signals = Signals::default();
        for signal in [SIGINT, SIGTERM] {
            // A supervised process can get one signal twice, directly and from its supervisor, so
            // the supervisor handles the second signal instead.
            if !supervisor::is_supervised() {
                let received = signals.received.clone();
                flag::register_conditional_shutdown(signal, SIGNAL_EXIT_BASE + signal, received)?;
            }
            flag::register_usize(signal, signals.number.clone(), signal as usize)?;
            flag::register(signal, signals.received.clone())?;
        }

        interrupt::install_trial_handler()?;
        ignore_sigxfsz()?;
        Ok(signals)
    }

    /// Returns the conventional exit code (130 or 143) if a signal has been received.
    pub(crate) fn exit_code(&self) -> Option<u8> {
        let number = self.number.load(Ordering::Relaxed) as i32;
        self.received()
            .then(|| u8::try_from(SIGNAL_EXIT_BASE + number).expect("130 and 143 fit in a u8"))
    }

    /// Returns whether a signal has been received.
    pub(crate) fn received(&self) -> bool {
        self.received.load(Ordering::Relaxed)
    }
}

/// Makes a worker ignore SIGINT and SIGTERM. A terminal sends them to the whole process group, but
/// the parent decides when its workers stop.
pub(crate) fn ignore() -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        flag::register(signal, Arc::default())?;
    }
    ignore_sigxfsz()
}

/// Makes a write that exceeds the file size limit return an error instead of killing the process.
fn ignore_sigxfsz() -> io::Result<()> {
    flag::register(SIGXFSZ, Arc::default()).map(drop)
}
