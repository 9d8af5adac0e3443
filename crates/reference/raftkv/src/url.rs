//! Peer and client URLs, such as `http://127.0.0.1:12379`.

use std::fmt;
use std::net::IpAddr;

use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, percent_encode};

/// A URL that consists only of a scheme, a host and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Url {
    /// True for `https`.
    pub(crate) tls: bool,
    /// A host name or IP address, without the brackets around an IPv6 address.
    pub(crate) host: String,
    /// The port, which is never 0.
    pub(crate) port: u16,
}

impl Url {
    /// Parses `http://HOST:PORT` or `https://HOST:PORT`, with an optional trailing slash.
    ///
    /// # Errors
    ///
    /// Fails if a component is missing, or if the URL has any other component.
    pub(crate) fn parse(text: &str) -> Result<Url, String> {
        let wrong = || format!("invalid URL \"{text}\": expected http://HOST:PORT");
        let uri: Uri = text.parse().map_err(|_| wrong())?;
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16().unwrap_or(0);
        let host = host.trim_matches(['[', ']']).to_owned();
        let url = Url { tls: uri.scheme_str() == Some("https"), host, port };

        // If the URL doesn't round-trip, it has an unsupported scheme or extra parts, such as a
        // user or path.
        let is_whole = url.to_string() == text.strip_suffix('/').unwrap_or(text);
        if url.port > 0 && !url.host.is_empty() && is_whole { Ok(url) } else { Err(wrong()) }
    }

    /// Returns whether the host is `localhost` or a loopback IP address. Names are not resolved.
    pub(crate) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Returns the host and port in the form that `connect` and `bind` accept.
    pub(crate) fn host_and_port(&self) -> (&str, u16) {
        (&self.host, self.port)
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        if self.host.contains(':') {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

/// Percent-encodes all bytes except the unreserved characters of RFC 3986.
pub(crate) fn percent_encode_bytes(bytes: &[u8]) -> PercentEncode<'_> {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(bytes, ESCAPED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_round_trip() {
        for text in ["http://127.0.0.1:12379", "https://node-1.example:1", "http://[::1]:80"] {
            assert_eq!(Url::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Url::parse("http://a:1/").unwrap().to_string(), "http://a:1");
    }

    #[test]
    fn invalid_urls_are_rejected() {
        let bad = [
            "",
            "127.0.0.1:1",
            "ftp://a:1",
            "http://a",
            "http://a:0",
            "http://a:70000",
            "http://:1",
            "http://a:1/path",
            "http://[a]:1",
            "http://a b:1",
        ];
        for text in bad {
            let error = Url::parse(text).unwrap_err();
            assert!(error.contains("expected http://HOST:PORT"), "{error}");
        }
    }

    #[test]
    fn loopback_hosts_are_recognized() {
        for text in
            ["http://127.0.0.1:1", "http://127.8.8.8:1", "http://localhost:1", "http://[::1]:1"]
        {
            assert!(Url::parse(text).unwrap().is_loopback(), "{text}");
        }
        for text in ["http://0.0.0.0:1", "http://10.0.0.1:1", "http://example.org:1"] {
            assert!(!Url::parse(text).unwrap().is_loopback(), "{text}");
        }
    }
}
