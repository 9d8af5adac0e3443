//! Startup and shutdown of a server process.

use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
use squall_system::{Halt, HaltReason};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::timeout;

use crate::args::{CompatMode, ServeArgs};
use crate::disk::{DataDir, DirMetadata, DirState};
use crate::driver;
use crate::expiry;
use crate::first_start;
use crate::http;
use crate::peers::{PeerTls, accept, dial};
use crate::service::Service;
use crate::settings::ServerSettings;
use crate::shared::{DriverEvent, MAILBOX_EVENTS, SharedState};

/// Exit code: the node halted because of a disk failure, corruption, inconsistency or Raft library
/// error.
const HALTED: u8 = 1;
/// Exit code: an argument, file or address is invalid, or the leader contradicts the node's data.
/// A supervisor must not restart the node.
pub(crate) const BAD_INPUT: u8 = 2;
/// Exit code: the driver panicked.
const PANICKED: u8 = 101;

/// How long a stopping leader waits for its leadership transfer.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of file descriptors that regular client connections must leave free: 256 for incoming
/// peer connections, 63 for outgoing ones, and the rest for overflow connections and files. The
/// node halts if it cannot open its next log segment.
const RESERVED_DESCRIPTORS: rlim_t = 400;

/// Runs a server until the node halts or the process is asked to stop.
pub(crate) fn serve(args: &ServeArgs, service: Service) -> Result<ExitCode, String> {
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
    let path = std::path::absolute(&settings.data_dir).unwrap_or(settings.data_dir.clone());
    check_bootstrap_flags(args, directory.meta())
        .map_err(|reason| format!("{}: {reason}", path.display()))?;

    if args.bootstrap {
        directory.increment_start_count()?;
        slog::info!(log, "initialized the data directory; now start the node without --bootstrap");
        return Ok(ExitCode::SUCCESS);
    }
    if directory.meta().cluster_id.is_none() && !settings.is_joining {
        settings.check_founders()?;
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let result = runtime.block_on(async {
        let for_peers = [&args.tls_cert, &args.tls_ca];
        let for_clients = [&args.access.client_tls_cert, &args.access.client_tls_ca];
        for path in for_peers.into_iter().chain(for_clients).flatten() {
            expiry::watch(path, &log)?;
        }

        let peers = bind(settings.listen_peers.clone(), "peers").await?;
        let client_address =
            (settings.client_address.ip().to_string(), settings.client_address.port());
        let clients = bind(client_address, "clients").await?;
        let (sender, mailbox) = sync_channel(MAILBOX_EVENTS);
        let shared = Arc::new(SharedState::new(settings, directory, log, sender));
        run(shared, tls, mailbox, (peers, clients), args.stop_with_stdin).await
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

/// Checks that the bootstrap flags are valid for the data directory that `meta` describes.
///
/// An empty directory may belong to a new member, to one that has lost its disk, or to a volume that
/// isn't mounted. Only the operator knows which, so a node never starts on one unasked. The exception
/// is the imitation of raftexample, which has that bug too.
fn check_bootstrap_flags(args: &ServeArgs, meta: &DirMetadata) -> Result<(), String> {
    let is_empty = meta.starts == 0;
    if args.bootstrap && !is_empty {
        return Err(
            "the data directory is already initialized; start the node without --bootstrap".into(),
        );
    }
    if args.force_new_cluster && meta.cluster_id.is_none() {
        return Err(driver::NOTHING_TO_FORCE.into());
    }

    let is_implied = args.compat == Some(CompatMode::Raftexample) && !args.require_bootstrap;
    if !is_empty || args.bootstrap || is_implied {
        return Ok(());
    }

    let words: Vec<String> = std::env::args_os().map(|word| word.display().to_string()).collect();
    let command = shlex::try_join(words.iter().map(String::as_str));
    let command = command.expect("arguments contain no zero bytes");
    let id = args.id;
    Err(format!(
        "the data directory is empty\n\
         If node {id} has never run, run it once as the same user with --bootstrap added:\n  \
           {command} --bootstrap\n\
         If it has run before, check the path and that its volume is mounted. If its data\n\
         is lost, remove it, add the machine under an unused id, and bootstrap and start\n\
         that node with --join:\n  \
           raftkv conf del {id}\n  \
           raftkv conf add NEW_ID URL"
    ))
}

async fn bind((host, port): (String, u16), users: &str) -> Result<TcpListener, String> {
    let listener = TcpListener::bind((host.as_str(), port)).await;
    listener.map_err(|error| format!("cannot listen for {users} on {host}:{port}: {error}"))
}

async fn run(
    shared: Arc<SharedState>,
    tls: Option<PeerTls>,
    mailbox: Receiver<DriverEvent>,
    (peers, clients): (TcpListener, TcpListener),
    stop_with_stdin: bool,
) -> Result<ExitCode, String> {
    let (stop, stopped) = watch::channel(false);
    let serving = tokio::spawn(http::serve(Arc::clone(&shared), clients, stopped));
    let settings = &shared.settings;
    let scheme = settings.access.scheme();
    slog::info!(shared.log, "serving clients at {scheme}://{}", settings.client_address);

    let asked = pin!(stop_requested(stop_with_stdin, &shared.log));
    let code = run_member(&shared, tls, mailbox, peers, asked).await;

    let _ = stop.send(true);
    let _ = serving.await;
    code
}

/// Completes the first start if necessary, and runs the node until it halts or is `asked` to stop.
async fn run_member(
    shared: &Arc<SharedState>,
    tls: Option<PeerTls>,
    mailbox: Receiver<DriverEvent>,
    peers: TcpListener,
    mut asked: Pin<&mut impl Future<Output = &'static str>>,
) -> Result<ExitCode, String> {
    let listen = accept::listen(Arc::clone(shared), tls.clone(), peers);

    // A node with a log must load its address book before it meets any peer, because the book
    // determines whom it rejects. A new node has no log, and needs its peers in order to start.
    let mut listen_later = None;
    if shared.cluster_id().is_some() {
        listen_later = Some(listen);
    } else {
        // The disk ID must be durable before a peer hears of it.
        if let Err(error) = shared.directory().increment_start_count() {
            return Ok(halt_code(shared, driver::disk_failed(error)));
        }

        tokio::spawn(listen);
        let started = tokio::select! {
            started = first_start::run(shared, tls.as_ref()) => started,
            reason = &mut asked => Err(Halt { reason: HaltReason::Stopped, detail: reason.into() }),
        };
        if let Err(halt) = started {
            return Ok(halt_code(shared, halt));
        }
    }

    let ended = start_node(shared, mailbox)?;

    // A node that is forcing a new cluster must not hear from the former members.
    if shared.settings.config.forced_members.is_empty() {
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            shared.members_known.notified().await;
            if let Some(listen) = listen_later {
                tokio::spawn(listen);
            }
            dial::maintain_links(shared, tls).await;
        });
    }
    wait_for_node(shared, ended, asked).await
}

/// Waits until the driver has `ended`, and stops it gracefully if the process is `asked` to stop.
async fn wait_for_node(
    shared: &SharedState,
    mut ended: oneshot::Receiver<Result<Halt, String>>,
    asked: impl Future<Output = &'static str>,
) -> Result<ExitCode, String> {
    let reason = tokio::select! {
        end = &mut ended => return exit_code(shared, end),
        reason = asked => reason,
    };

    slog::info!(shared.log, "stopping: {reason}");
    let (reply_to, resigned) = oneshot::channel();
    shared.post(DriverEvent::Resign { reply_to });
    // Stop even if the transfer does not complete.
    let _ = timeout(RESIGN_TIMEOUT, resigned).await;

    // The mailbox may be full, or the driver may have halted in the meantime.
    let end = loop {
        shared.post(DriverEvent::Stop);
        if let Ok(end) = timeout(Duration::from_millis(10), &mut ended).await {
            break end;
        }
    };

    let code = exit_code(shared, end);
    if shared.settings.config.forced_members.is_empty() {
        return code;
    }
    slog::crit!(shared.log, "--force-new-cluster was interrupted; run it again");
    code.map(|_| ExitCode::from(HALTED))
}

/// Spawns the driver thread. The returned channel receives its result.
fn start_node(
    shared: &Arc<SharedState>,
    mailbox: Receiver<DriverEvent>,
) -> Result<oneshot::Receiver<Result<Halt, String>>, String> {
    let (sender, receiver) = oneshot::channel();
    let shared = Arc::clone(shared);
    std::thread::Builder::new()
        .name("node".into())
        .spawn(move || drop(sender.send(driver::run(shared, &mailbox))))
        .map_err(|error| format!("cannot spawn the driver thread: {error}"))?;
    Ok(receiver)
}

/// Waits for SIGTERM, SIGINT or, if requested, the end of standard input. Returns a description of
/// the cause.
///
/// SIGHUP is ignored, because tools send it after they renew a certificate, often to every node.
async fn stop_requested(stop_with_stdin: bool, log: &slog::Logger) -> &'static str {
    let listen = |kind| signal(kind).expect("signal handlers can be installed");
    let mut terminate = listen(SignalKind::terminate());
    let mut interrupt = listen(SignalKind::interrupt());
    let mut hangup = listen(SignalKind::hangup());

    let input_end = Arc::new(Notify::new());
    if stop_with_stdin {
        let input_end = Arc::clone(&input_end);
        // This thread blocks on standard input, and is never joined.
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            input_end.notify_one();
        });
    }

    loop {
        tokio::select! {
            _ = terminate.recv() => return "SIGTERM",
            _ = interrupt.recv() => return "SIGINT",
            () = input_end.notified() => return "standard input was closed",
            _ = hangup.recv() => {
                slog::warn!(log, "ignored SIGHUP; restart the node to load new certificates");
            }
        }
    }
}

/// The result of the driver thread. The outer error means that the thread panicked.
type DriverResult = Result<Result<Halt, String>, oneshot::error::RecvError>;

/// Logs why the node halted and returns the process's exit code.
fn exit_code(shared: &SharedState, end: DriverResult) -> Result<ExitCode, String> {
    // The panic hook has already printed the message.
    let Ok(end) = end else { return Ok(ExitCode::from(PANICKED)) };
    Ok(halt_code(shared, end?))
}

/// Logs a halt and returns the process's exit code for it.
fn halt_code(shared: &SharedState, Halt { reason, detail }: Halt) -> ExitCode {
    match reason {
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
            ExitCode::from(if shared.is_contradicted.load(Relaxed) { BAD_INPUT } else { HALTED })
        }
    }
}
