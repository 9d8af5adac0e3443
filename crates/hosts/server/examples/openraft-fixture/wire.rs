//! The connections to peers and clients.

use std::io;
use std::net::Ipv4Addr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const PEER_PORT: u16 = 7000;

/// A connection to a peer, which is opened on demand.
pub(crate) struct Peer {
    address: String,
    stream: Option<TcpStream>,
}

impl Peer {
    pub(crate) fn new(address: &str) -> Self {
        Peer { address: address.to_owned(), stream: None }
    }

    /// Sends a request, and waits for the response. A call that fails or is cancelled closes the
    /// connection.
    pub(crate) async fn call<R: DeserializeOwned>(
        &mut self,
        request: impl Serialize,
    ) -> io::Result<R> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => TcpStream::connect((&*self.address, PEER_PORT)).await?,
        };
        send(&mut stream, &encode(&request)).await?;
        let response = receive(&mut stream).await?;
        self.stream = Some(stream);
        Ok(response)
    }
}

pub(crate) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("all messages are serializable")
}

async fn send(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u32).to_be_bytes(), message].concat()).await
}

async fn receive<T: DeserializeOwned>(stream: &mut TcpStream) -> io::Result<T> {
    let mut bytes = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut bytes).await?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

/// Answers the peers' requests with the encoded results of `handle`, or closes the connection if it
/// has none.
pub(crate) async fn serve_peers<T, F>(handle: impl Fn(T) -> F + Clone + 'static) -> io::Error
where
    T: DeserializeOwned,
    F: Future<Output = Option<Vec<u8>>>,
{
    serve(PEER_PORT, move |mut stream| {
        let handle = handle.clone();
        async move {
            loop {
                let request = receive(&mut stream).await?;
                let Some(response) = handle(request).await else { return Ok(()) };
                send(&mut stream, &response).await?;
            }
        }
    })
    .await
}

/// Answers HTTP requests. `handle` gets the method and the segments of the path, and returns the
/// status and the body.
pub(crate) async fn serve_clients<F>(
    handle: impl Fn(Vec<String>) -> F + Clone + 'static,
) -> io::Error
where
    F: Future<Output = (u16, String)>,
{
    serve(80, move |stream| {
        let handle = handle.clone();
        async move {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await? > 0 {}

            let request = head.split(" HTTP/").next().unwrap_or_default().replacen(' ', "", 1);
            let (status, body) = handle(request.split('/').map(str::to_owned).collect()).await;
            let headers = format!("Connection: close\r\nContent-Length: {}", body.len());
            stream
                .write_all(format!("HTTP/1.1 {status} -\r\n{headers}\r\n\r\n{body}").as_bytes())
                .await
        }
    })
    .await
}

/// Spawns a task for each connection to `port`, until that fails.
async fn serve<F>(port: u16, handle: impl Fn(TcpStream) -> F) -> io::Error
where
    F: Future<Output = io::Result<()>> + 'static,
{
    let listener = match TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await {
        Ok(listener) => listener,
        Err(error) => return error,
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::task::spawn_local(handle(stream))),
            Err(error) => return error,
        }
    }
}
