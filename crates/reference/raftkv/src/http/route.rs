//! Parses a request's method and target into a [`Route`].
//!
//! | raftexample API | Effect |
//! |---|---|
//! | `PUT /KEY`, `GET /KEY` | Writes or reads a key |
//! | `POST /ID`, `DELETE /ID` | Adds a member (the body is its peer URL) or removes one |
//!
//! | Extended API | Effect |
//! |---|---|
//! | `GET /v1/kv/KEY` | Reads a key; `?consistency=` is `read-index`, `lease`, `log` or `local` |
//! | `PUT /v1/kv/KEY` | Writes a key; `?expect=VALUE` or `?expect-absent` makes it conditional |
//! | `POST /v1/kv/KEY` | Appends the body to the value |
//! | `DELETE /v1/kv/KEY` | Deletes a key |
//! | `GET /v1/kv?prefix=TEXT` | Lists the keys with a prefix |
//! | `POST /v1/call/KEY` | Passes the body to a custom state machine |
//! | `POST /v1/session` | Opens a session |
//! | `GET /v1/status`, `GET /v1/members` | Describes the node or the membership |
//! | `POST /v1/members/ID`, `DELETE /v1/members/ID` | Adds or removes a member; takes `?learner` and `?force` |
//! | `POST /v1/transfer?to=ID` | Transfers leadership |
//! | `GET /health` | Reports whether the node knows a leader |
//!
//! A removed id may be added again if the node still has its data directory. A node with an empty
//! directory needs a new id, because it has forgotten its votes.
//!
//! The short form cannot reach the key `health` or keys that start with `v1/`, and
//! its `DELETE` removes a member rather than a key. `/v1/kv/KEY` reaches every key except those
//! that start with a zero byte. Both forms decode `%XX` escapes.

use bytes::Bytes;
use hyper::{Method, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use squall_system::{NodeId, NodeSet, OpKind, ReadMode};

/// The maximum key length, which equals the node's limit.
const MAX_KEY_BYTES: usize = 4 << 10;

/// A parsed request, without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Op { kind: OpKind, key: Bytes, expect: Option<Bytes>, read: Option<ReadMode> },
    List { prefix: Bytes },
    OpenSession,
    Status,
    Members,
    AddMember { id: NodeId, learner: bool, force: bool },
    RemoveMember { id: NodeId, force: bool },
    Transfer { to: NodeId },
    Health,
}

/// The reason why a request has not succeeded, or is not known to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HttpError {
    pub(super) status: StatusCode,
    pub(super) reason: String,
    /// The value of the `Allow` header for status 405, and empty otherwise.
    pub(super) allowed: String,
    /// Whether the request may have taken effect, or may do so later.
    pub(super) is_outcome_unknown: bool,
}

impl HttpError {
    pub(super) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        HttpError {
            status,
            reason: reason.into(),
            allowed: String::new(),
            is_outcome_unknown: false,
        }
    }

    pub(super) fn bad_request(reason: impl Into<String>) -> Self {
        HttpError::new(StatusCode::BAD_REQUEST, reason)
    }

    /// Creates the error for a request that had no effect but may succeed if retried.
    pub(super) fn unavailable(reason: impl Into<String>) -> Self {
        HttpError::new(StatusCode::SERVICE_UNAVAILABLE, reason)
    }

    /// Creates the error for a request whose outcome is unknown.
    pub(super) fn unknown_outcome(reason: &str) -> Self {
        HttpError { is_outcome_unknown: true, ..HttpError::unavailable(reason) }
    }
}

/// Parses a request's method and target.
///
/// # Errors
///
/// Returns a 4xx error if the path, method, key or query string is invalid.
pub(super) fn route(method: &Method, uri: &Uri) -> Result<Route, HttpError> {
    let path = uri.path();
    let mut query = QueryParams::parse(uri.query().unwrap_or_default())?;
    let route = match path {
        "/health" => only(method, &Method::GET, Route::Health)?,
        "/v1/session" => only(method, &Method::POST, Route::OpenSession)?,
        "/v1/kv" => {
            let prefix = query.take("prefix").unwrap_or_default();
            only(method, &Method::GET, Route::List { prefix })?
        }
        "/v1/status" => only(method, &Method::GET, Route::Status)?,
        "/v1/members" => only(method, &Method::GET, Route::Members)?,
        "/v1/transfer" => {
            let to = query
                .take("to")
                .ok_or_else(|| HttpError::bad_request("missing query parameter: ?to=ID"))?;
            only(method, &Method::POST, Route::Transfer { to: node(&to)? })?
        }
        _ => {
            if let Some(id) = path.strip_prefix("/v1/members/") {
                member(method, id, &mut query)?
            } else if let Some(key) = path.strip_prefix("/v1/kv/") {
                pair(method, key, &mut query)?
            } else if let Some(key) = path.strip_prefix("/v1/call/") {
                let kind = OpKind::Call;
                let key = checked(decode(key)?)?;
                only(method, &Method::POST, Route::Op { kind, key, expect: None, read: None })?
            } else if path == "/v1" || path.starts_with("/v1/") {
                return Err(HttpError::new(StatusCode::NOT_FOUND, "no such endpoint under /v1"));
            } else {
                short(method, path.strip_prefix('/').unwrap_or(path), &mut query)?
            }
        }
    };

    query.finish()?;
    Ok(route)
}

fn only(method: &Method, allowed: &Method, route: Route) -> Result<Route, HttpError> {
    if method == allowed { Ok(route) } else { Err(not_allowed(&[allowed])) }
}

fn not_allowed(allowed: &[&Method]) -> HttpError {
    let names: Vec<&str> = allowed.iter().map(|method| method.as_str()).collect();
    let allowed = names.join(", ");
    let reason = format!("method not allowed; use {allowed}");
    HttpError { allowed, ..HttpError::new(StatusCode::METHOD_NOT_ALLOWED, reason) }
}

/// Parses the routes outside `/v1`, which are compatible with etcd's raftexample.
fn short(method: &Method, rest: &str, query: &mut QueryParams) -> Result<Route, HttpError> {
    match *method {
        Method::GET | Method::PUT => pair(method, rest, query),
        Method::POST | Method::DELETE => member(method, rest, query),
        _ => Err(not_allowed(&[&Method::GET, &Method::PUT, &Method::POST, &Method::DELETE])),
    }
}

fn member(method: &Method, id: &str, query: &mut QueryParams) -> Result<Route, HttpError> {
    let id = node(id.as_bytes())?;
    match *method {
        Method::POST => {
            let learner = query.flag("learner")?;
            Ok(Route::AddMember { id, learner, force: query.flag("force")? })
        }
        Method::DELETE => Ok(Route::RemoveMember { id, force: query.flag("force")? }),
        _ => Err(not_allowed(&[&Method::POST, &Method::DELETE])),
    }
}

fn pair(method: &Method, key: &str, query: &mut QueryParams) -> Result<Route, HttpError> {
    let key = checked(decode(key)?)?;

    let mut kinds =
        OpKind::ALL.into_iter().filter(|kind| kind.http_method() == Some(method.as_str()));
    let (Some(plain), comparing) = (kinds.next(), kinds.next()) else {
        return Err(not_allowed(&[&Method::GET, &Method::PUT, &Method::POST, &Method::DELETE]));
    };

    let (kind, expect) = match comparing {
        Some(comparing) => match (query.take("expect"), query.take("expect-absent")) {
            (None, None) => (plain, None),
            (Some(value), None) => (comparing, Some(value)),
            (None, Some(value)) if value.is_empty() => (comparing, None),
            (None, Some(_)) => {
                return Err(HttpError::bad_request("expect-absent does not take a value"));
            }
            (Some(_), Some(_)) => {
                return Err(HttpError::bad_request(
                    "expect and expect-absent cannot be used together",
                ));
            }
        },
        None => (plain, None),
    };

    let mode = if *method == Method::GET { query.take("consistency") } else { None };
    let read = mode.map(|mode| read_mode(&mode)).transpose()?;
    Ok(Route::Op { kind, key, expect, read })
}

fn checked(key: Bytes) -> Result<Bytes, HttpError> {
    if key.is_empty() {
        return Err(HttpError::bad_request("missing key in the request path"));
    }
    if key[0] == 0 {
        return Err(HttpError::bad_request("keys that start with a zero byte are reserved"));
    }
    if key.len() > MAX_KEY_BYTES {
        let reason = format!("the key is {} bytes long; the limit is {MAX_KEY_BYTES}", key.len());
        return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
    }
    Ok(key)
}

fn read_mode(text: &[u8]) -> Result<ReadMode, HttpError> {
    let mode = str::from_utf8(text).ok().and_then(ReadMode::named);
    mode.ok_or_else(|| {
        HttpError::bad_request(
            "invalid consistency level: expected read-index, lease, log or local",
        )
    })
}

fn node(text: &[u8]) -> Result<NodeId, HttpError> {
    match str::from_utf8(text).map(str::parse::<NodeId>) {
        Ok(Ok(id)) if (1..=NodeSet::MAX).contains(&id) => Ok(id),
        _ => Err(HttpError::bad_request("expected a node id from 1 to 63")),
    }
}

/// Decodes percent escapes, rejecting malformed ones.
fn decode(text: &str) -> Result<Bytes, HttpError> {
    let is_byte = |rest: &str| {
        rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    if !text.split('%').skip(1).all(is_byte) {
        return Err(HttpError::bad_request("expected two hexadecimal digits after %"));
    }
    Ok(percent_decode_str(text).collect())
}

/// The query parameters that have not been consumed yet.
struct QueryParams(Vec<(Bytes, Bytes)>);

impl QueryParams {
    fn parse(text: &str) -> Result<QueryParams, HttpError> {
        let parts = text.split('&').filter(|part| !part.is_empty());
        let pair = |part: &str| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            Ok((decode(name)?, decode(value)?))
        };
        parts.map(pair).collect::<Result<_, _>>().map(QueryParams)
    }

    fn take(&mut self, name: &str) -> Option<Bytes> {
        let position = self.0.iter().position(|(known, _)| known == name.as_bytes())?;
        Some(self.0.swap_remove(position).1)
    }

    fn flag(&mut self, name: &str) -> Result<bool, HttpError> {
        match self.take(name).as_deref() {
            None | Some(b"false") => Ok(false),
            Some(b"" | b"true") => Ok(true),
            Some(_) => Err(HttpError::bad_request(format!(
                "invalid value for the `{name}` parameter: expected true or false"
            ))),
        }
    }

    /// Rejects leftover parameters, so that a misspelled one is not silently ignored.
    fn finish(&self) -> Result<(), HttpError> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => {
                let name = String::from_utf8_lossy(name);
                Err(HttpError::bad_request(format!("unknown query parameter `{name}`")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(method: &str, target: &str) -> Result<Route, HttpError> {
        route(&method.parse().unwrap(), &target.parse().unwrap())
    }

    #[test]
    fn short_and_long_paths_name_the_same_keys() {
        let key = Bytes::from_static(b"a/b \xff");
        let route = |kind| Ok(Route::Op { kind, key: key.clone(), expect: None, read: None });
        assert_eq!(of("GET", "/a/b%20%fF"), route(OpKind::Get));
        assert_eq!(of("GET", "/v1/kv/a/b%20%FF"), route(OpKind::Get));
        assert_eq!(of("PUT", "/a/b%20%ff"), route(OpKind::Put));
    }

    #[test]
    fn member_routes_require_a_valid_id() {
        assert_eq!(of("POST", "/4"), Ok(Route::AddMember { id: 4, learner: false, force: false }));
        assert_eq!(
            of("POST", "/v1/members/4?learner&force"),
            Ok(Route::AddMember { id: 4, learner: true, force: true })
        );
        assert_eq!(of("DELETE", "/63"), Ok(Route::RemoveMember { id: 63, force: false }));
        for bad in ["/0", "/64", "/x", "/v1/members/", "/4?learner=perhaps"] {
            assert_eq!(of("POST", bad).unwrap_err().status, StatusCode::BAD_REQUEST, "{bad}");
        }
    }

    #[test]
    fn query_parameters_are_validated() {
        let key = Bytes::from_static(b"k");
        let route = |kind, expect, read| Ok(Route::Op { kind, key: key.clone(), expect, read });
        let lease = Some(ReadMode::Lease);
        assert_eq!(of("GET", "/k?consistency=lease"), route(OpKind::Get, None, lease));
        let cas = |expect| route(OpKind::Cas, expect, None);
        assert_eq!(of("PUT", "/v1/kv/k?expect=%41b"), cas(Some("Ab".into())));
        assert_eq!(of("PUT", "/v1/kv/k?expect="), cas(Some(Bytes::new())));
        assert_eq!(of("PUT", "/v1/kv/k?expect-absent"), cas(None));
        assert_eq!(of("POST", "/v1/transfer?to=2"), Ok(Route::Transfer { to: 2 }));
        let bad = [
            ("GET", "/k?consistancy=lease"),
            ("GET", "/k?consistency=eventual"),
            ("PUT", "/k?expect=a&expect-absent"),
            ("PUT", "/k?expect=a&expect=b"),
            ("GET", "/"),
            ("GET", "/v1/kv/"),
            ("GET", "/k%4"),
            ("GET", "/%00k"),
            ("POST", "/v1/transfer"),
        ];
        for (method, target) in bad {
            assert_eq!(of(method, target).unwrap_err().status, StatusCode::BAD_REQUEST, "{target}");
        }
    }

    #[test]
    fn bad_path_method_and_key_have_distinct_statuses() {
        assert_eq!(of("GET", "/v1/nothing").unwrap_err().status, StatusCode::NOT_FOUND);
        for (method, target) in [("PUT", "/health"), ("PATCH", "/k"), ("GET", "/v1/session")] {
            let error = of(method, target).unwrap_err();
            assert_eq!(error.status, StatusCode::METHOD_NOT_ALLOWED, "{method} {target}");
            assert!(!error.allowed.contains(method) && !error.allowed.is_empty(), "{error:?}");
        }
        let long = format!("/{}", "k".repeat(MAX_KEY_BYTES + 1));
        assert_eq!(of("PUT", &long).unwrap_err().status, StatusCode::PAYLOAD_TOO_LARGE);
    }
}
