//! Protects the store from cross-site requests and DNS rebinding.
//!
//! A web page can make the browser send requests to any address, including loopback addresses that
//! no firewall protects (see etcd's CVE-2018-1098 and CVE-2018-1099). Two headers, which a page
//! cannot forge, expose such requests:
//!
//! * `Origin` identifies the page that made the request. Other clients do not send it.
//! * `Host` is the name that was requested. An attacker can point their own DNS name at this
//!   machine, so only IP addresses and names configured for this node are accepted.

use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{StatusCode, Uri};

use super::route::HttpError;

/// Rejects requests made by a web page from another site. `names` lists this node's host names in
/// addition to `localhost`.
///
/// # Errors
///
/// Returns 403 if `Host` or `Origin` is not allowed, or 400 if `Host` is malformed.
pub(super) fn check_host_and_origin(
    uri: &Uri,
    headers: &HeaderMap,
    names: &[String],
) -> Result<(), HttpError> {
    let asked = match (uri.authority(), headers.get(HOST)) {
        (Some(authority), _) => authority.as_str(),
        (None, Some(host)) => host.to_str().unwrap_or_default(),
        // Browsers always send `Host`.
        (None, None) => return Ok(()),
    };

    let name = asked.parse::<Authority>();
    let name = name.as_ref().map(|authority| authority.host().trim_matches(['[', ']']));
    let name =
        name.map_err(|_| HttpError::bad_request("invalid Host header: expected NAME:PORT"))?;

    let is_own = name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || names.iter().any(|allowed| allowed.eq_ignore_ascii_case(name));
    if !is_own {
        let reason =
            format!("unknown host name {name}; start the node with --allow-host to accept it");
        return Err(HttpError::new(StatusCode::FORBIDDEN, reason));
    }

    for origin in headers.get_all(ORIGIN) {
        let origin = origin.to_str().unwrap_or("null");
        if origin.split_once("://").is_none_or(|(_, page)| !page.eq_ignore_ascii_case(asked)) {
            let reason = format!("cross-origin requests are not allowed (Origin: {origin})");
            return Err(HttpError::new(StatusCode::FORBIDDEN, reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(host: &str, origin: Option<&str>) -> Option<StatusCode> {
        let mut headers = HeaderMap::new();
        headers.insert(HOST, host.parse().unwrap());
        if let Some(origin) = origin {
            headers.insert(ORIGIN, origin.parse().unwrap());
        }
        let names = ["kv.example".to_owned()];
        check_host_and_origin(&Uri::from_static("/k"), &headers, &names)
            .err()
            .map(|error| error.status)
    }

    #[test]
    fn unknown_host_is_rejected() {
        for host in ["127.0.0.1:9121", "[::1]:9121", "10.0.0.1", "LocalHost:1", "kv.example:9121"] {
            assert_eq!(refused(host, None), None, "{host}");
        }
        for other in ["evil.example", "localhost.evil.example:9121", "127.0.0.1.evil.example"] {
            assert_eq!(refused(other, None), Some(StatusCode::FORBIDDEN), "{other}");
        }
        assert_eq!(refused("a b", None), Some(StatusCode::BAD_REQUEST));
        assert!(check_host_and_origin(&Uri::from_static("/k"), &HeaderMap::new(), &[]).is_ok());
        let absolute = Uri::from_static("http://evil.example/k");
        assert!(check_host_and_origin(&absolute, &HeaderMap::new(), &[]).is_err());
    }

    #[test]
    fn foreign_origin_is_rejected() {
        assert_eq!(refused("localhost:9121", Some("http://localhost:9121")), None);
        let forbidden = Some(StatusCode::FORBIDDEN);
        for origin in ["http://evil.example", "null", "http://localhost:9122", "http://localhost"] {
            assert_eq!(refused("localhost:9121", Some(origin)), forbidden, "{origin}");
        }
    }
}
