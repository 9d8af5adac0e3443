//! A single node with a lock that expires, and the workload that tests it.
//!
//! The variable `LOCK_WORKLOAD` removes the workload (`none`), or replaces it with an endless loop (`spin`),
//! a single client (`single`), one without checks (`unchecked`) or that of another feature (`other`).

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::error::Error;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use squall::system::{
    Contract, Key, Nanos, Op, Output, ReadPath, Reply, Request, Response, RestartContract, Value,
};
use squall::tokio::{Application, BoxError, Node, TokioNode};
use squall::trace::Outcome;
use squall::{Client, InjectedBug, Sut};
use squall_assert::always;

/// The least time for which a grant or a renewal lasts, from the start of its call.
const TTL: Nanos = 100_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    IgnoredRenewal,
    NoMargin,
    NoExpiry,
    LostWrites,
}

struct Locks;

impl Application for Locks {
    type Config = Option<Bug>;

    fn contract(_: &Option<Bug>) -> Contract {
        Contract { restart: RestartContract::Volatile, ..squall::tokio::CONTRACT }
    }

    async fn run(bug: Option<Bug>, node: Node) -> Result<(), BoxError> {
        // The clock may run 60% too fast.
        let lifetime = Duration::from_nanos(match bug {
            Some(Bug::NoMargin) => TTL,
            Some(Bug::NoExpiry) => TTL * 1_000_000,
            _ => TTL * 16 / 10,
        });

        let mut requests = node.client_requests();
        let mut store = BTreeMap::<Key, Value>::new();
        let mut token = 0;
        let mut expiry = Instant::now();
        loop {
            let (id, Request::Op { op, .. }) = requests.recv().await else { continue };
            let is_held = Instant::now() < expiry;
            let output = match &op {
                Op::Call { call, .. } if call == "acquire" && !is_held => {
                    token += 1;
                    expiry = Instant::now() + lifetime;
                    Output::Value(Some(token.to_string().into()))
                }
                Op::Call { call, .. } if *call == format!("renew {token}") && is_held => {
                    if bug != Some(Bug::IgnoredRenewal) {
                        expiry = Instant::now() + lifetime;
                    }
                    Output::Value(Some(token.to_string().into()))
                }
                Op::Call { .. } => Output::Value(None),
                _ => {
                    let (value, output) = op.apply(store.get(op.key()));
                    let value = value.filter(|_| bug != Some(Bug::LostWrites));
                    store.extend(value.map(|value| (op.key().clone(), value)));
                    output
                }
            };
            let response = Response::Output(output);
            node.reply(id, Reply::Ok { response, index: 0, path: ReadPath::Log });
        }
    }
}

/// A token, and the time until which the node has promised it the lock.
#[derive(Clone, Copy, Default)]
struct Lease {
    token: u64,
    until: Nanos,
}

async fn workload([a, b]: [Client; 2]) -> Result<(), Box<dyn Error>> {
    let newest = Cell::default();
    tokio::join!(compete(&a, &newest), compete(&b, &newest));

    for _ in 0..10 {
        if ask(&a, "acquire".to_owned()).await.is_some() {
            return Ok(());
        }
        a.sleep(TTL).await;
    }
    Err("the lock never expired".into())
}

async fn compete(client: &Client, newest: &Cell<Lease>) {
    let mut call = "acquire".to_owned();
    while !client.is_ending() {
        client.sleep(client.random(0..TTL)).await;
        let granted = ask(client, call).await;
        call = "acquire".to_owned();
        let Some(lease) = granted else { continue };

        let Lease { token, until } = newest.get();
        log::info!("{client} holds token {}", lease.token);
        always!(
            lease.token <= token || client.now() >= until,
            "one-holder",
            "token {token} is held"
        );
        if lease.token >= token {
            newest.set(lease);
        }
        if client.random(0..3) > 0 {
            call = format!("renew {}", lease.token);
        }
    }
}

async fn ask(client: &Client, call: String) -> Option<Lease> {
    let done = client.call(Op::call("lock", call)).await;
    let Outcome::Ok { output: Output::Value(Some(token)), .. } = done.outcome else { return None };
    Some(Lease {
        token: String::from_utf8_lossy(&token).parse().ok()?,
        until: done.invoked_at + TTL,
    })
}

async fn spin(_: [Client; 1]) -> Result<(), Box<dyn Error>> {
    loop {
        std::hint::spin_loop();
    }
}

fn main() -> ExitCode {
    let bugs = [
        InjectedBug::new(
            "ignored-renewal",
            "a renewal doesn't extend the lock",
            Bug::IgnoredRenewal,
        ),
        InjectedBug::new("no-margin", "the expiry assumes a clock without drift", Bug::NoMargin),
        InjectedBug::new("no-expiry", "the lock never expires", Bug::NoExpiry),
        InjectedBug::new("lost-writes", "the store drops every write", Bug::LostWrites),
    ];
    let sut = Sut::new::<TokioNode<Locks>>("lock", "1", |_| None)
        .with_injected_bugs::<TokioNode<Locks>, _>(bugs, |bug, _| Some(*bug));

    squall_commands::main(match std::env::var("LOCK_WORKLOAD").as_deref() {
        Ok("none") => sut,
        Ok("single") => sut.with_workload(async |[client]| {
            ask(&client, "acquire".to_owned()).await;
            Ok(())
        }),
        Ok("unchecked") => sut.with_workload(async |[client, _]| {
            ask(&client, "acquire".to_owned()).await;
            Ok(())
        }),
        Ok("other") => sut.with_workload(async |[client, _]| {
            client.call(Op::call("queue", "pop")).await;
            Ok(())
        }),
        Ok("spin") => sut.with_workload(spin),
        _ => sut.with_workload(workload),
    })
}
