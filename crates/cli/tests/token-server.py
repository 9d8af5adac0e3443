"""A store with a Unix socket as its only interface, whose members need a token to join.

The first node has the data, and the others forward their requests to it. Under the name `my-client`,
this is its client program.
"""
import json
import os
import socket
import sys
import _thread

FIRST = ("127.0.0.11", 9000)
OPTIONS = dict(argument.partition("=")[::2] for argument in sys.argv[1:])


def ask(address, request):
    with socket.create_connection(address, timeout=0.2) as server:
        server.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(server.makefile().readline())


def save(name, text):
    with open(name, "w") as file:
        file.write(text)
    os.sync()


def load(name):
    if os.path.exists(name):
        with open(name) as file:
            return file.read()


def perform(request):
    if request["f"] == "join":
        return request["token"] == load("token")
    if request["f"] == "put":
        save(request["key"], request["value"])
    return load(request["key"])


def serve(listener, handle):
    while True:
        with listener.accept()[0] as peer:
            try:
                result = handle(json.loads(peer.makefile().readline()))
                peer.sendall(json.dumps(result).encode() + b"\n")
            except (OSError, ValueError):
                pass


def server():
    if "--bootstrap" in OPTIONS:
        save("token", os.urandom(8).hex())
    if "--join" in OPTIONS:
        assert ask(FIRST, {"f": "join", "token": OPTIONS["--token"]}), "wrong token"
        save("token", OPTIONS["--token"])
    assert load("token"), "not a member"

    if OPTIONS["--address"] == FIRST[0]:
        _thread.start_new_thread(serve, (socket.create_server(FIRST), perform))
    serve(socket.create_server(OPTIONS["--socket"], family=socket.AF_UNIX), lambda op: ask(FIRST, op))


def client():
    for line in sys.stdin:
        op = json.loads(line)
        try:
            result = {"type": "ok", "value": ask(sys.argv[1].split(":"), op)}
        except (OSError, ValueError):
            result = {"type": "info"}
        print(json.dumps({"id": op["id"], **result}), flush=True)


if sys.argv[0].endswith("my-client"):
    client()
elif "--print-token" in OPTIONS:
    print(load("token") or "")
else:
    server()
