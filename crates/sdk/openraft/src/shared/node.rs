//! Startup and shutdown of a simulated openraft node.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use squall_system::options::MILLISECOND;
use squall_system::{
    Capabilities, ConfigOverrides, Contract, Halt, HaltReason, Nanos, PortableSettings,
    RaftEventKind, RaftEventKinds, RaftVariation, ReadMode, SettingsSupport, StartMode, Support,
};
use squall_tokio::{BoxError, Node, Storage};

use super::observed::{self, ObservedLog, ObservedStateMachine};
use super::openraft::{Config, SnapshotPolicy};
use super::server::Server;
use super::{Application, IS_V0_9, network, storage};
use crate::calls::{METHOD_NAMES, OPEN};
use crate::settings::{Settings, option_specs};
use crate::tracker::Tracker;

/// Runs the application `A` on a simulated tokio runtime.
///
/// The system under test is `squall_tokio::TokioNode<OpenraftSystem<A>>`. The function
/// `squall::openraft::sut` creates it for you.
#[derive(Debug)]
pub struct OpenraftSystem<A>(PhantomData<A>);

impl<A: Application> squall_tokio::Application for OpenraftSystem<A> {
    type Config = Settings;

    fn contract(settings: &Settings) -> Contract {
        use RaftEventKind::{LeaseRefused, Proposed, TornTail, Vote};
        let mut unreported = RaftEventKinds::of(&[TornTail, Proposed, LeaseRefused]);
        if !super::has_unique_terms::<A::Types>() {
            unreported.insert(Vote);
        }

        let mut contract = Contract {
            capabilities: Capabilities {
                membership: true,
                joint: true,
                learners: true,
                transfer: !IS_V0_9,
                always_replies: true,
                ..Capabilities::NONE
            },
            stops_on_disk_error: true,
            settings: settings_support::<A>(&settings.portable, &config::<A>(settings)),
            raft_events: RaftEventKinds::ALL.difference(unreported),
            storage_methods: METHOD_NAMES,
            variations: variations(),
            ..squall_tokio::CONTRACT
        };
        A::contract(&mut contract);

        // openraft's RPCs assume at-most-once delivery.
        contract.link.duplicates = false;
        contract
    }

    fn storage(_: &Settings) -> Storage {
        A::storage()
    }

    fn apply_overrides(settings: &Settings, overrides: &ConfigOverrides) -> Settings {
        let mut settings = *settings;
        overrides.apply(&mut settings.portable);
        overrides.apply(&mut settings.options);
        settings
    }

    async fn run(settings: Settings, node: Node) -> Result<(), BoxError> {
        let contract = Self::contract(&settings);
        if let Err(halt) = run::<A>(settings, &contract, &node).await {
            node.halt(halt);
        }
        Ok(())
    }
}

/// Runs a node until it fails or is asked to stop.
async fn run<A: Application>(
    settings: Settings,
    contract: &Contract,
    node: &Node,
) -> Result<(), Halt> {
    let config = config::<A>(&settings).validate();
    let config =
        config.map_err(|error| Halt::library_error(&format!("invalid configuration: {error}")))?;

    let call = node.begin_storage_call(OPEN);
    let opened = call.end(A::open(node.data_dir()).await);
    let (application, mut log, mut machine) = opened.map_err(|error| Halt {
        reason: HaltReason::Corrupt,
        detail: format!("cannot open the storage: {error}"),
    })?;
    let application = Arc::new(application);

    let inconsistent = |error: BoxError| Halt {
        reason: HaltReason::Inconsistent,
        detail: format!("cannot recover from the storage: {error}"),
    };
    let recovered = observed::recover(node, &*application, &mut log, &mut machine).await;
    let recovered = recovered.map_err(inconsistent)?;

    let workarounds = settings.active_workarounds(IS_V0_9, A::needs_workarounds());
    let tracker = Tracker::new(node.clone(), workarounds, recovered, IS_V0_9);
    let log = ObservedLog { inner: log, tracker: tracker.clone() };
    let machine = ObservedStateMachine {
        inner: machine,
        tracker: tracker.clone(),
        application: Arc::clone(&application),
    };
    let raft = storage::start(Arc::new(config), log, machine).await.map_err(inconsistent)?;

    if let StartMode::Bootstrap { voters, .. } = node.start_mode()
        && voters.contains(node.id())
    {
        let raft = raft.clone();
        let nodes = Server::<A>::nodes(voters);
        // This fails harmlessly if the node is already initialized.
        tokio::task::spawn_local(async move { drop(raft.initialize(nodes).await) });
    }

    network::serve::<A>(&raft, &tracker);
    let checks_leader = settings.options.check_leader;
    Rc::new(Server::new(application, raft.clone(), tracker.clone(), contract, checks_leader))
        .start();

    tokio::select! {
        biased;
        halt = super::watch::<A>(&raft, &tracker) => Err(halt),
        () = node.stopped() => {
            // The node exits whether or not the library shuts down cleanly.
            let _ = raft.shutdown().await;
            Ok(())
        }
    }
}

/// Builds the openraft configuration from the scenario's settings, and applies the application's
/// adjustments.
fn config<A: Application>(settings: &Settings) -> Config {
    // In 0.9, `Config::default` runs a command-line parser, which costs more than a node's start.
    static DEFAULT: LazyLock<Config> = LazyLock::new(Config::default);

    let Settings { portable, options, .. } = settings;
    let heartbeat_interval = portable.heartbeat_interval().div_ceil(MILLISECOND);
    let election_timeout =
        portable.election_timeout().div_ceil(MILLISECOND).max(heartbeat_interval + 1);

    let mut config = Config {
        heartbeat_interval,
        election_timeout_min: election_timeout,
        election_timeout_max: 2 * election_timeout,
        snapshot_policy: match portable.snapshot_every {
            0 => SnapshotPolicy::Never,
            entries => SnapshotPolicy::LogsSinceLast(entries),
        },
        max_in_snapshot_log_to_keep: portable.catch_up_entries,
        max_payload_entries: options.append_entries_max,
        purge_batch_size: options.purge_entries_min,
        install_snapshot_timeout: options.snapshot_timeout.div_ceil(MILLISECOND),
        ..DEFAULT.clone()
    };

    super::apply_settings(&mut config, settings);
    A::configure(&mut config);
    config
}

/// Determines which node settings the application honors, by comparing the `requested` settings
/// with the openraft configuration in effect.
fn settings_support<A: Application>(
    requested: &PortableSettings,
    config: &Config,
) -> SettingsSupport {
    fn support<T: PartialEq>(requested: T, effective: T) -> Support<T> {
        if requested == effective { Support::Honored } else { Support::Fixed(effective) }
    }

    let nanos = |millis: u64| -> Nanos { millis.saturating_mul(MILLISECOND) };
    let snapshot_every = match config.snapshot_policy {
        SnapshotPolicy::LogsSinceLast(entries) => entries,
        SnapshotPolicy::Never => 0,
    };

    SettingsSupport {
        election_timeout: support(requested.election_timeout(), nanos(config.election_timeout_min)),
        heartbeat_interval: support(
            requested.heartbeat_interval(),
            nanos(config.heartbeat_interval),
        ),
        pre_vote: super::pre_vote(config)
            .map_or(Support::Fixed(false), |pre_vote| support(requested.pre_vote, pre_vote)),
        check_quorum: Support::Fixed(false),
        snapshot_every: support(requested.snapshot_every, snapshot_every),
        catch_up_entries: support(requested.catch_up_entries, config.max_in_snapshot_log_to_keep),
        read_mode: Support::Fixed(ReadMode::ReadIndex),
        options: option_specs(IS_V0_9, A::needs_workarounds()),
        ..SettingsSupport::ALL
    }
}

/// Returns the ways in which openraft differs from the strictest reading of Raft.
///
/// It runs in several tasks, and its state only shows in its calls to the storage. A node refuses its
/// vote while it has a leader, and installs any snapshot beyond its commit index. Version 0.10 adds
/// lease reads, and announces a transfer to all nodes at once.
fn variations() -> &'static [RaftVariation] {
    use RaftVariation::*;
    if IS_V0_9 {
        &[DeferredSteps, LateEvents, SelectiveVotes, RedundantSnapshots]
    } else {
        &[
            DeferredSteps,
            LateEvents,
            SelectiveVotes,
            RedundantSnapshots,
            // `Raft::initialize` starts an election without a pre-vote.
            EarlyElections,
            ExtendedLeases,
            EarlyTransfers,
        ]
    }
}
