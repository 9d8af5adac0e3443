//! The cases that need no fault, whose observations are compared with those on Linux.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::fs::{self, File};
use std::io::{self, ErrorKind, IoSliceMut, Read, Seek, SeekFrom, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// Reports the value of an expression.
macro_rules! observe {
    ($host:ident, $value:expr) => {
        ($host.report)(stringify!($value), &$value)
    };
}

/// Declares the functions of some cases, and their list `CASES`.
macro_rules! list_cases {
    ($(async fn $name:ident($host:ident) $body:block)*) => {
        /// The cases, each with its name.
        pub const CASES: &[(&str, crate::Body)] =
            &[$((stringify!($name), |host| Box::pin($name(host)))),*];
        $(async fn $name($host: crate::Host) -> std::io::Result<()> {
            $body;
            Ok(())
        })*
    };
}

fn kind<T>(result: io::Result<T>) -> Result<(), ErrorKind> {
    result.map(drop).map_err(|error| error.kind())
}

/// Returns the client's and the server's end of a connection.
async fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let client = TcpStream::connect(listener.local_addr()?).await?;
    Ok((client, listener.accept().await?.0))
}

async fn rest_of(stream: &mut TcpStream) -> Result<String, ErrorKind> {
    let mut text = String::new();
    stream.read_to_string(&mut text).await.map(|_| text).map_err(|error| error.kind())
}

list_cases! {
    async fn ends_agree_on_their_addresses(host) {
        let (client, server) = connection().await?;
        observe!(host, client.local_addr()? == server.peer_addr()?);
        observe!(host, client.peer_addr()? == server.local_addr()?);
        observe!(host, client.local_addr()?.ip());
    }

    async fn port_is_free_once_its_listener_is_dropped(host) {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        observe!(host, kind(TcpListener::bind(address).await));
        drop(listener);
        observe!(host, kind(TcpStream::connect(address).await));
    }

    async fn stream_stays_open_in_the_other_direction(host) {
        let (mut client, mut server) = connection().await?;
        client.write_all(b"request").await?;
        client.shutdown().await?;
        observe!(host, rest_of(&mut server).await);
        observe!(host, kind(client.write(b"more").await));
        server.write_all(b"response").await?;
        drop(server);
        observe!(host, rest_of(&mut client).await);
    }

    async fn dropping_unread_data_resets_the_peer(host) {
        let (mut client, mut server) = connection().await?;
        client.write_all(b"ab").await?;
        server.read_u8().await?;
        drop(server);
        observe!(host, rest_of(&mut client).await);
    }

    async fn writing_to_a_dropped_peer_eventually_fails(host) {
        let (mut client, server) = connection().await?;
        drop(server);
        observe!(host, rest_of(&mut client).await);
        while client.write(b"x").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        observe!(host, kind(client.write(b"x").await));
    }

    async fn stream_is_larger_than_its_buffers(host) {
        let (mut client, mut server) = connection().await?;
        let text = "0123456789".repeat(600_000);
        let sent = text.clone();
        tokio::spawn(async move { client.write_all(sent.as_bytes()).await });
        observe!(host, rest_of(&mut server).await == Ok(text));
    }

    async fn blocking_socket_waits_for_its_peer(host) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let echo = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            io::copy(&mut stream.try_clone()?, &mut stream)
        });

        let mut client = std::net::TcpStream::connect_timeout(&address, Duration::from_secs(60))?;
        client.set_read_timeout(Some(Duration::from_millis(2)))?;
        observe!(host, kind(client.read(&mut [0])));

        client.set_read_timeout(None)?;
        client.write_all(b"ping")?;
        client.shutdown(Shutdown::Write)?;
        observe!(host, client.peek(&mut [0]));
        observe!(host, io::read_to_string(&client)?);
        observe!(host, echo.join().unwrap()?);
    }

    async fn blocking_socket_can_be_handed_to_tokio(host) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        observe!(host, kind(listener.accept()));

        let listener = TcpListener::from_std(listener)?;
        let mut client = TcpStream::connect(listener.local_addr()?).await?;
        let (server, _) = listener.accept().await?;
        client.write_all(b"abc").await?;
        drop(client);

        let mut server = server.into_std()?;
        server.set_nonblocking(false)?;
        let (mut first, mut second) = ([0; 1], [0; 8]);
        let mut parts = [IoSliceMut::new(&mut first), IoSliceMut::new(&mut second)];
        observe!(host, (server.read_vectored(&mut parts)?, first, second));
    }

    async fn bound_address_is_in_use_before_it_listens(host) {
        let first = TcpSocket::new_v4()?;
        first.bind(([127, 0, 0, 1], 0).into())?;
        observe!(host, kind(TcpSocket::new_v4()?.bind(first.local_addr()?)));
    }

    async fn accepted_socket_inherits_the_options_of_its_listener(host) {
        let socket = TcpSocket::new_v4()?;
        observe!(host, socket.keepalive()?);
        socket.set_keepalive(true)?;
        observe!(host, socket.keepalive()?);

        socket.set_nodelay(true)?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        let listener = socket.listen(1)?;
        let client = TcpStream::connect(listener.local_addr()?).await?;
        observe!(host, (client.nodelay()?, listener.accept().await?.0.nodelay()?));
    }

    async fn shutting_down_reading_leaves_writing_open(host) {
        let (client, mut server) = connection().await?;
        let mut client = client.into_std()?;
        client.shutdown(Shutdown::Read)?;
        observe!(host, client.read(&mut [0])?);
        client.write_all(b"x")?;
        observe!(host, server.read_u8().await?);
    }

    async fn regrown_file_reads_as_zeros(host) {
        let path = host.directory.join("file");
        let file = File::create(&path)?;
        file.write_all_at(b"abc", 2)?;
        file.set_len(4)?;
        file.set_len(6)?;
        observe!(host, fs::read(&path)?);
    }

    async fn appending_ignores_the_offset(host) {
        let path = host.directory.join("file");
        fs::write(&path, "abc")?;
        let mut file = File::options().append(true).open(&path)?;
        file.seek(SeekFrom::Start(1))?;
        file.write_all(b"d")?;
        observe!(host, (file.stream_position()?, fs::read_to_string(&path)?));
        observe!(host, kind(file.seek(SeekFrom::Current(-9))));
    }

    async fn open_file_outlives_its_name(host) {
        let [old, new] = ["old", "new"].map(|name| host.directory.join(name));
        fs::write(&old, "replaced")?;
        fs::write(&new, "replacement")?;
        let mut file = File::open(&old)?;
        fs::rename(&new, &old)?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        observe!(host, (text, fs::read_to_string(&old)?, fs::exists(&new)?));
    }

    async fn files_and_directories_are_not_interchangeable(host) {
        let directory = host.directory.join("directory");
        let file = directory.join("file");
        observe!(host, kind(fs::write(&file, "")));
        fs::create_dir(&directory)?;
        fs::write(&file, "")?;
        observe!(host, kind(fs::create_dir(&file)));
        observe!(host, kind(File::create_new(&file)));
        observe!(host, kind(fs::read(&directory)));
        observe!(host, kind(fs::read_dir(&file)));
        observe!(host, kind(fs::remove_dir(&directory)));
    }

    async fn waits_last_at_least_as_long_as_asked(host) {
        let duration = Duration::from_millis(2);
        let start = Instant::now();
        tokio::time::sleep(duration).await;
        let (_sender, receiver) = mpsc::channel::<()>();
        let waiter = tokio::task::spawn_blocking(move || receiver.recv_timeout(duration));
        observe!(host, waiter.await?);
        observe!(host, start.elapsed() >= 2 * duration);
    }
}
