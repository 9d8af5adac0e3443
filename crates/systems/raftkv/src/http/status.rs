//! The status and health endpoints.

use hyper::StatusCode;
use serde_json::{Value, json};
use squall_system::{NodeId, View};

use super::response::{self, HttpResponse};
use crate::shared::{Comparison, Shared};

/// Handles `GET /v1/status`.
pub(super) fn status(shared: &Shared) -> HttpResponse {
    let view = shared.view();
    let settings = &shared.settings;
    let status = json!({
        "id": settings.id,
        "cluster": settings.cluster_name,
        "version": crate::VERSION,
        "role": view.role.name(),
        "term": view.term,
        "vote": view.vote,
        "leader": view.leader,
        "commit": view.commit,
        "applied": view.applied,
        "first_index": view.first_index,
        "last_index": view.last_index,
        "digest": format!("{:016x}", view.digest),
        "members": list(shared, &view),
    });
    json(&status)
}

/// Handles `GET /v1/members`.
pub(super) fn members(shared: &Shared) -> HttpResponse {
    let view = shared.view();
    json(&json!({ "leader": view.leader, "members": list(shared, &view) }))
}

/// Handles `GET /health`. A node is healthy if it knows a leader and its state matches a majority
/// of the voters.
pub(super) fn health(shared: &Shared) -> HttpResponse {
    let Comparison { differing, is_in_doubt } = shared.comparison();
    if is_in_doubt {
        let reason = format!("inconsistent: the state differs from that of {differing}");
        return response::unavailable(shared, &reason);
    }
    if shared.view().leader == 0 {
        return response::unavailable(shared, "no leader is known");
    }
    response::body(StatusCode::OK, "text/plain; charset=utf-8", "ok\n")
}

fn list(shared: &Shared, view: &View) -> Vec<Value> {
    let members = view.voters.union(view.outgoing).union(view.learners);
    members.iter().map(|id| member(shared, view, id)).collect()
}

fn member(shared: &Shared, view: &View, id: NodeId) -> Value {
    let is_self = id == shared.settings.id;
    let (address, client) = shared
        .book(|book| (book.url(id).map(ToString::to_string), book.client(id).map(str::to_owned)));
    let own = |url: &str| is_self.then(|| url.to_owned());
    json!({
        "id": id,
        "voter": view.voters.contains(id) || view.outgoing.contains(id),
        "address": address,
        "client": client.or_else(|| own(&shared.settings.client_url)),
        "reachable": is_self || shared.is_up(id),
        "disk": shared.book(|book| book.disk(id)).map(|disk| format!("{disk:016x}")),
    })
}

fn json(value: &Value) -> HttpResponse {
    response::body(StatusCode::OK, "application/json", format!("{value:#}\n"))
}
