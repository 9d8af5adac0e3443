//! A replicated key-value server with switchable defects, which tests Squall's checks of servers.
//!
//! The server is correct unless the variable `DEFECTS` names some, with commas between them. To add a
//! defect, guard it with [`has`], and give it a row in the table of bugs and contexts. A defect that
//! needs no fault would fail every run, so most defects wait for [`Node::was_paused`] or
//! [`Frontend::has_failed_write`].
//!
//! The protocol is Raft with pre-vote and single-server membership changes, but without snapshots.
//! Reads go through the log. One thread runs the [`Node`], and each connection has another.
//!
//! The table of bugs and contexts, in the tests of `squall-cli`, uses this server too. It plants
//! [`bugs`] in one node, and switches on [`habits`], which are mostly correct.
//!
//! The server needs only the standard library: `rustc --edition 2024 -O main.rs -o replicated-fixture`.
//! Its arguments are `ID MEMBERS [--join] [--previous] [--force]`, `ID --proxy` or `ID --client`.

#![allow(unsafe_code, clippy::disallowed_types, clippy::disallowed_methods)]

mod bugs;
mod client;
mod events;
mod habits;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};
use std::{env, mem, process, thread};

use bugs::{strikes, strikes_once};
use events::Reporter;

const PORT: u16 = 80;
const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);
const HEARTBEAT: Duration = Duration::from_millis(100);

/// The size at which a message takes no further entries.
const BATCH_BYTES: usize = 64 << 10;

const OK: u16 = 200;
const ACCEPTED: u16 = 202;
const ABSENT: u16 = 404;
/// The status of a request that may or may not take effect.
const UNKNOWN: u16 = 500;
/// The status of a request that has no effect. The body is the leader's ID, if that is known.
const REFUSED: u16 = 503;

/// A node's number, from 1.
type Id = usize;

/// Returns whether a defect is switched on.
fn has(defect: &str) -> bool {
    static DEFECTS: LazyLock<String> = LazyLock::new(|| env::var("DEFECTS").unwrap_or_default());
    DEFECTS.split(',').any(|name| name == defect)
}

fn has_flag(flag: &str) -> bool {
    env::args().any(|argument| argument == flag)
}

/// Returns the number of the node on which this process runs.
fn own_number() -> Id {
    number(&env::args().nth(1).expect("the first argument is the node's number"))
}

fn fatal(message: &str) -> ! {
    if habits::LOGS_JSON.is_on() {
        println!(r#"{{"level":"fatal","msg":"node stopped","error":"{message}"}}"#);
    } else {
        println!("FATAL {message}");
    }
    process::exit(1)
}

/// Reports that an `unreachable` assertion was reached, in the format of the Antithesis SDKs.
fn reach_unreachable(message: &str) {
    let Some(path) = env::var_os("ANTITHESIS_SDK_LOCAL_OUTPUT") else { return };
    let fields = r#""assert_type":"reachability","hit":true,"must_hit":false,"condition":false"#;
    let line = format!("{{\"antithesis_assert\":{{{fields},\"message\":\"{message}\"}}}}\n");
    fs::write(path, line).unwrap();
}

/// Sets the handler of `SIGTERM` to the address of a function, or to `SIG_IGN`.
fn set_stop_handler(handler: usize) {
    unsafe extern "C" {
        fn signal(number: i32, handler: usize) -> usize;
    }
    const SIGTERM: i32 = 15;
    // SAFETY: The functions that are installed only set a flag, or end the process.
    unsafe { signal(SIGTERM, handler) };
}

fn main() {
    let arguments: Vec<String> = env::args().collect();
    let id = own_number();
    LazyLock::force(&bugs::BIRTH);
    if has("ignores-stop") {
        const SIG_IGN: usize = 1;
        set_stop_handler(SIG_IGN);
    }

    if has_flag("--client") {
        return client::run(id);
    }
    if has_flag("--proxy") {
        return Frontend { id, ..Frontend::default() }.listen();
    }

    let Err(error) = run_voter(id, &arguments[2]);
    habits::on_disk_error(&error);
    if has("aborts-after-disk-error") {
        println!("assertion failed: the queue is empty");
        process::abort();
    }
    fatal(&error.to_string());
}

fn run_voter(id: Id, members: &str) -> io::Result<std::convert::Infallible> {
    habits::on_start()?;
    let (sender, inputs) = mpsc::channel();
    let create_node = || io::Result::Ok(Node::new(id, Storage::open(members)?, sender.clone()));
    let mut node = create_node()?;
    let frontend = Frontend { id, node: Some(sender.clone()), ..Frontend::default() };
    thread::spawn(move || frontend.listen());

    loop {
        match panic::catch_unwind(AssertUnwindSafe(|| node.take_turn(&inputs))) {
            Ok(result) => result?,
            Err(_) if habits::CATCHES_PANICS.is_on() => node = create_node()?,
            Err(payload) => panic::resume_unwind(payload),
        }

        if habits::STARTS_AFRESH.happens() {
            habits::start_afresh()?;
            node = create_node()?;
        }
    }
}

fn digest_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn number(text: &str) -> usize {
    text.parse().expect("the text is a number")
}

#[derive(Clone)]
struct Request {
    method: String,
    /// The path, without its first slash.
    path: String,
    body: String,
}

impl Request {
    fn post(path: &str, body: impl ToString) -> Self {
        Request { method: "POST".to_owned(), path: path.to_owned(), body: body.to_string() }
    }
}

#[derive(Clone)]
struct Response {
    status: u16,
    body: String,
}

impl Response {
    fn new(status: u16, body: impl ToString) -> Self {
        Response { status, body: body.to_string() }
    }
}

/// An HTTP connection. Clients and peers use the same port.
struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects to a node, at the address that Squall gives it.
    fn open(id: Id) -> io::Result<Self> {
        let address = SocketAddr::from(([127, 0, 0, 10 + id as u8], PORT));
        let stream = TcpStream::connect_timeout(&address, HEARTBEAT)?;
        stream.set_read_timeout(Some(2 * ELECTION_TIMEOUT))?;
        stream.set_write_timeout(Some(2 * ELECTION_TIMEOUT))?;
        Ok(Connection(BufReader::new(stream)))
    }

    fn send(&mut self, first_line: &str, body: &str) -> io::Result<()> {
        let text = format!("{first_line}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.0.get_mut().write_all(text.as_bytes())
    }

    /// Returns the words of a message's first line, and its body.
    fn receive(&mut self) -> io::Result<(Vec<String>, String)> {
        let words = self.read_line()?.split(' ').map(str::to_owned).collect();
        let mut body = Vec::new();
        loop {
            match self.read_line()?.to_lowercase().split_once(": ") {
                Some(("content-length", length)) => body = vec![0; number(length)],
                Some(_) => {}
                None => break,
            }
        }

        self.0.read_exact(&mut body)?;
        Ok((words, String::from_utf8(body).map_err(io::Error::other)?))
    }

    fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(line.strip_suffix("\r\n").ok_or(io::ErrorKind::UnexpectedEof)?.to_owned())
    }

    fn call(&mut self, request: &Request) -> io::Result<Response> {
        self.send(&format!("{} /{} HTTP/1.1", request.method, request.path), &request.body)?;
        let (words, body) = self.receive()?;
        Ok(Response { status: number(&words[1]) as u16, body })
    }
}

/// The part of a voter or a proxy that accepts requests, and takes those of clients to the leader.
#[derive(Default)]
struct Frontend {
    id: Id,
    /// The queue of the local node. A proxy has none.
    node: Option<Sender<Input>>,
    /// The position, among the nodes before it, of the one that a proxy asks first.
    upstream: AtomicUsize,
    /// Whether a write through this process has had an unknown outcome.
    has_failed_write: AtomicBool,
    writers: AtomicUsize,
    previous_read: Mutex<Option<Response>>,
    cache: Mutex<BTreeMap<String, Response>>,
}

impl Frontend {
    fn listen(self) {
        let frontend = Arc::new(self);
        for stream in TcpListener::bind(("0.0.0.0", PORT)).unwrap().incoming().flatten() {
            let frontend = Arc::clone(&frontend);
            habits::CONNECTIONS.fetch_add(1, SeqCst);
            thread::spawn(move || {
                let _ = frontend.serve(Connection(BufReader::new(stream)));
                habits::CONNECTIONS.fetch_sub(1, SeqCst);
            });
        }
    }

    fn serve(&self, mut connection: Connection) -> io::Result<()> {
        loop {
            let (words, body) = connection.receive()?;
            let request =
                Request { method: words[0].clone(), path: words[1][1..].to_owned(), body };
            let mut response = match request.method.as_str() {
                _ if request.path != Message::path() && habits::distrusts_clock() => {
                    Response::new(REFUSED, "the token is not valid yet")
                }
                "GET" => self.read(&request),
                "PUT" | "DELETE" => self.write(&request),
                _ => self.ask_node(request.clone()),
            };
            if request.method == "PUT" && response.status == OK && habits::ANSWERS_202.happens() {
                response.status = ACCEPTED;
            }
            connection.send(&format!("HTTP/1.1 {} -", response.status), &response.body)?;
        }
    }

    fn read(&self, request: &Request) -> Response {
        let response = self.ask_leader(request);
        if has("crosses-responses") && self.has_failed_write.load(SeqCst) {
            let mut previous = self.previous_read.lock().unwrap();
            return previous.replace(response.clone()).unwrap_or(response);
        }

        let caches = has("stale-cache") || has("proxy-stale-cache");
        if caches && self.has_failed_write.load(SeqCst) && response.status == OK {
            let mut cache = self.cache.lock().unwrap();
            return cache.entry(request.path.clone()).or_insert(response).clone();
        }
        response
    }

    fn write(&self, request: &Request) -> Response {
        if self.has_failed_write.load(SeqCst) {
            if has("stays-read-only") || has("proxy-stays-read-only") {
                return Response::new(REFUSED, "read-only");
            }
            if has("drops-writes") {
                return Response::new(OK, "");
            }
        }

        let overlaps = self.writers.fetch_add(1, SeqCst) > 0;
        let response = if overlaps && has("overlapping-writes-fail") {
            Response::new(UNKNOWN, "busy")
        } else {
            self.ask_leader(request)
        };
        self.writers.fetch_sub(1, SeqCst);
        self.has_failed_write.fetch_or(response.status == UNKNOWN, SeqCst);
        response
    }

    /// Proposes a client's request as a command of the form `METHOD KEY VALUE`.
    fn ask_leader(&self, request: &Request) -> Response {
        let body = format!("{} {} {}", request.method, request.path, request.body);
        let proposal = Request::post("propose", body);
        if self.node.is_none() {
            return self.ask_voters(&proposal);
        }

        let response = self.ask_node(proposal.clone());
        match response.body.parse() {
            Ok(leader) if response.status == REFUSED && !habits::LEADER_ONLY.is_on() => {
                forward(leader, &proposal)
            }
            _ => response,
        }
    }

    /// Tries each node that may be a voter. They all have lower IDs than a proxy.
    fn ask_voters(&self, proposal: &Request) -> Response {
        let count = self.id - 1;
        let first = self.upstream.load(SeqCst);
        for position in (first..first + count).map(|position| position % count) {
            let response = forward(position + 1, proposal);
            if response.status != REFUSED {
                self.upstream.store(position + usize::from(response.status == UNKNOWN), SeqCst);
                return response;
            }
        }
        Response::new(REFUSED, "no leader")
    }

    fn ask_node(&self, request: Request) -> Response {
        let Some(node) = &self.node else { return Response::new(REFUSED, "not a voter") };
        let (sender, response) = mpsc::channel();
        let _ = node.send(Input::Request(request, sender));

        let response = response.recv();
        while response.is_err() && has("forgets-clients") {
            thread::park();
        }
        response.unwrap_or(Response::new(UNKNOWN, "lost the leadership"))
    }
}

fn forward(to: Id, request: &Request) -> Response {
    match Connection::open(to) {
        Ok(mut connection) => {
            connection.call(request).unwrap_or(Response::new(UNKNOWN, "no reply"))
        }
        Err(_) => Response::new(REFUSED, "unreachable"),
    }
}

#[derive(Clone)]
struct Entry {
    term: usize,
    /// `NOOP`, `MEMBERS ID,ID`, or a client's `METHOD KEY VALUE`.
    command: String,
}

/// Raft's persistent state, in a file with one line for each change.
///
/// The file's header has the length and the checksum of the lines, and is only updated once they are
/// synced. A torn write is thus beyond that length, and a wrong checksum always means damage.
#[derive(Default)]
struct Storage {
    path: &'static str,
    term: usize,
    /// The candidate that has this node's vote, or 0.
    vote: Id,
    /// The entries by their index, starting with a placeholder.
    log: Vec<Entry>,
    unwritten: String,
    length: usize,
    checksum: DefaultHasher,
}

impl Storage {
    const HEADER_BYTES: usize = 42;

    fn open(members: &str) -> io::Result<Self> {
        let has_moved = has("upgrade-forgets-data") && !has_flag("--previous");
        let path = if has_moved { "log-2" } else { "log" };
        let placeholder = Entry { term: 0, command: String::new() };
        let mut storage = Storage { path, log: vec![placeholder], ..Storage::default() };

        let bytes = if fs::exists(path)? { fs::read(path)? } else { Vec::new() };
        if !bytes.is_empty() {
            storage.load(&bytes).ok_or(io::Error::other("the log is corrupt"))?;
        } else if !has_flag("--join") && !habits::has_started_afresh() {
            storage.put_entry(1, 0, &format!("MEMBERS {members}"));
        }
        bugs::on_recovery(&mut storage);

        // An operator has made this node the only member. The new term outranks the old leader's.
        if has_flag("--force") {
            storage.set_vote(storage.term + 1, 0);
            let command = format!("MEMBERS {}", own_number());
            storage.put_entry(storage.log.len(), storage.term, &command);
        }

        // After a kill or a failed sync, the page cache may have data that the disk doesn't.
        storage.rewrite()?;
        Ok(storage)
    }

    fn load(&mut self, bytes: &[u8]) -> Option<()> {
        let (header, rest) = bytes.split_at_checked(Self::HEADER_BYTES)?;
        self.length = str::from_utf8(header).ok()?.split(' ').next()?.parse().ok()?;
        let lines = rest.get(..self.length)?;
        self.checksum.write(lines);
        if self.header().as_bytes() != header {
            return None;
        }

        for line in str::from_utf8(lines).ok()?.lines() {
            match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["vote", term, vote] => self.set_vote(number(term), number(vote)),
                [index, term, command] => self.put_entry(number(index), number(term), command),
                _ => return None,
            }
        }
        Some(())
    }

    fn header(&self) -> String {
        format!("{:020} {:020}\n", self.length, self.checksum.finish())
    }

    fn last_index(&self) -> usize {
        self.log.len() - 1
    }

    fn set_vote(&mut self, term: usize, vote: Id) {
        self.term = term;
        self.vote = vote;
        self.unwritten += &format!("vote {term} {vote}\n");
    }

    /// Replaces the entries from `index` on with a new one.
    fn put_entry(&mut self, index: usize, term: usize, command: &str) {
        self.log.truncate(index);
        self.log.push(Entry { term, command: command.to_owned() });
        self.unwritten += &format!("{index} {term} {command}\n");
    }

    /// Makes all changes durable.
    fn flush(&mut self) -> io::Result<()> {
        let lines = mem::take(&mut self.unwritten);
        let end = Self::HEADER_BYTES + self.length;
        self.length += lines.len();
        self.checksum.write(lines.as_bytes());

        let mut file = File::options().write(true).open(self.path)?;
        for (offset, text) in [(end, lines), (0, self.header())] {
            file.seek(SeekFrom::Start(offset as u64))?;
            file.write_all(text.as_bytes())?;
            if !has("no-sync") {
                file.sync_all()?;
            }
        }
        Ok(())
    }

    /// Replaces the file atomically with one that has only the current state.
    fn rewrite(&mut self) -> io::Result<()> {
        self.unwritten.clear();
        self.set_vote(self.term, self.vote);
        for (index, entry) in (1..).zip(self.log.split_off(1)) {
            self.put_entry(index, entry.term, &entry.command);
        }

        let lines = mem::take(&mut self.unwritten);
        self.length = lines.len();
        self.checksum = DefaultHasher::new();
        self.checksum.write(lines.as_bytes());

        let temporary = if has("rewrites-in-place") { self.path } else { "log.new" };
        let mut file = File::create(temporary)?;
        file.write_all((self.header() + &lines).as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, self.path)?;
        File::open(".")?.sync_all()
    }

    /// Returns the index and the members of each configuration, latest first.
    fn configurations(&self) -> impl Iterator<Item = (usize, BTreeSet<Id>)> {
        self.log.iter().enumerate().rev().filter_map(|(index, entry)| {
            Some((index, entry.command.strip_prefix("MEMBERS ")?.split(',').map(number).collect()))
        })
    }

    fn members(&self) -> BTreeSet<Id> {
        self.configurations().next().map(|(_, members)| members).unwrap_or_default()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

/// A request to a peer: for a pre-vote, for a vote or to append, depending on the sender's role.
struct Message {
    role: Role,
    from: Id,
    term: usize,
    /// The index of a candidate's last entry, or of the one before `entries`.
    index: usize,
    /// The term of the entry at `index`.
    log_term: usize,
    commit: usize,
    /// The last index that the recipient has acknowledged to this leader.
    matched: usize,
    /// Lines of the form `TERM COMMAND`.
    entries: String,
}

impl Message {
    fn path() -> &'static str {
        if has("incompatible-releases") && !has_flag("--previous") { "raft-2" } else { "raft" }
    }

    fn encode(&self) -> Request {
        let Message { role, from, term, index, log_term, commit, matched, entries } = self;
        let role = *role as usize;
        let body = format!("{role} {from} {term} {index} {log_term} {commit} {matched}\n{entries}");
        Request::post(Self::path(), body)
    }

    fn decode(body: &str) -> Message {
        let (first_line, entries) = body.split_once('\n').unwrap();
        let fields: Vec<usize> = first_line.split(' ').map(number).collect();
        let [role, from, term, index, log_term, commit, matched] = fields.try_into().unwrap();
        let role = [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader][role];
        Message { role, from, term, index, log_term, commit, matched, entries: entries.to_owned() }
    }
}

/// The response to a [`Message`].
struct Reply {
    term: usize,
    is_accepted: bool,
    /// The index after which the leader should continue.
    index: usize,
}

impl Reply {
    fn encode(&self) -> Response {
        Response::new(OK, format!("{} {} {}", self.term, u8::from(self.is_accepted), self.index))
    }

    fn decode(body: &str) -> Option<Reply> {
        let fields: Vec<usize> = body.split(' ').map_while(|field| field.parse().ok()).collect();
        let [term, accepted, index] = fields.try_into().ok()?;
        Some(Reply { term, is_accepted: accepted == 1, index })
    }
}

enum Input {
    Request(Request, Sender<Response>),
    /// The end of a call to a peer, with the reply if there was one.
    Reply(Id, Message, Option<Reply>),
}

/// Starts the thread that calls a peer, and returns its queue.
fn start_link(peer: Id, node: Sender<Input>) -> Sender<Message> {
    let (sender, messages) = mpsc::channel::<Message>();
    thread::spawn(move || {
        let mut idle = None;
        for message in messages {
            let mut reply = None;
            if let Some(mut connection) = idle.take().or_else(|| Connection::open(peer).ok())
                && let Ok(response) = connection.call(&message.encode())
            {
                reply = Reply::decode(&response.body);
                idle = Some(connection);
            }
            let _ = node.send(Input::Reply(peer, message, reply));
        }
    });
    sender
}

/// A node's knowledge of a peer, since its role last changed.
#[derive(Default)]
struct Progress {
    /// The index after which the next message continues, if the peer has replied.
    position: Option<usize>,
    matched: usize,
    sent_at: Option<Instant>,
    is_reachable: bool,
}

/// A Raft node and its state machine.
struct Node {
    id: Id,
    storage: Storage,
    events: Reporter,
    role: Role,
    /// The leader, and the time of its latest message.
    leader: Option<(Id, Instant)>,
    /// The time of the next election, or of the leader's next check of its quorum.
    deadline: Instant,
    /// The nodes that have voted for this one, or have replied to it since that check.
    supporters: BTreeSet<Id>,
    progress: BTreeMap<Id, Progress>,
    links: BTreeMap<Id, Sender<Message>>,
    /// The peers to which a call is in flight.
    busy: BTreeSet<Id>,
    inputs: Sender<Input>,
    commit: usize,
    applied: usize,
    /// The last index of the log when this process started.
    recovered: usize,
    data: BTreeMap<String, String>,
    /// The clients that wait for each index.
    waiting: BTreeMap<usize, Sender<Response>>,
    /// The responses that wait for the next flush.
    responses: Vec<(Sender<Response>, Response)>,
    /// Whether a pause or a stalled disk has held up this process.
    was_paused: bool,
}

impl Node {
    fn new(id: Id, storage: Storage, inputs: Sender<Input>) -> Self {
        let is_alone = storage.members().len() == 1;
        let mut node = Node {
            id,
            events: Reporter::start(&storage),
            recovered: storage.last_index(),
            storage,
            role: Role::Follower,
            leader: None,
            deadline: if is_alone { Instant::now() } else { random_deadline() },
            supporters: BTreeSet::new(),
            progress: BTreeMap::new(),
            links: BTreeMap::new(),
            busy: BTreeSet::new(),
            inputs,
            commit: 0,
            applied: 0,
            data: BTreeMap::new(),
            waiting: BTreeMap::new(),
            responses: Vec::new(),
            was_paused: false,
        };

        habits::resume_term(&mut node);
        node.events.role(node.role, node.storage.term);
        node.events.persisted(&node.storage);
        node
    }

    fn take_turn(&mut self, inputs: &Receiver<Input>) -> io::Result<()> {
        habits::on_turn();
        bugs::on_turn(self)?;

        // Handle all queued inputs, so that they share one flush.
        let started_at = Instant::now();
        let first = inputs.recv_timeout(HEARTBEAT.min(self.deadline - started_at));
        for input in first.into_iter().chain(inputs.try_iter()) {
            match input {
                Input::Request(request, client) => self.on_request(&request, client)?,
                Input::Reply(peer, message, reply) => self.on_reply(peer, &message, reply),
            }
        }
        if Instant::now() >= self.deadline {
            self.on_deadline();
        }
        self.count_votes()?;

        // Nothing leaves the node before its state is durable.
        self.flush()?;
        self.advance_commit();
        self.events.commit(self.commit);
        self.apply();
        self.send_messages();
        for (client, response) in self.responses.drain(..) {
            let _ = client.send(response);
        }

        if started_at.elapsed() > ELECTION_TIMEOUT && !self.was_paused {
            self.was_paused = true;
            self.on_first_pause();
        }
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        if !self.storage.unwritten.is_empty() {
            self.storage.flush()?;
            self.events.persisted(&self.storage);
        }
        Ok(())
    }

    fn on_first_pause(&mut self) {
        println!("WARN the main loop was held up");
        if has("replica-diverges") {
            self.data.insert("ghost".to_owned(), self.id.to_string());
        }
        if has("repairs-itself") {
            println!("WARN the state is inconsistent, rebuilding it");
            self.data.clear();
            self.applied = 0;
        }
        if has("fatal-error") {
            println!("WARN failed to export metrics");
            fatal("commit index is out of range, shutting down");
        }
        if has("claims-removal") {
            fatal("removed from the cluster");
        }
        assert!(!has("fails-assertion"), "metrics overflow");
    }

    fn on_request(&mut self, request: &Request, client: Sender<Response>) -> io::Result<()> {
        let response = match request.path.as_str() {
            path if path == Message::path() => {
                self.on_message(&Message::decode(&request.body)).encode()
            }
            "propose" if self.ignores_clients() => {
                mem::forget(client);
                return Ok(());
            }
            "propose" | "add" | "remove" => match self.command_for(request) {
                Ok(command) => {
                    self.append(&command);
                    self.waiting.insert(self.storage.last_index(), client);
                    return Ok(());
                }
                Err(response) => response,
            },
            "digest" => Response::new(OK, digest_of(&self.data)),
            "tables" => {
                let (users, keys): (Vec<_>, Vec<_>) =
                    self.data.iter().partition(|(key, _)| key.starts_with("user"));
                Response::new(OK, format!("keys={} users={}", digest_of(&keys), digest_of(&users)))
            }
            "members" => self.list_members(),
            "compact" if !has("broken-task") => {
                self.flush()?;
                self.storage.rewrite()?;
                Response::new(OK, "")
            }
            _ => Response::new(UNKNOWN, "unknown request"),
        };
        self.responses.push((client, response));
        Ok(())
    }

    fn ignores_clients(&self) -> bool {
        has("leader-hangs") && self.was_paused && self.role == Role::Leader || strikes("mute")
    }

    /// Lists the members as in `<1><2>`. Only a leader without a pending change is sure of them.
    fn list_members(&self) -> Response {
        if self.role != Role::Leader || !self.may_change_members() {
            return Response::new(REFUSED, "unsure");
        }
        Response::new(
            OK,
            String::from_iter(self.storage.members().iter().map(|id| format!("<{id}>"))),
        )
    }

    /// Returns whether the leader has committed the latest configuration, and an entry of its term.
    fn may_change_members(&self) -> bool {
        let is_committed = self.storage.configurations().all(|(index, _)| index <= self.commit);
        is_committed && self.storage.log[self.commit].term == self.storage.term
    }

    /// Returns the command to append for a request, or else the response that settles it.
    fn command_for(&mut self, request: &Request) -> Result<String, Response> {
        if let Some(response) = bugs::wrong_response(&self.storage, &request.body) {
            return Err(response);
        }
        if self.was_paused
            && let Some(rest) = request.body.strip_prefix("PUT ")
        {
            if has("acknowledges-without-writing") {
                return Err(Response::new(OK, ""));
            }
            let key = rest.split(' ').next().unwrap_or(rest);
            if has("refuses-overwrites") && self.data.contains_key(key) {
                return Err(Response::new(REFUSED, "the key exists"));
            }
        }
        if has("refuses-reads") && self.was_paused && request.body.starts_with("GET") {
            return Err(Response::new(REFUSED, "not ready"));
        }

        if request.body.starts_with("GET") && habits::LOCAL_READS.is_on() {
            return Err(execute(&mut self.data, &request.body));
        }
        if self.role != Role::Leader {
            let leader = self.current_leader().map(|leader| leader.to_string());
            return Err(Response::new(REFUSED, leader.unwrap_or_default()));
        }
        if request.path == "propose" {
            return Ok(request.body.clone());
        }

        let is_postponed = request.path == "remove" && habits::postpones_removals();
        if is_postponed || !self.may_change_members() {
            return Err(Response::new(REFUSED, "busy"));
        }

        let has_failed_over = self.storage.log[2].term != self.storage.term;
        if has("change-never-completes") && has_failed_over {
            return Err(Response::new(REFUSED, "in progress"));
        }

        let mut members = self.storage.members();
        if request.path == "add" {
            members.insert(number(&request.body));
        } else {
            members.remove(&number(&request.body));
        }
        if members.is_empty() {
            return Err(Response::new(REFUSED, "last member"));
        }
        let members: Vec<String> = members.iter().map(Id::to_string).collect();
        Ok(format!("MEMBERS {}", members.join(",")))
    }

    fn append(&mut self, command: &str) {
        self.store(self.storage.log.len(), self.storage.term, command);
    }

    /// Replaces the entries from `index` on with a new one.
    fn store(&mut self, index: usize, term: usize, command: &str) {
        if index <= self.storage.last_index() {
            self.events.truncate(index);
        }
        self.storage.put_entry(index, term, command);
        self.events.append(&self.storage);
    }

    fn vote(&mut self, term: usize, candidate: Id) {
        self.storage.set_vote(term, candidate);
        self.events.vote(term, candidate);
    }

    fn current_leader(&self) -> Option<Id> {
        let (leader, heard_at) = self.leader?;
        (heard_at.elapsed() < ELECTION_TIMEOUT).then_some(leader)
    }

    fn set_role(&mut self, role: Role) {
        if role == Role::Leader {
            println!("INFO leading in term {}", self.storage.term);
        } else if self.role == Role::Leader {
            println!("INFO stepping down");
        }

        self.role = role;
        self.events.role(role, self.storage.term);
        self.leader = None;
        self.deadline = random_deadline();
        self.supporters = BTreeSet::from([self.id]);
        self.progress.clear();
        self.waiting.clear();
    }

    fn observe_term(&mut self, term: usize) {
        if term > self.storage.term {
            self.storage.set_vote(term, 0);
            self.set_role(Role::Follower);
        }
    }

    /// Returns whether this node is a member, or may be needed to commit its removal.
    fn may_lead(&self) -> bool {
        let mut configurations = self.storage.configurations();
        let Some((index, members)) = configurations.next() else { return false };
        let was_member = configurations.next().is_some_and(|(_, old)| old.contains(&self.id));
        members.contains(&self.id) || was_member && index > self.commit
    }

    fn has_quorum(&self) -> bool {
        let members = self.storage.members();
        members.intersection(&self.supporters).count() > members.len() / 2
    }

    fn on_deadline(&mut self) {
        if self.storage.last_index() == 0 {
            habits::on_waiting_to_join();
        }

        if !self.may_lead() {
            self.set_role(Role::Follower);
        } else if self.role == Role::Leader && self.has_quorum() {
            self.supporters = BTreeSet::from([self.id]);
            self.deadline = random_deadline();
        } else {
            self.set_role(Role::PreCandidate);
        }
    }

    fn count_votes(&mut self) -> io::Result<()> {
        if self.role == Role::PreCandidate && self.has_quorum() {
            self.start_election()?;
        }
        if self.role == Role::Candidate && self.has_quorum() {
            self.set_role(Role::Leader);
            habits::remember_victory(self.storage.term)?;
            if !habits::NO_EMPTY_ENTRY.is_on() {
                self.append("NOOP");
            }
        }
        Ok(())
    }

    /// Becomes a candidate. Its own vote only counts once it is durable.
    fn start_election(&mut self) -> io::Result<()> {
        self.vote(self.storage.term + 1, self.id);
        self.set_role(Role::Candidate);
        self.flush()
    }

    fn on_message(&mut self, message: &Message) -> Reply {
        self.observe_term(message.term);
        let mut reply = Reply { term: self.storage.term, is_accepted: false, index: 0 };
        if message.term < self.storage.term {
            return reply;
        }
        if message.role == Role::Leader {
            return self.on_append(message);
        }

        // Only a candidate with an up-to-date log gets a vote (Raft §5.4.1).
        let last = self.storage.last_index();
        if (message.log_term, message.index) < (self.storage.log[last].term, last) {
            return reply;
        }

        if message.role == Role::PreCandidate {
            reply.is_accepted = self.role != Role::Leader && self.current_leader().is_none();
        } else if [0, message.from].contains(&self.storage.vote) {
            self.vote(message.term, message.from);
            self.set_role(Role::Follower);
            reply.is_accepted = true;
        }
        reply
    }

    fn on_append(&mut self, message: &Message) -> Reply {
        self.set_role(Role::Follower);
        self.leader = Some((message.from, Instant::now()));
        if message.matched > self.storage.last_index() {
            println!("ERROR acknowledged entries are missing");
        }

        // The node answers heartbeats, but stores no further entries.
        if has("never-catches-up") && self.was_paused || strikes("stop-storing") {
            thread::sleep(HEARTBEAT);
            return Reply { term: message.term, is_accepted: false, index: self.commit };
        }

        // After a mismatch, go back to the end of the log, or to before the conflicting term.
        let log = &self.storage.log;
        let found = log.get(message.index).map(|entry| entry.term);
        if found != Some(message.log_term) {
            let index = log.iter().rposition(|entry| found.is_none_or(|term| entry.term < term));
            return Reply { term: message.term, is_accepted: false, index: index.unwrap_or(0) };
        }

        let mut index = message.index;
        for (term, command) in message.entries.lines().filter_map(|line| line.split_once(' ')) {
            index += 1;
            if self.storage.log.get(index).is_none_or(|entry| entry.term != number(term)) {
                assert!(index > self.commit, "a committed entry is overwritten");
                self.store(index, number(term), command);
            }
        }
        self.commit = self.commit.max(message.commit.min(index));
        Reply { term: message.term, is_accepted: true, index }
    }

    fn on_reply(&mut self, peer: Id, message: &Message, reply: Option<Reply>) {
        self.busy.remove(&peer);
        self.progress.entry(peer).or_default().is_reachable = reply.is_some();
        let Some(reply) = reply else { return };
        self.observe_term(reply.term);
        if message.term != self.storage.term || message.role != self.role {
            return;
        }

        if reply.is_accepted || self.role == Role::Leader {
            self.supporters.insert(peer);
        }
        if self.role == Role::Leader {
            let progress = self.progress.entry(peer).or_default();
            progress.position = Some(reply.index);
            progress.matched = if reply.is_accepted { reply.index } else { 0 };
        }
    }

    fn send_messages(&mut self) {
        if self.role == Role::Follower {
            return;
        }

        let last = self.storage.last_index();
        for peer in self.storage.members() {
            // A peer gets one message at a time, when it lacks entries or a heartbeat is due.
            let progress = self.progress.entry(peer).or_default();
            let index = progress.position.unwrap_or(last);
            let is_due = progress.is_reachable && index < last
                || progress.sent_at.is_none_or(|at| at.elapsed() >= HEARTBEAT);
            if peer == self.id || !is_due || !self.busy.insert(peer) {
                continue;
            }
            progress.sent_at = Some(Instant::now());

            let mut entries = String::new();
            for Entry { term, command } in &self.storage.log[index + 1..] {
                if entries.len() < BATCH_BYTES {
                    entries += &format!("{term} {command}\n");
                }
            }

            let link =
                self.links.entry(peer).or_insert_with(|| start_link(peer, self.inputs.clone()));
            let _ = link.send(Message {
                role: self.role,
                from: self.id,
                term: self.storage.term,
                index,
                log_term: self.storage.log[index].term,
                commit: self.commit,
                matched: progress.matched,
                entries,
            });
        }
    }

    /// Commits the last entry of this term that a majority has stored (Raft §5.4.2).
    fn advance_commit(&mut self) {
        if self.role != Role::Leader {
            return;
        }

        self.progress.entry(self.id).or_default().matched = self.storage.last_index();
        let members = self.storage.members().into_iter();
        let mut matched =
            Vec::from_iter(members.map(|id| self.progress.entry(id).or_default().matched));
        matched.sort_unstable();

        let index = matched[(matched.len() - 1) / 2];
        if self.storage.log[index].term == self.storage.term {
            self.commit = self.commit.max(index);
        }
    }

    fn apply(&mut self) {
        if habits::puts_off_applying(self.role) {
            return;
        }

        while self.applied < self.commit && !strikes("stop-applying") {
            self.applied += 1;
            let response = execute(&mut self.data, &self.storage.log[self.applied].command);
            if has("restart-loses-users") && self.applied <= self.recovered {
                self.data.retain(|key, _| !key.starts_with("user"));
            }
            if strikes_once("diverge") {
                self.data.insert("stray".to_owned(), String::new());
            }
            self.events.apply(self.applied, digest_of(&self.data));

            if let Some(client) = self.waiting.remove(&self.applied) {
                self.responses.push((client, response));
            }
        }

        if self.role == Role::Leader && !self.may_lead() {
            self.set_role(Role::Follower);
        }
    }
}

/// Applies a command to the state machine.
fn execute(data: &mut BTreeMap<String, String>, command: &str) -> Response {
    match command.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["GET", key, _] => {
            let Some(value) = data.get(key) else { return Response::new(ABSENT, "") };
            return Response::new(OK, value);
        }
        ["PUT", key, mut value] => {
            if has("truncates-values") {
                value = &value[..value.len().min(4096)];
            }
            if has("16-bit-length") {
                value = &value[..usize::from(value.len() as u16)];
            }
            while has("large-value-deadlocks") && value.len() > 2048 {
                thread::park();
            }
            data.insert(key.to_owned(), value.to_owned());
        }
        ["DELETE", key, _] => _ = data.remove(key),
        _ => {}
    }
    Response::new(OK, "")
}

/// Returns a time that is between one and two election timeouts away, or later if another node is
/// meant to lead.
fn random_deadline() -> Instant {
    let least = if habits::FAVORITE.is_on_elsewhere() { 300 } else { 100 };
    let percent = least + RandomState::new().hash_one(0) % 100;
    Instant::now() + ELECTION_TIMEOUT * percent as u32 / 100
}
