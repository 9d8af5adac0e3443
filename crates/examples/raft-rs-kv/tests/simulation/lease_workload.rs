//! The workload of the lease: two clients compete for it, and check each other's grants.

use std::cell::RefCell;
use std::error::Error;

use ::raft_rs_kv::Command;
use ::raft_rs_kv::lease::{self, Request};
use squall::Client;
use squall::system::{Nanos, Op, Output};
use squall::trace::{OpId, Outcome};
use squall_assert::{always, sometimes};

const TTL: Nanos = lease::TTL.as_nanos() as Nanos;

/// The number of refusals, one `TTL` apart, after which an abandoned lease should long have expired.
const MAX_REFUSALS: u32 = 10;

/// Translates a call of this workload into the application's command.
pub fn to_command(call: &str) -> Command {
    Command::Lease(match call.strip_prefix("renew ") {
        Some(token) => Request::Renew(token.parse().expect("a token is a number")),
        None => Request::Acquire,
    })
}

pub async fn run([a, b]: [Client; 2]) -> Result<(), Box<dyn Error>> {
    let promises = RefCell::default();
    tokio::join!(compete(&a, &promises), compete(&b, &promises));

    // The next call meets a cluster that has recovered. No client renews, so the lease must become free.
    let mut refusals = 0;
    while refusals < MAX_REFUSALS {
        match ask(&a, None, &promises).await {
            Answer::Granted(_) => return Ok(()),
            Answer::Refused => refusals += 1,
            Answer::Missing => continue,
        }
        a.sleep(TTL).await;
    }
    Err("the lease never expired".into())
}

/// Keeps acquiring the lease, and renews it until the client loses or abandons it.
async fn compete(client: &Client, promises: &RefCell<Vec<Promise>>) {
    let mut held = None;
    while !client.is_ending() {
        held = match ask(client, held, promises).await {
            Answer::Granted(token) if client.random(0..3) > 0 => Some(token),
            _ => None,
        };

        // Some renewals come too late, and some just as the lease expires.
        let longest = if held.is_some() { 2 * TTL } else { TTL / 3 };
        client.sleep(client.random(0..longest)).await;
    }
}

enum Answer {
    Granted(u64),
    Refused,
    /// The call has failed, or its outcome is unknown. Neither promises anything.
    Missing,
}

/// Renews the lease if a token is `held`, and otherwise tries to acquire it.
async fn ask(client: &Client, held: Option<u64>, promises: &RefCell<Vec<Promise>>) -> Answer {
    let call = held.map_or("acquire".to_owned(), |token| format!("renew {token}"));
    let done = client.call(Op::call("lease", call)).await;
    let Outcome::Ok { output, .. } = done.outcome else { return Answer::Missing };
    let Output::Value(Some(token)) = output else { return Answer::Refused };

    let token = String::from_utf8_lossy(&token).parse().expect("a token is a number");
    let new =
        Promise { id: done.id, token, invoked_at: done.invoked_at, returned_at: done.returned_at };
    sometimes!(held.is_some(), "lease-renewed");
    for old in promises.borrow().iter() {
        if held.is_none() {
            check_token(old, &new);
        }
        check_overlap(old, &new);
        check_overlap(&new, old);
    }

    promises.borrow_mut().push(new);
    Answer::Granted(token)
}

/// A grant or a renewal, with the true times at which its call was invoked and returned.
struct Promise {
    id: OpId,
    token: u64,
    invoked_at: Nanos,
    returned_at: Nanos,
}

/// Checks that a `grant` has a new token, which is higher than any that was known before its call.
/// That holds across restarts, even of every node at once.
fn check_token(old: &Promise, grant: &Promise) {
    let are_concurrent = grant.invoked_at < old.returned_at;
    always!(
        grant.token > old.token || (are_concurrent && grant.token != old.token),
        "tokens-grow",
        "{} got token {} after {} got token {}",
        grant.id,
        grant.token,
        old.id,
        old.token
    );
}

/// Checks that no client received a higher token while the `first` promise still held.
fn check_overlap(first: &Promise, next: &Promise) {
    always!(
        next.token <= first.token || next.returned_at >= first.invoked_at + TTL,
        "one-holder",
        "{} got token {} while {} still held token {}",
        next.id,
        next.token,
        first.id,
        first.token
    );
}
