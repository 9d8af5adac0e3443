"""Runs a node over Squall's subprocess protocol. Copy this if your Raft does no I/O.

    squall sweep --sut 'exec:python3 -S adapter.py' --seeds 20

Squall writes a line of JSON with the node's inputs, and the adapter answers with
a line of *effects*, such as writes and messages. Squall performs them in order,
so a message that follows a sync only leaves once the data is durable.
"""

import json
import random
import sys
from base64 import b64decode, b64encode

from raft import Node
from wal import Corrupt, WriteAheadLog

NANOS_PER_SECOND = 1_000_000_000

DESCRIPTION = {
    "protocol": 1,
    "name": "python-raft",
    "version": "1.0",
    "links": "datagrams",
    "restart": "durable",
    # Fail the run if a node that has recovered leaves a request unanswered.
    "capabilities": ["always-replies"],
    "honors": ["election_timeout"],
    "fixed": {"pre_vote": False, "check_quorum": False},
    # Hold the node to every rule of the specification.
    "variations": [],
    # The last three never happen. Listing them tells Squall that it misses none.
    "raft_events": [
        "recovered", "role", "vote", "append", "truncate", "persisted", "commit", "apply", "conf",
        "snapshot_taken", "snapshot_installed", "compact",
    ],
}


class SimulatedFile:
    """The log's file. Its contents arrive at boot, and each change is an effect."""

    def __init__(self, contents, emit):
        self.contents = contents
        self.emit = emit

    def read(self):
        return self.contents

    def write(self, offset, data):
        self.emit("write", path="wal", offset=offset, data=b64encode(data).decode())

    def truncate(self, size):
        self.emit("truncate", path="wal", len=size)

    def sync(self):
        self.emit("sync", path="wal")


class Adapter:
    def __init__(self):
        self.node = None
        self.effects = []

        # The node's clock, and the time at which its timer expires, in nanoseconds.
        self.now = 0
        self.deadline = 0

    def emit(self, effect, **fields):
        self.effects.append({effect: fields})

    # Requests from Squall

    def respond(self, request):
        if "describe" in request:
            return DESCRIPTION

        self.effects = []
        if "boot" in request:
            try:
                self.boot(request["boot"])
            except Corrupt as error:
                self.emit("halt", reason="corrupt", detail=str(error))
        else:
            self.now = request["now"]
            self.deadline += request.get("clock_jump") or 0
            for item in request["inputs"]:
                [(kind, fields)] = item.items()
                self.handle(kind, fields)
        return {"turn": request.get("turn", 0), "effects": self.effects}

    def boot(self, boot):
        # A node that has lost its disk could vote twice in one term.
        if boot["has_prior_state"] and "wal" not in boot["files"]:
            raise Corrupt("the write-ahead log is missing")

        # A run can only be replayed if all randomness comes from Squall's seed.
        random.seed(int(boot["seed"]))
        self.now = boot["now"]

        file = SimulatedFile(b64decode(boot["files"].get("wal", "")), self.emit)
        timeout = boot["tick"] * boot["election_ticks"] / NANOS_PER_SECOND
        self.node = Node(self, WriteAheadLog(file), boot["id"], boot["voters"], timeout)
        self.report("conf", index=0, voters=boot["voters"])

        # A new file's name is only durable once its directory has been synced.
        self.emit("sync_dir")

    def handle(self, kind, fields):
        if kind == "timer" and self.now < self.deadline:
            # The timer fired while the node was busy, and has been reset since.
            self.emit("set_timer", name="timeout", after=self.deadline - self.now)
        elif kind == "timer":
            self.node.on_timeout()
        elif kind == "message":
            self.node.on_message(fields["from"], fields["body"])
        elif kind == "request" and fields["op"] == "get":
            self.node.on_request(fields, ["get", fields["key"]])
        elif kind == "request":
            self.node.on_request(fields, ["put", fields["key"], fields["value"]])
        elif kind == "disk_failed":
            self.emit("halt", reason="disk-failed", detail=fields["error"])
        elif kind == "stop":
            self.emit("halt", reason="stopped")

    # The node's host

    def send(self, to, message):
        summary = summarize(message["type"], message["fields"])
        self.emit("send", to=to, body=message, term=message["term"], **summary)

    def set_timer(self, seconds):
        self.deadline = self.now + round(seconds * NANOS_PER_SECOND)
        self.emit("set_timer", name="timeout", after=self.deadline - self.now)

    def reply(self, request, value):
        if request["op"] == "get":
            self.emit("reply", id=request["id"], value=value)
        else:
            self.emit("reply", id=request["id"], done=True)

    def refuse(self, request, leader):
        self.emit("reply", id=request["id"], refused="not-leader", leader=leader)

    def abandon(self, request):
        self.emit("reply", id=request["id"], unknown=True)

    def report(self, kind, /, **fields):
        self.effects.append({"raft": {kind: fields}})


def summarize(message_type, fields):
    """Describes a message in Squall's terms, so that it can be checked against the paper."""
    if message_type == "RequestVote":
        return {"kind": "Vote", "index": fields["last_index"], "log_term": fields["last_term"]}
    if message_type == "RequestVoteReply":
        return {"kind": "VoteResp", "reject": not fields["granted"]}
    if message_type == "AppendEntriesReply":
        return {"kind": "AppendResp", "reject": not fields["success"], "index": fields["index"]}
    return {
        "kind": "Append",
        "index": fields["prev_index"],
        "log_term": fields["prev_term"],
        "entries": len(fields["entries"]),
        "commit": fields["commit"],
    }


if __name__ == "__main__":
    adapter = Adapter()
    for line in sys.stdin:
        print(json.dumps(adapter.respond(json.loads(line))), flush=True)
