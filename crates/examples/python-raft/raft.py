"""A key-value store on textbook Raft.

This follows figure 2 of the Raft paper (https://raft.github.io/raft.pdf), to
which the section numbers refer. It has elections, replication and a crash-safe
log. It has no snapshots or membership changes, and a new leader appends no
empty entry. Reads go through the log, just like writes.

A node does no I/O of its own. Its *host* calls `on_timeout`, `on_message` and
`on_request`, one at a time, and provides these methods:

    send(to, message)        Sends a message, which may be lost or duplicated.
    set_timer(seconds)       Schedules `on_timeout`, replacing any earlier timer.
    reply(client, value)     Tells a client that its command has been applied.
    refuse(client, leader)   Tells a client that it must ask the leader.
    abandon(client)          Tells a client that the outcome is unknown.
    report(kind, **fields)   Passes a Raft event to Squall's checks.

There are two hosts: adapter.py and server.py.
"""

import random
from collections import namedtuple
from zlib import crc32

FOLLOWER, CANDIDATE, LEADER = "follower", "candidate", "leader"

# Node IDs start at 1, which leaves 0 for "no vote" and "no known leader".
NOBODY = 0

MAX_ENTRIES_PER_MESSAGE = 32

# A command is ["get", key] or ["put", key, value].
Entry = namedtuple("Entry", ["term", "command"])


class Node:
    def __init__(self, host, wal, node_id, voters, election_timeout):
        self.host = host
        self.wal = wal
        self.id = node_id
        self.peers = [voter for voter in voters if voter != node_id]
        self.majority = len(voters) // 2 + 1
        self.election_timeout = election_timeout

        # Persistent state. A placeholder gives the first real entry index 1.
        self.term = 0
        self.voted_for = NOBODY
        self.log = [Entry(term=0, command=None)]

        # Volatile state.
        self.role = FOLLOWER
        self.leader = NOBODY
        self.commit_index = 0
        self.votes = set()

        # A leader's view of each peer, and the client that awaits each index.
        self.next_index = {}
        self.match_index = {}
        self.clients = {}

        # The state machine, with a checksum of all writes to compare replicas.
        self.store = {}
        self.digest = 0

        self.recover()
        self.become(FOLLOWER)
        self.reset_election_timer()

    @property
    def last_index(self):
        return len(self.log) - 1

    # Inputs

    def on_timeout(self):
        if self.role == LEADER:
            self.replicate_to_all()
        else:
            self.start_election()

    def on_message(self, sender, message):
        # Any message from a later term makes this node a follower (§5.1).
        if message["term"] > self.term:
            self.enter_term(message["term"])

        handlers = {
            "RequestVote": self.on_request_vote,
            "RequestVoteReply": self.on_request_vote_reply,
            "AppendEntries": self.on_append_entries,
            "AppendEntriesReply": self.on_append_entries_reply,
        }
        handlers[message["type"]](sender, message["term"], **message["fields"])

    def on_request(self, client, command):
        if self.role != LEADER:
            self.host.refuse(client, self.leader)
            return

        self.write_entries(self.last_index + 1, [Entry(self.term, command)])
        self.clients[self.last_index] = client

        # A peer that is busy with earlier entries gets this one after its reply.
        for peer in self.peers:
            if self.next_index[peer] == self.last_index:
                self.replicate_to(peer)

        # The only node of a cluster is a majority by itself.
        self.commit_replicated_entries()

    def send(self, to, message_type, **fields):
        self.host.send(to, {"type": message_type, "term": self.term, "fields": fields})

    # Terms and roles (§5.1)

    def become(self, role, leader=NOBODY):
        self.role = role
        self.leader = leader
        self.host.report("role", role=role, term=self.term, leader=leader)

    def enter_term(self, term):
        # The next leader may commit this one's pending entries or replace them,
        # so their clients can be promised neither.
        if self.role == LEADER:
            for client in self.clients.values():
                self.host.abandon(client)
            self.clients.clear()
            self.reset_election_timer()

        self.term = term
        self.voted_for = NOBODY
        self.become(FOLLOWER)
        self.persist({"term": term, "vote": NOBODY})

    # Elections (§5.2)

    def reset_election_timer(self):
        # Random timeouts make it unlikely that two candidates split the vote.
        self.host.set_timer(self.election_timeout * random.uniform(1, 2))

    def start_election(self):
        self.term += 1
        self.votes = set()
        self.become(CANDIDATE)
        self.vote_for(self.id)

        last_term = self.log[-1].term
        for peer in self.peers:
            self.send(peer, "RequestVote", last_index=self.last_index, last_term=last_term)
        self.count_vote(self.id)

    def vote_for(self, candidate):
        self.voted_for = candidate
        self.host.report("vote", term=self.term, candidate=candidate)
        self.persist({"term": self.term, "vote": candidate})
        self.reset_election_timer()

    def on_request_vote(self, candidate, term, last_index, last_term):
        # A committed entry is on a majority. If nobody votes for a log that is
        # behind their own, every winner therefore has that entry (§5.4.1).
        is_up_to_date = (last_term, last_index) >= (self.log[-1].term, self.last_index)
        is_free = self.voted_for in (NOBODY, candidate)

        granted = term == self.term and is_free and is_up_to_date
        if granted:
            self.vote_for(candidate)
        self.send(candidate, "RequestVoteReply", granted=granted)

    def on_request_vote_reply(self, voter, term, granted):
        if self.role == CANDIDATE and term == self.term and granted:
            self.count_vote(voter)

    def count_vote(self, voter):
        self.votes.add(voter)
        if len(self.votes) >= self.majority:
            self.become(LEADER, leader=self.id)
            self.next_index = {peer: self.last_index + 1 for peer in self.peers}
            self.match_index = {peer: 0 for peer in self.peers}
            self.replicate_to_all()

    # Replication (§5.3)

    def replicate_to_all(self):
        for peer in self.peers:
            self.replicate_to(peer)

        # Repeat this as a heartbeat, well before a follower starts an election.
        self.host.set_timer(self.election_timeout / 3)

    def replicate_to(self, peer):
        first = self.next_index[peer]
        self.send(
            peer,
            "AppendEntries",
            prev_index=first - 1,
            prev_term=self.log[first - 1].term,
            entries=self.log[first : first + MAX_ENTRIES_PER_MESSAGE],
            commit=self.commit_index,
        )

    def has_entry(self, index, term):
        return index <= self.last_index and self.log[index].term == term

    def on_append_entries(self, leader, term, prev_index, prev_term, entries, commit):
        # The term of the reply tells a deposed leader to step down.
        if term < self.term:
            self.send(leader, "AppendEntriesReply", success=False, index=prev_index)
            return

        if self.leader != leader:
            self.become(FOLLOWER, leader)
        self.reset_election_timer()

        # If the logs differ before the new entries, ask for earlier ones.
        if not self.has_entry(prev_index, prev_term):
            retry_after = min(prev_index - 1, self.last_index)
            self.send(leader, "AppendEntriesReply", success=False, index=retry_after)
            return

        # Keep the entries that match. This message may have been overtaken, and
        # must not remove the entries that a later one has added.
        entries = [Entry(*entry) for entry in entries]
        for offset, entry in enumerate(entries):
            index = prev_index + 1 + offset
            if not self.has_entry(index, entry.term):
                self.write_entries(index, entries[offset:])
                break

        # Beyond this message's entries, the log may still differ from the leader's.
        matched = prev_index + len(entries)
        self.commit_up_to(min(commit, matched))
        self.send(leader, "AppendEntriesReply", success=True, index=matched)

    def on_append_entries_reply(self, peer, term, success, index):
        if self.role != LEADER or term != self.term:
            return

        # Replies can be late or duplicated, so act only on those that bring news.
        if success and index > self.match_index[peer]:
            self.match_index[peer] = index
            self.next_index[peer] = index + 1
            self.commit_replicated_entries()
            if index < self.last_index:
                self.replicate_to(peer)
        elif not success and self.match_index[peer] <= index < self.next_index[peer] - 1:
            self.next_index[peer] = index + 1
            self.replicate_to(peer)

    # Committing and applying (§5.3, §5.4.2)

    def commit_replicated_entries(self):
        # With logs that match up to 9, 7 and 4, a majority has index 7.
        matches = sorted([self.last_index, *self.match_index.values()], reverse=True)
        index = matches[self.majority - 1]

        # An entry of an earlier term can be replaced even if a majority has it
        # (figure 8). It is only committed along with an entry of this term.
        if self.log[index].term == self.term:
            self.commit_up_to(index)

    def commit_up_to(self, index):
        if index > self.commit_index:
            self.host.report("commit", index=index)
        while self.commit_index < index:
            self.commit_index += 1
            self.apply(self.commit_index)

    def apply(self, index):
        entry = self.log[index]
        operation, key, *arguments = entry.command
        if operation == "put":
            self.store[key] = arguments[0]
            self.digest = checksum([self.digest, entry.command])
        self.host.report("apply", index=index, term=entry.term, digest=self.digest)

        if index in self.clients:
            self.host.reply(self.clients.pop(index), self.store.get(key))

    # Persistence
    #
    # A node can crash at any moment, so the order matters to Squall: report a
    # change, write it, report `persisted`, and only then tell another node.

    def write_entries(self, first, entries):
        """Replaces the log from index `first` onward."""
        if first <= self.last_index:
            self.host.report("truncate", **{"from": first})
        self.log[first:] = entries
        self.report_entries(first)
        self.persist({"first": first, "entries": entries})

    def report_entries(self, first):
        for index, entry in enumerate(self.log[first:], start=first):
            digest = checksum(entry.command)
            self.host.report("append", index=index, term=entry.term, kind="command", digest=digest)

    def persist(self, record):
        self.wal.append(record)
        self.host.report(
            "persisted", term=self.term, vote=self.voted_for, last_index=self.last_index, commit=0
        )

    def recover(self):
        """Replays the records that `persist` wrote before the node restarted."""
        for record in self.wal.recover():
            if "entries" in record:
                self.log[record["first"] :] = [Entry(*entry) for entry in record["entries"]]
            else:
                self.term = record["term"]
                self.voted_for = record["vote"]

        no_snapshot = {"first_index": 1, "base_term": 0, "snapshot_index": 0}
        self.host.report("recovered", term=self.term, vote=self.voted_for, commit=0, **no_snapshot)
        self.report_entries(1)


def checksum(value):
    return crc32(repr(value).encode())
