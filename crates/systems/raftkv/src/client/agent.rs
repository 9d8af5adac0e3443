//! Builds the client's HTTP agent, with bearer token and TLS support.
//!
//! Enabling `ureq`'s own TLS feature would turn it on for the whole workspace and slow down every
//! build of `squall`, so this module wraps connections in `rustls` itself.

use std::io::{Read, Write};
use std::sync::Arc;

use rustls_pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::http::header::AUTHORIZATION;
use ureq::http::{HeaderValue, Request};
use ureq::middleware::MiddlewareNext;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};
use ureq::{Agent, Error, SendBody};

use super::args::Servers;
use crate::{certificates, secret};

/// Creates an agent that uses the credentials in `args`. With TLS, the agent rejects `http://`
/// URLs, including those in leader hints.
///
/// # Errors
///
/// Fails if a token, certificate or key file is invalid.
pub(super) fn agent(args: &Servers) -> Result<Agent, String> {
    let config = Agent::config_builder().http_status_as_error(false).max_redirects(0);
    let mut config = config.proxy(None).user_agent("raftkv");
    if let Some(path) = &args.token_file {
        let token = secret::bearer_token("--token-file", path)?;
        let header = HeaderValue::try_from(format!("Bearer {token}")).expect("it is printable");
        config = config.middleware(move |mut request: Request<SendBody>, next: MiddlewareNext| {
            request.headers_mut().insert(AUTHORIZATION, header.clone());
            next.handle(request)
        });
    }
    let Some(authority) = &args.tls_ca else { return Ok(config.build().new_agent()) };
    args.tls_key.iter().try_for_each(|path| secret::private("--tls-key", path))?;
    let own = args.tls_cert.as_deref().zip(args.tls_key.as_deref());
    let tls = TlsConnector(certificates::client(authority, own)?);
    let connector = ().chain(TcpConnector::default()).chain(tls);
    Ok(Agent::with_parts(config.https_only(true).build(), connector, DefaultResolver::default()))
}

#[derive(Debug)]
struct TlsConnector(Arc<ClientConfig>);

struct TlsTransport {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl<Plain: Transport> Connector<Plain> for TlsConnector {
    type Out = TlsTransport;

    fn connect(
        &self,
        details: &ConnectionDetails,
        plain: Option<Plain>,
    ) -> Result<Option<TlsTransport>, Error> {
        let Some(plain) = plain else { return Ok(None) };
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        let connection = ClientConnection::new(Arc::clone(&self.0), name);
        let mut connection = connection.map_err(std::io::Error::other)?;
        let mut socket = TransportAdapter::new(plain.boxed(), Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        connection.complete_io(&mut socket)?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(TlsTransport { buffers, stream: StreamOwned::new(connection, socket) }))
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..bytes])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let bytes = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsTransport").finish_non_exhaustive()
    }
}
