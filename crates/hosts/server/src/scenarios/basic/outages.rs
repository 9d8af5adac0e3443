//! The basic tests in which a node is cut off, and has to change its log or its state when it returns.
//!
//! Without Raft events, a wrong state only shows when the replicas are compared at the end of the run,
//! so no later step may repair it. A restart repairs a state that is only wrong in memory, and a snapshot
//! one that was recovered wrongly. A later task may also recreate a row that a node has failed to delete.
//! That is why these are several short tests, and not one long one.
//!
//! All times are multiples of the timescale, and count from the moment at which the cluster has formed.

use squall_scenario::format_duration;
use squall_system::Nanos;
use squall_system::options::SECOND;

use super::{MISSED_TASK_PREFIX, TIME_TO_FALL_BEHIND, Test};
use crate::Server;
use crate::hints::Hint;

/// The time at which the client has written its first key.
const START: u64 = 2;

/// The time for which a leader is cut off so that another takes over.
const TIME_TO_FAIL_OVER: u64 = 6;

/// The time in which a node catches up after a partition.
const TIME_TO_REJOIN: u64 = 3;

/// The time after which a connection to a node that is cut off is reset. TCP would otherwise deliver the
/// missed entries after the outage, and the node would need no snapshot.
const TIME_TO_RESET: u64 = 1;

/// The time from cutting off a follower until the first change that it misses. After the reset, the leader
/// may prepare one more request, which waits for a connection and must not contain that change.
const TIME_TO_FIRST_CHANGE: u64 = TIME_TO_RESET + 1;

/// The time for which a follower is cut off.
const FOLLOWER_OUTAGE: u64 = TIME_TO_FIRST_CHANGE + TIME_TO_FALL_BEHIND;

/// The number of [operations](Server::first_operations) that precede the first outage.
const FIRST_OPERATIONS: u64 = 3;

/// The duration of the writes during which threads are late. It depends on the network, and not on the timescale.
const LATE_WRITES_TIME: Nanos = SECOND;

/// The number of writes after which a node that has missed them is likely to need a snapshot.
const WRITES_PER_SNAPSHOT: u64 = 30;

impl Server {
    /// Returns a test in which the leader is cut off, and accepts a write that it can't commit. Once its
    /// successor has replaced that entry, every node has to read its log back.
    ///
    /// The write's client must get an answer too, which may take until the recovery deadline. But the restart
    /// closes its connection, so another leader is then cut off in the same way, and doesn't restart.
    pub(super) fn partition_test(&self) -> Test {
        let description = &self.description;
        let owes_answers = description.why_answers_are_unchecked().is_none();

        // A snapshot would hide the replaced entry.
        let mut keys = self.rare_snapshots() + &format!("node.patient-clients = {owes_answers}\n");
        keys += &(self.first_operations() + &self.depose_leader(START));

        let mut end = START + TIME_TO_FAIL_OVER + TIME_TO_REJOIN;
        if !description.is_volatile {
            keys += &self.fault(end, "crash", "for = '1ms', target = 'all', how = 'kill'");

            if owes_answers {
                let restart = self.calibration.formation.div_ceil(self.calibration.timescale);
                end += restart + TIME_TO_REJOIN;
                keys += &self.depose_leader(end);
                end += TIME_TO_FAIL_OVER;
            }
        }

        let clients = Some(1 + description.usual_nodes());
        Test { clients, ..self.script(end, keys) }.with_hint(Hint::NoAnswer)
    }

    /// Returns the steps in which the leader is cut off with a pending write at the time `start`.
    fn depose_leader(&self, start: u64) -> String {
        let mut keys = self.isolation(start, TIME_TO_FAIL_OVER, "leader");

        // The leader is unknown, so each node gets a write from a client of its own. A successor that
        // appends no entry of its own needs a later write too.
        for node in 1..=self.description.usual_nodes() {
            let when = self.during_isolation(start, 0);
            let pending = put(&format!("pending{node}"), 10 * start + node);
            keys += &operation(node + 1, &format!("{when}\nto = 'n{node}'\n{pending}"));
        }
        let when = self.during_isolation(start, TIME_TO_FAIL_OVER / 2);
        keys + &operation(2, &format!("{when}\n{}", put("later", start)))
    }

    /// Returns a test in which nodes install snapshots, or `None` if it doesn't apply.
    ///
    /// The first is a deposed leader, whose log has pending entries that the snapshot replaces. All nodes
    /// then restart from their snapshots. After that, followers miss changes, and don't restart.
    pub(super) fn snapshot_test(&self) -> Option<Test> {
        let description = &self.description;
        if !self.can_fall_behind() {
            return None;
        }

        let mut keys = self.keys_for_snapshots() + &self.first_operations();
        let mut end = START;
        if !description.is_volatile {
            let outage =
                TIME_TO_FALL_BEHIND + LATE_WRITES_TIME.div_ceil(self.calibration.timescale);
            keys += &self.isolation(end, outage, "leader");
            keys += &writes_for_snapshot(end, &self.during_isolation(end, 0));
            keys += &self.writes_with_late_threads(end);
            end += outage + TIME_TO_REJOIN;
            keys += &self.fault(end, "crash", "for = '1ms', target = 'all', how = 'power'");
        }
        if self.has_test_for_each_task() {
            return (!description.is_volatile).then(|| self.script(end, keys));
        }

        // Raft events show the state after each snapshot, so all tasks can take turns in this run.
        let restart = self.calibration.formation.div_ceil(self.calibration.timescale);
        let tasks = self.observed_tasks();
        if !tasks.is_empty() {
            end += restart + TIME_TO_REJOIN;
            keys += &self.tasks_in_turn(end, &tasks);
            end += tasks.len() as u64;
            for name in tasks {
                keys += &(self.missed_changes(end) + &self.task_in_outage(end, name));
                end += FOLLOWER_OUTAGE + TIME_TO_REJOIN;
            }
        } else if description.capabilities().delete || description.is_volatile {
            end += restart + TIME_TO_REJOIN;
            keys += &self.missed_changes(end);
            end += FOLLOWER_OUTAGE + TIME_TO_REJOIN;
        }
        Some(self.script(end, keys))
    }

    /// Returns a second series of writes for the outage at the time `start`, during which one thread of each node
    /// is late. A snapshot may then contain entries that follow its index.
    ///
    /// The faults last until the outage ends, or a correct snapshot would replace the wrong one. They may slow the
    /// writes down, so the first series has to be enough for the node that is cut off to need a snapshot.
    fn writes_with_late_threads(&self, start: u64) -> String {
        let description = &self.description;

        // Unlike a put, an append shows if it is applied twice.
        let has_room = u64::from(description.large_value_bytes()) >= 8 * WRITES_PER_SNAPSHOT;
        let verb = if description.capabilities().append && has_room { "append" } else { "put" };
        let when = self.during_isolation(start, 0);
        let mut keys = String::new();
        for number in 0..WRITES_PER_SNAPSHOT {
            let write = format!("{verb} = {{ key = 'late', value = '1.{number}' }}");
            keys += &operation(1, &format!("{when}\n{write}"));
        }

        // The first handovers rule out the threads that work on every write, so the next thread is likely to be
        // the one that takes a snapshot. The number of handovers in a write is unknown, so the nodes differ.
        let late = format_duration(description.election_timeout / 4);
        let earlier = FIRST_OPERATIONS + WRITES_PER_SNAPSHOT;
        for node in 1..=description.usual_nodes() {
            let call = 2 << node;
            keys += &format!(
                "[[fault]]
                 optional = true
                 thread-stall = {{ node = 'n{node}', late = '{late}', call = {call}, \
                                   when = {{ event = 'k:op.ok', nth = {earlier} }}, \
                                   until = 'k:fault.end fault:outage-{start}' }}\n"
            );
        }
        keys
    }

    /// Returns the part of the test of a missed task that is the same for every task, or `None` if it
    /// doesn't apply.
    pub(super) fn missed_task_test(&self) -> Option<Test> {
        if !self.can_fall_behind() || !self.has_test_for_each_task() {
            return None;
        }

        let start = START + self.observed_tasks().len() as u64;
        let keys =
            self.keys_for_snapshots() + &self.first_operations() + &self.missed_changes(start);
        Some(self.script(start + FOLLOWER_OUTAGE, keys))
    }

    /// Returns the name of each task's scenario, and the faults that complete it.
    pub(super) fn missed_task_variants(&self) -> Vec<(String, String)> {
        let mut variants = Vec::new();
        let mut tasks = self.observed_tasks();
        for _ in 0..tasks.len() {
            // The task runs first and last, so that the other tasks have undone its first run. For example,
            // a deletion then finds its row again.
            let name = tasks[0];
            let start = START + tasks.len() as u64;
            let keys = self.tasks_in_turn(START, &tasks) + &self.task_in_outage(start, name);
            variants.push((format!("{MISSED_TASK_PREFIX}{name}"), keys));
            tasks.rotate_left(1);
        }
        variants
    }

    /// Returns whether the clients can write while a node is cut off.
    fn can_fall_behind(&self) -> bool {
        !self.description.is_single_node && self.description.has_clients()
    }

    /// Returns the names of the tasks, if anything shows their effect on the replicas.
    fn observed_tasks(&self) -> Vec<&str> {
        if !self.description.tasks_change_observed_state() {
            return Vec::new();
        }
        self.description.actions.tasks.keys().map(String::as_str).collect()
    }

    /// Returns whether each task needs a run of its own, because a `digest` only shows the last state.
    fn has_test_for_each_task(&self) -> bool {
        self.description.actions.digest.is_some() && !self.description.actions.tasks.is_empty()
    }

    /// Returns a test whose operations are in the `keys`, and which lasts until the time `end`.
    fn script(&self, end: u64, keys: String) -> Test {
        Test { is_scripted: true, ..Test::lasting(end * self.calibration.timescale, keys) }
    }

    /// Returns the keys with which a node that has missed some writes is likeliest to need a snapshot.
    fn keys_for_snapshots(&self) -> String {
        let reset = format_duration(TIME_TO_RESET * self.calibration.timescale);
        self.frequent_snapshots() + &format!("node.reset-after = '{reset}'\n")
    }

    /// Returns the operations that show that the cluster has formed, and write the key `old`.
    fn first_operations(&self) -> String {
        // The cluster has formed once an operation has needed a quorum. A read is retried until then, but
        // it may be local, and an early write may end with an error.
        let formation = format_duration(self.calibration.formation);
        let mut keys = operation(1, "at = '0s'\nget = { key = 'old' }");
        keys += &operation(1, &format!("at = '0s'\n{}", put("old", 0)));
        keys + &operation(1, &format!("at = '{formation}'\n{}", put("old", 1)))
    }

    /// Returns a fault that cuts off a node with this `role` at the time `start`, which also names it.
    fn isolation(&self, start: u64, length: u64, role: &str) -> String {
        let length = format_duration(length * self.calibration.timescale);
        let keys = format!("for = '{length}', shape = 'isolate-{role}'");
        self.fault(start, "partition", &keys) + &format!("id = 'outage-{start}'\n")
    }

    /// Returns the key that holds an operation back until `delay` after the isolation at the time `start`.
    fn during_isolation(&self, start: u64, delay: u64) -> String {
        let after = format_duration(delay * self.calibration.timescale);
        format!("when = {{ event = 'k:fault.start fault:outage-{start}', after = '{after}' }}")
    }

    /// Returns the steps in which a follower is cut off at the time `start`, and misses a deletion and enough
    /// writes to need a snapshot. A node that merges a snapshot into its state then keeps the deleted key.
    fn missed_changes(&self, start: u64) -> String {
        let mut keys = self.isolation(start, FOLLOWER_OUTAGE, "follower");

        // A task may go first. The first attempts may go to the follower, and time out.
        let when = self.during_isolation(start, TIME_TO_FIRST_CHANGE + 1);
        if self.description.capabilities().delete {
            for _ in 0..self.description.usual_nodes() {
                keys += &operation(1, &format!("{when}\ndelete = {{ key = 'old' }}"));
            }
        }
        keys + &writes_for_snapshot(start, &when)
    }

    /// Returns the faults that run the `tasks` on the leader one after the other, from the time `start` on.
    fn tasks_in_turn(&self, start: u64, tasks: &[&str]) -> String {
        (start..).zip(tasks).map(|(at, name)| self.task_on_leader(at, name)).collect()
    }

    /// Returns a fault that runs a task early in the outage that starts at the time `start`.
    fn task_in_outage(&self, start: u64, name: &str) -> String {
        self.task_on_leader(start + TIME_TO_FIRST_CHANGE, name)
    }

    fn task_on_leader(&self, at: u64, name: &str) -> String {
        self.fault(at, "task", &format!("name = '{name}', target = 'leader'")) + "optional = true\n"
    }
}

/// Returns the writes of the outage at the time `start`, which wait for the key `when`.
fn writes_for_snapshot(start: u64, when: &str) -> String {
    let numbers = start * WRITES_PER_SNAPSHOT..(start + 1) * WRITES_PER_SNAPSHOT;
    numbers.map(|number| operation(1, &format!("{when}\n{}", put("new", number)))).collect()
}

/// Returns an optional step in the script of a `client`.
fn operation(client: u64, keys: &str) -> String {
    format!("[[op]]\nclient = {client}\noptional = true\n{keys}\n")
}

/// Returns the action of a step that writes a value with this `number`.
fn put(key: &str, number: u64) -> String {
    format!("put = {{ key = '{key}', value = '1.{number}' }}")
}
