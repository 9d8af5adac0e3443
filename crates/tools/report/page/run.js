// Decodes the embedded run and builds the indexes that the timeline needs.
//
// The JSON document has four members: `about` (metadata), `events` (encoded as in a trace), `texts`
// (the text form of each event) and `states` (the changes in each node's state).
//
// Throughout the script, a position (`pos`) is an index into `events`. It differs from an event's
// `seq` if events were omitted from the report. The position -1 means "none".

/** Decodes the embedded document, which is gzipped JSON in base64. */
async function unpack(text) {
  const packed = atob(text.trim());
  const bytes = new Uint8Array(packed.length);
  for (let at = 0; at < packed.length; at++) bytes[at] = packed.charCodeAt(at);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Response(stream).json();
}

/** Builds the in-memory model of a run from its document. */
function readRun({ about, events, texts, states }) {
  clock.isReal = about.timed;
  notation.history = about.history;
  about.nodes = about.nodes.filter((id) => states[id]);
  const run = { about, events, texts, count: events.length };
  run.time = Float64Array.from(events, (event) => event.t);
  run.nodes = new Map(about.nodes.map((id) => [id, readStates(states[id] ?? [])]));
  run.operations = readOperations(events);
  if (about.history) describeHistory(run);
  const searchable = new Array(run.count);
  run.linesOf = (pos) => (searchable[pos] ??= searchableText(run, pos));
  run.lanes = assignLanes(run);
  run.points = readPoints(run);
  run.messages = readMessages(events, about.nodes);
  run.faults = readFaults(events);
  run.programs = readPrograms(events);
  run.tiers = readTiers(events);
  run.hasServers = events.some(({ k }) => k === 'server.launch');
  const { violation } = about;
  // If the violation lists no nodes, use the ones that its message mentions.
  if (violation && !violation.nodes.length) violation.nodes = violation.msg.match(/\bn\d+\b/g) ?? [];
  run.steps = readSteps(run);
  run.core = new Set((violation?.core ?? []).map((seq) => posOfSeq(run, seq)));
  run.diskFaults = positionsWhere(events, isDiskFault);
  run.diskOperations = positionsWhere(events, ({ k }) => k in DISK_MARKS);
  // Map the `seq` of each event to the position of the first event that it caused.
  run.effects = new Map();
  events.forEach(({ cause }, pos) => {
    if (cause !== undefined && !run.effects.has(cause)) run.effects.set(cause, pos);
  });
  return run;
}

function positionsWhere(events, predicate) {
  return events.flatMap((event, pos) => (predicate(event) ? [pos] : []));
}

/** Returns true for a disk fault, a failed disk operation, or a crash that lost data. */
function isDiskFault(event) {
  return event.k === 'disk.fault' || lossOf(event) || (event.k.startsWith('disk.') && event.err);
}

/** Returns the position of the event with sequence number `seq`, or -1 if it was omitted. */
function posOfSeq(run, seq) {
  const pos = lastIndexWhere(run.count, (pos) => run.events[pos].seq <= seq);
  return run.events[pos]?.seq === seq ? pos : -1;
}

/** Returns the position of the last event at or before `time`, or -1 if there is none. */
function posAtTime(run, time) {
  return lastIndexWhere(run.count, (pos) => run.time[pos] <= time);
}

/**
 * Binary search: returns the last index below `count` that satisfies `predicate`, or -1. The
 * predicate must hold for a prefix of the indexes.
 */
function lastIndexWhere(count, predicate) {
  let [low, high] = [0, count];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (predicate(middle)) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** Expands a node's list of changes into full states, each with the position at which it begins. */
function readStates(changes) {
  let state = {};
  return changes.map(([pos, change]) => (state = { ...state, ...change, pos }));
}

/** Returns the state of `node` after the event at `pos`, or undefined if it has not started. */
function stateAfter(run, node, pos) {
  const states = run.nodes.get(node);
  return states[lastIndexWhere(states.length, (at) => states[at].pos <= pos)];
}

/** Returns the number of a node's log entries that aren't durable, or undefined if that is unknown. */
function unsynced({ last, synced }) {
  return Number.isInteger(last?.[0]) && Number.isInteger(synced) ? last[0] - synced : undefined;
}

/** Returns the client operations by ID. `end` is -1 for an operation that never completed. */
function readOperations(events) {
  const operations = new Map();
  events.forEach((event, pos) => {
    if (event.k === 'op.invoke') {
      operations.set(event.op, { id: event.op, client: event.client, invocation: event, begin: pos,
        end: -1, status: 'open', node: '', attempts: [] });
      return;
    }
    const operation = event.op && operations.get(event.op);
    if (!operation) return;
    if (event.k === 'op.attempt') operation.attempts.push({ pos, node: event.to });
    if (!/^op\.(ok|fail|info)$/.test(event.k)) return;
    Object.assign(operation, { end: pos, status: event.k.slice(3), node: event.node ?? '', completion: event });
  });
  return operations;
}

/** Message categories, which determine how prominently a message is drawn. */
const Category = { heartbeat: 0, response: 1, plain: 2, entries: 3, vote: 4, snapshot: 5 };

function categorize(event) {
  const { type, d } = event;
  if (type.startsWith('Heartbeat')) return Category.heartbeat;
  if (type.includes('Vote')) return Category.vote;
  if (type === 'Snapshot') return Category.snapshot;
  if (type.endsWith('Resp')) return Category.response;
  return d?.entries ? Category.entries : Category.plain;
}

/**
 * Returns all messages. In each, `from` and `to` are lane numbers. `sent` and `ended` are
 * event positions, or -1 if that event is not in the report.
 */
function readMessages(events, nodes) {
  const lane = new Map(nodes.map((id, at) => [id, at]));
  const messages = [];
  const known = new Map();
  // The highest message number delivered on each link, used to detect reordering.
  const newest = new Map();
  const add = (event, sent) => {
    const [from, to] = endpointsOf(event).map((id) => lane.get(id) ?? 0);
    const message = { from, to, sent, ended: -1, category: categorize(event), term: event.term ?? 0,
      lost: false, duplicate: false, reordered: false };
    messages.push(message);
    known.set(event.msg, message);
    return message;
  };
  events.forEach((event, pos) => {
    if (event.k === 'msg.send') add(event, pos);
    if (event.k !== 'msg.recv' && event.k !== 'msg.drop') return;
    let message = known.get(event.msg) ?? add(event, -1);
    if (message.ended >= 0) {
      // This is a duplicate, so it gets its own arrow.
      const { sent, category, term } = message;
      message = Object.assign(add(event, sent), { category, term, duplicate: true });
    }
    message.ended = pos;
    message.lost = event.k === 'msg.drop';
    const [link, number] = event.msg.split('#');
    message.reordered = !message.lost && Number(number) < (newest.get(link) ?? 0);
    if (!message.lost && !message.reordered) newest.set(link, Number(number));
  });
  return messages;
}

/**
 * Returns the injected faults, with the positions at which each one starts and ends. With
 * `areLasting`, every fault that doesn't end is active until the last event.
 */
function readFaults(events) {
  const faults = new Map();
  events.forEach((event, pos) => {
    if (event.k === 'fault.start') {
      faults.set(event.fault, { id: event.fault, kind: event.kind, begin: pos, end: -1 });
    } else if (event.k === 'fault.end' && faults.has(event.fault)) {
      faults.get(event.fault).end = pos;
    }
  });
  const all = [...faults.values()];
  const crashes = positionsWhere(events, ({ k }) => k === 'node.crash');
  for (const fault of all) {
    // If the fault has caused several crashes, one that has lost data is the most telling.
    const own = crashes.filter((pos) => events[pos].fault === fault.id);
    fault.crash = own.find((pos) => events[pos].torn) ?? own.find((pos) => lossOf(events[pos])) ?? own[0] ?? -1;

    // A crash can wait for a disk operation or a message that never comes. Any other one, such as a
    // graceful stop, takes effect at once.
    const isArmed = fault.kind === 'crash' && Boolean(events[fault.begin].settings?.some(([name]) => name === 'crash'));
    fault.isUnused = isArmed && fault.crash < 0;
    fault.last = fault.end >= 0 ? fault.end : events.length - 1;
    fault.lasts = fault.end < 0 || events[fault.end].t > events[fault.begin].t;
  }
  return all;
}

/** If a violation lists more operations than this, only those in its message are shown. */
const OPERATIONS_MAX = 6;

/**
 * Returns the evidence for the violation as numbered steps in time order. Each step is an operation
 * or a single event. The timeline and the side panel use the same numbers.
 */
function readSteps(run) {
  const { about: { violation }, events } = run;
  if (!violation) return [];
  const named = violation.msg.match(/\b[cw]\d+\.\d+\b/g) ?? [];
  const isFew = violation.ops.length > 0 && violation.ops.length <= OPERATIONS_MAX;
  const ids = isFew ? violation.ops : [...new Set(named)].slice(0, OPERATIONS_MAX);
  const operations = ids.map((id) => run.operations.get(id)).filter(Boolean);
  const steps = operations.map((operation) => ({ pos: operation.begin, operation }));
  for (const seq of violation.core) {
    const pos = posOfSeq(run, seq);
    if (pos < 0 || events[pos].k === 'phase') continue;
    const id = events[pos].op;
    if (!id || !violation.ops.includes(id)) steps.push({ pos });
  }
  steps.sort((one, other) => one.pos - other.pos);
  steps.forEach((step, at) => (step.number = at + 1));
  return steps;
}
