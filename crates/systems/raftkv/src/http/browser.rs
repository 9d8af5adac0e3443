//! Web pages must not use the store. A browser sends requests to every address that a page names, also
//! to those of this machine, where no firewall helps (etcd: CVE-2018-1098 and CVE-2018-1099).
//!
//! Two headers tell it, and no page can change them:
//!
//! * `Origin` is the page that asks. Programs do not send it.
//! * `Host` is the name that was asked for. A page can make its own name point to this machine (*DNS
//!   rebinding*), and then asks under that name. So only names that were chosen for this node are taken.
//!   An IP address cannot be made to point elsewhere.

use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, ORIGIN};
use hyper::http::uri::Authority;
use hyper::{StatusCode, Uri};

use super::route::HttpError;

/// Refuses a request that a page of another site makes. `names`: the names of this node's client
/// interface, beside `localhost`.
///
/// # Errors
///
/// Which header is refused, and how to allow it.
pub(super) fn check(uri: &Uri, headers: &HeaderMap, names: &[String]) -> Result<(), HttpError> {
    let asked = match (uri.authority(), headers.get(HOST)) {
        (Some(authority), _) => authority.as_str(),
        (None, Some(host)) => host.to_str().unwrap_or_default(),
        // Browsers always send it.
        (None, None) => return Ok(()),
    };
    let name = asked.parse::<Authority>();
    let name = name.as_ref().map(|authority| authority.host().trim_matches(['[', ']']));
    let name = name.map_err(|_| HttpError::bad("Host: expected NAME:PORT"))?;
    let is_own = name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || names.iter().any(|own| own.eq_ignore_ascii_case(name));
    if !is_own {
        let reason = format!("Host: {name} is not a name of this node; --allow-host allows it");
        return Err(HttpError::new(StatusCode::FORBIDDEN, reason));
    }
    let is_foreign = |origin: &&str| {
        origin.split_once("://").is_none_or(|(_, page)| !page.eq_ignore_ascii_case(asked))
    };
    let origins = headers.get_all(ORIGIN).iter().map(|origin| origin.to_str().unwrap_or("null"));
    match origins.into_iter().find(is_foreign) {
        Some(origin) => {
            let reason = format!("Origin: {origin}: pages of other sites may not use this node");
            Err(HttpError::new(StatusCode::FORBIDDEN, reason))
        }
        None => Ok(()),
    }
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
        check(&Uri::from_static("/k"), &headers, &names).err().map(|error| error.status)
    }

    #[test]
    fn only_own_names_are_taken() {
        for own in ["127.0.0.1:9121", "[::1]:9121", "10.0.0.1", "LocalHost:1", "kv.example:9121"] {
            assert_eq!(refused(own, None), None, "{own}");
        }
        for other in ["evil.example", "localhost.evil.example:9121", "127.0.0.1.evil.example"] {
            assert_eq!(refused(other, None), Some(StatusCode::FORBIDDEN), "{other}");
        }
        assert_eq!(refused("a b", None), Some(StatusCode::BAD_REQUEST));
        assert!(check(&Uri::from_static("/k"), &HeaderMap::new(), &[]).is_ok());
        let absolute = Uri::from_static("http://evil.example/k");
        assert!(check(&absolute, &HeaderMap::new(), &[]).is_err());
    }

    #[test]
    fn only_own_pages_may_ask() {
        assert_eq!(refused("localhost:9121", Some("http://localhost:9121")), None);
        let forbidden = Some(StatusCode::FORBIDDEN);
        for origin in ["http://evil.example", "null", "http://localhost:9122", "http://localhost"] {
            assert_eq!(refused("localhost:9121", Some(origin)), forbidden, "{origin}");
        }
    }
}
