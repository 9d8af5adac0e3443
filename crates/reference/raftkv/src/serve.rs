//! Startup and shutdown of a server process.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
use squall_system::{Halt, HaltReason};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::args::ServeArgs;
use crate::disk::{DataDir, DirState};
use crate::driver;
use crate::http;
use crate::peers::{PeerTls, accept, dial};
use crate::service::Service;
use crate::settings::ServerSettings;
use crate::shared::{DriverEvent, MAILBOX_EVENTS, SharedState};

/// Exit code: the node halted because of a disk failure, corruption, inconsistency or Raft library
/// error.
const HALTED: u8 = 1;
/// Exit code: an argument, file or address is invalid.
const BAD_INPUT: u8 = 2;
/// Exit code: the driver panicked.
const PANICKED: u8 = 101;

/// How long a stopping leader waits for its leadership transfer.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of file descriptors that regular client connections must leave free: 256 for incoming
/// peer connections, 63 for outgoing ones, and the rest for overflow connections and files. The
/// node halts if it cannot open its next log segment.
const RESERVED_DESCRIPTORS: rlim_t = 400;

/// Runs a server until the node halts or the process is asked to stop.
pub(crate) fn serve(args: &ServeArgs, service: Service) -> ExitCode {
    match try_serve(args, service) {
        Ok(code) => code,
        Err(reason) => {
            eprintln!("raftkv: {reason}");
            ExitCode::from(BAD_INPUT)
        }
    }
}

fn try_serve(args: &ServeArgs, service: Service) -> Result<ExitCode, String> {
    let mut settings = ServerSettings::new(args, service)?;
    let log = crate::log::logger(settings.id, args.quiet, args.log_format);

    let allowed = reserve_descriptors(settings.connections_max)?;
    if allowed < settings.connections_max {
        slog::warn!(log, "the limit on open files allows only {allowed} client connections");
        settings.connections_max = allowed;
    }

    let tls = PeerTls::read(args)?;
    let mut directory = DataDir::open(&settings.data_dir, settings.id, &settings.cluster_name)?;

    // A wiped majority may have accepted writes before it was detected. Forcing salvages them.
    if !(args.force_new_cluster && directory.meta().state == DirState::Wiped) {
        directory.check_usable()?;
    }
    check_bootstrap_flags(args, directory.meta().starts == 0)
        .map_err(|reason| format!("{}: {reason}", settings.data_dir.display()))?;

    directory.propose_cluster_id((!args.join).then(|| settings.bootstrap_id()));
    if args.bootstrap {
        directory.increment_start_count()?;
        slog::info!(log, "initialized the data directory; now start the node without --bootstrap");
        return Ok(ExitCode::SUCCESS);
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let result = runtime.block_on(async {
        let peers = bind(settings.listen_peers.clone(), "peers").await?;
        let client_address =
            (settings.client_address.ip().to_string(), settings.client_address.port());
        let clients = bind(client_address, "clients").await?;
        let (sender, mailbox) = sync_channel(MAILBOX_EVENTS);
        let shared = Arc::new(SharedState::new(settings, directory.meta(), log, sender));
        run(shared, tls, directory, mailbox, (peers, clients), args.stop_with_stdin).await
    });

    // Don't wait for the remaining tasks.
    runtime.shutdown_background();
    result
}

/// Raises the limit on open files to make room for `wanted` client connections, and returns the
/// number of connections that fit.
fn reserve_descriptors(wanted: usize) -> Result<usize, String> {
    let failed = |error| format!("cannot adjust the limit on open files: {error}");
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).map_err(failed)?;
    let needed = (wanted as rlim_t).saturating_add(RESERVED_DESCRIPTORS).min(hard);

    let is_raised = soft < needed && setrlimit(Resource::RLIMIT_NOFILE, needed, hard).is_ok();
    let limit = if is_raised { needed } else { soft };
    match limit.saturating_sub(RESERVED_DESCRIPTORS).min(wanted as rlim_t) {
        0 => Err(format!(
            "the limit on open files is {limit}, but more than {RESERVED_DESCRIPTORS} are needed; \
             raise it with `ulimit -n`"
        )),
        connections => Ok(connections as usize),
    }
}

/// Checks that the bootstrap flags are valid for the data directory, which is new if `is_new` is
/// true.
fn check_bootstrap_flags(args: &ServeArgs, is_new: bool) -> Result<(), &'static str> {
    match (is_new, args.bootstrap) {
        (false, true) => {
            Err("the data directory is already initialized; start the node without --bootstrap")
        }
        (true, false) if args.force_new_cluster => {
            Err("the data directory is empty; --force-new-cluster needs the data of a surviving \
                 member")
        }
        (true, false) if args.require_bootstrap => {
            Err("the data directory is empty; if this is a new member, run with --bootstrap \
                 once; if the node has lost its data, remove it from the cluster and add it \
                 under a new id")
        }
        _ => Ok(()),
    }
}

/// Starts the peer transport. First waits for the driver to load the address book, which determines
/// the nodes to reject.
async fn start_peers(shared: Arc<SharedState>, tls: Option<PeerTls>, listener: TcpListener) {
    shared.members_known.notified().await;
    tokio::spawn(accept::listen(Arc::clone(&shared), tls.clone(), listener));
    dial::maintain_links(shared, tls).await;
}

async fn bind((host, port): (String, u16), users: &str) -> Result<TcpListener, String> {
    let listener = TcpListener::bind((host.as_str(), port)).await;
    listener.map_err(|error| format!("cannot listen for {users} on {host}:{port}: {error}"))
}

async fn run(
    shared: Arc<SharedState>,
    tls: Option<PeerTls>,
    directory: DataDir,
    mailbox: Receiver<DriverEvent>,
    (peers, clients): (TcpListener, TcpListener),
    stop_with_stdin: bool,
) -> Result<ExitCode, String> {
    let mut ended = start_node(&shared, directory, mailbox)?;

    // A node that is forcing a new cluster must not hear from the former members.
    if shared.settings.config.forced_members.is_empty() {
        tokio::spawn(start_peers(Arc::clone(&shared), tls, peers));
    }

    let (stop, stopped) = watch::channel(false);
    let serving = tokio::spawn(http::serve(Arc::clone(&shared), clients, stopped));
    let settings = &shared.settings;
    let scheme = settings.access.scheme();
    slog::info!(shared.log, "serving clients at {scheme}://{}", settings.client_address);

    let asked = stop_requested(stop_with_stdin);
    tokio::pin!(asked);
    let code = tokio::select! {
        end = &mut ended => exit_code(&shared, end),
        reason = &mut asked => {
            slog::info!(shared.log, "stopping: {reason}");
            let (reply_to, resigned) = oneshot::channel();
            shared.post(DriverEvent::Resign { reply_to });
            // Stop even if the transfer does not complete.
            let _ = timeout(RESIGN_TIMEOUT, resigned).await;
            while !shared.post(DriverEvent::Stop) && !ended.is_terminated() {
                sleep(Duration::from_millis(10)).await;
            }
            let code = exit_code(&shared, ended.await);
            if settings.config.forced_members.is_empty() {
                code
            } else {
                slog::crit!(shared.log, "--force-new-cluster was interrupted; run it again");
                code.map(|_| ExitCode::from(HALTED))
            }
        }
    };

    let _ = stop.send(true);
    let _ = serving.await;
    code
}

/// Spawns the driver thread. The returned channel receives its result.
fn start_node(
    shared: &Arc<SharedState>,
    directory: DataDir,
    mailbox: Receiver<DriverEvent>,
) -> Result<oneshot::Receiver<Result<Halt, String>>, String> {
    let (sender, receiver) = oneshot::channel();
    let shared = Arc::clone(shared);
    std::thread::Builder::new()
        .name("node".into())
        .spawn(move || drop(sender.send(driver::run(shared, directory, &mailbox))))
        .map_err(|error| format!("cannot spawn the driver thread: {error}"))?;
    Ok(receiver)
}

/// Waits for SIGTERM, SIGINT or, if requested, the end of standard input. Returns a description of
/// the cause.
async fn stop_requested(stop_with_stdin: bool) -> &'static str {
    let listen = |kind| signal(kind).expect("signal handlers can be installed");
    let mut terminate = listen(SignalKind::terminate());
    let mut interrupt = listen(SignalKind::interrupt());

    let input_end = Arc::new(Notify::new());
    if stop_with_stdin {
        let input_end = Arc::clone(&input_end);
        // This thread blocks on standard input, and is never joined.
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            input_end.notify_one();
        });
    }

    tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        () = input_end.notified() => "standard input was closed",
    }
}

/// The result of the driver thread. The outer error means that the thread panicked.
type DriverResult = Result<Result<Halt, String>, oneshot::error::RecvError>;

/// Logs why the node halted and returns the process's exit code.
fn exit_code(shared: &SharedState, end: DriverResult) -> Result<ExitCode, String> {
    // The panic hook has already printed the message.
    let Ok(end) = end else { return Ok(ExitCode::from(PANICKED)) };
    let Halt { reason, detail } = end?;
    Ok(match reason {
        HaltReason::Stopped => {
            slog::info!(shared.log, "stopped: {detail}");
            ExitCode::SUCCESS
        }
        HaltReason::Removed => {
            slog::info!(shared.log, "this node was removed from the cluster: {detail}");
            ExitCode::SUCCESS
        }
        HaltReason::DiskFailed
        | HaltReason::Corrupt
        | HaltReason::Inconsistent
        | HaltReason::Library
        | HaltReason::ProtocolError
        | HaltReason::Hung
        | HaltReason::Exited
        | HaltReason::Aborted
        | HaltReason::Crashed
        | HaltReason::OutOfMemory
        | HaltReason::Declared
        | HaltReason::Unsupported => {
            slog::crit!(shared.log, "the node halted ({}): {detail}", reason.name());
            ExitCode::from(HALTED)
        }
    })
}
