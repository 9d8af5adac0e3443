//! The modules for each version of openraft, which the crate root re-exports.

/// Generates Squall's openraft API for one openraft version, given the matching module of
/// `squall_openraft`.
macro_rules! integration {
    ($version:ident) => {
        pub use squall_openraft::$version::*;
        pub use squall_tokio::BoxError;

        /// Returns the system under test for the application `A`. `name` and `version` are recorded
        /// in traces.
        #[must_use]
        pub fn sut<A: Application>(name: &str, version: &str) -> $crate::Sut {
            type Node<A> = squall_tokio::TokioNode<OpenraftSystem<A>>;
            $crate::Sut::new::<Node<A>>(name, version, |scenario| {
                squall_openraft::Settings::new(&scenario.node_settings())
            })
            .with_workarounds(squall_openraft::Workarounds::keys())
        }
    };
}

/// Tests an application's own [openraft] storage and state machine.
///
/// Implement [`Application`](openraft::Application), and pass the result of
/// [`sut`](openraft::sut) to [`test()`](crate::test). Squall
/// provides the network, bootstraps the cluster and changes its membership. It also wraps the
/// storage, so that the invariant checks run without any instrumentation.
///
/// | openraft | Feature of `squall` | Module |
/// |---|---|---|
/// | 0.9 with `storage-v2` | `openraft` | `squall::openraft` |
/// | 0.9 with `RaftStorage` and `Adaptor` | `openraft-storage-v1` | `squall::openraft` |
/// | 0.10 | `openraft-0-10` | `squall::openraft_0_10` |
///
/// In traces, log indexes start at 1, and a term includes its leader: term 3 on n2 is shown as 302.
///
/// [openraft]: https://docs.rs/openraft
#[cfg(feature = "openraft-storage-v1")]
pub mod openraft {
    integration!(v0_9);
}

/// Tests an application's own openraft 0.10 storage and state machine.
///
/// Implement [`Application`](openraft_0_10::Application), and pass the result of
/// [`sut`](openraft_0_10::sut) to [`test()`](crate::test). The API is the same as that of
/// `squall::openraft`, which supports 0.9. `squall init --in-process openraft` generates a complete
/// example.
#[cfg(feature = "openraft-0-10")]
pub mod openraft_0_10 {
    integration!(v0_10);
}
