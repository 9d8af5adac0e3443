"""Runs a node as an ordinary server. Copy `report` if your Raft does its own I/O.

    squall sweep --sut server:server.toml --seeds 20

The nodes exchange UDP datagrams, and clients use HTTP. Only `report` and the file
that it writes to exist for Squall, so the server also runs without it:

    python3 server.py 1 127.0.0.1 &      # its ID, and all nodes' addresses
    curl -X PUT 127.0.0.1:8000/kv/color/blue
    curl 127.0.0.1:8000/kv/color
"""

import json
import os
import select
import socket
import sys
import time

from raft import Node
from wal import Corrupt, WriteAheadLog

PEER_PORT = 7000
HTTP_PORT = 8000
ELECTION_TIMEOUT = 0.3

# With keys and values of this size, a full batch of entries fits in a datagram.
MAX_PATH_BYTES = 1500
MAX_DATAGRAM_BYTES = 65535


class DiskFile:
    """The log's file. After any error its contents are in doubt, so the server exits."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)

        # A new file's name is only durable once its directory has been synced.
        directory = os.open(".", os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)

    def read(self):
        with open(self.fd, "rb", closefd=False) as file:
            return file.read()

    def write(self, offset, data):
        written = 0
        while written < len(data):
            written += os.pwrite(self.fd, data[written:], offset + written)

    def truncate(self, size):
        os.ftruncate(self.fd, size)

    def sync(self):
        os.fsync(self.fd)


class Server:
    def __init__(self, node_id, addresses):
        # Outside Squall, this variable is unset and the server reports nothing.
        path = os.environ.get("SQUALL_RAFT_EVENTS")
        self.events = open(path, "ab", buffering=0) if path else None

        self.addresses = dict(enumerate(addresses, start=1))
        self.peer_socket = socket.socket(type=socket.SOCK_DGRAM)
        self.peer_socket.bind((self.addresses[node_id], PEER_PORT))
        self.listener = socket.create_server((self.addresses[node_id], HTTP_PORT))

        # Each client's connection, with the part of a request that has arrived.
        self.connections = {}
        self.deadline = None

        wal = WriteAheadLog(DiskFile("wal"))
        self.node = Node(self, wal, node_id, list(self.addresses), ELECTION_TIMEOUT)

    # The event loop

    def run(self):
        while True:
            sockets = [self.peer_socket, self.listener, *self.connections]
            timeout = max(0, self.deadline - time.monotonic())
            readable, _, _ = select.select(sockets, [], [], timeout)

            for ready in readable:
                if ready is self.peer_socket:
                    sender, message = json.loads(ready.recv(MAX_DATAGRAM_BYTES))
                    self.node.on_message(sender, message)
                elif ready is self.listener:
                    connection, _ = ready.accept()
                    self.connections[connection] = b""
                else:
                    self.read_request(ready)

            if time.monotonic() >= self.deadline:
                self.node.on_timeout()

    def read_request(self, connection):
        try:
            data = connection.recv(65536)
        except ConnectionError:
            data = b""
        if not data:
            del self.connections[connection]
            connection.close()
            return

        # A request has no body, so it ends with the blank line after its headers.
        self.connections[connection] += data
        if self.connections[connection].endswith(b"\r\n\r\n"):
            request = self.connections[connection].decode(errors="replace")
            self.connections[connection] = b""
            method, _, rest = request.partition(" ")
            self.route(connection, method, path=rest.partition(" ")[0])

    def route(self, connection, method, path):
        if len(json.dumps(path)) > MAX_PATH_BYTES:
            self.respond(connection, "414 URI Too Long")
            return

        match method, path.split("/")[1:]:
            case "GET", ["kv", key]:
                self.node.on_request(connection, ["get", key])
            case "PUT", ["kv", key, value]:
                self.node.on_request(connection, ["put", key, value])
            case "GET", ["digest"]:
                self.respond(connection, "200 OK", str(self.node.digest))
            case _:
                self.respond(connection, "400 Bad Request")

    def respond(self, connection, status, body=""):
        head = f"HTTP/1.1 {status}\r\nContent-Length: {len(body.encode())}\r\n\r\n"
        try:
            connection.sendall((head + body).encode())
        except OSError:
            pass  # The client has hung up.

    # The node's host

    def send(self, to, message):
        datagram = json.dumps([self.node.id, message]).encode()
        try:
            self.peer_socket.sendto(datagram, (self.addresses[to], PEER_PORT))
        except OSError:
            pass  # Raft tolerates lost messages.

    def set_timer(self, seconds):
        self.deadline = time.monotonic() + seconds

    def reply(self, connection, value):
        if value is None:
            self.respond(connection, "404 Not Found")
        else:
            self.respond(connection, "200 OK", value)

    def refuse(self, connection, leader):
        self.respond(connection, "421 Misdirected Request", self.addresses.get(leader, ""))

    def abandon(self, connection):
        self.respond(connection, "503 Service Unavailable")

    def report(self, kind, /, **fields):
        # One unbuffered write for each event, so that a crash loses none.
        if self.events:
            self.events.write(json.dumps({"raft": {kind: fields}}).encode() + b"\n")


if __name__ == "__main__":
    try:
        Server(node_id=int(sys.argv[1]), addresses=sys.argv[2].split(",")).run()
    except (Corrupt, OSError) as error:
        sys.exit(f"fatal: {error}")
