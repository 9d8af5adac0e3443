// What does the page know of the run? The document that it carries, with tables for the picture.
//
// The document is JSON, as `document.rs` writes it: `about` the run, its `events` as lines of a trace
// have them, what people read of each (`texts`), and the `states` of each node as changes.

/** Unpacks the document: base64, gzip, JSON. */
async function unpack(text) {
  const packed = atob(text.trim());
  const bytes = new Uint8Array(packed.length);
  for (let at = 0; at < packed.length; at++) bytes[at] = packed.charCodeAt(at);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Response(stream).json();
}

/** The run as the picture needs it. A *place* is the place of an event in `events`. */
function readRun({ about, events, texts, states }) {
  clock.isReal = about.timed;
  about.nodes = about.nodes.filter((id) => states[id]);
  const run = { about, events, texts, count: events.length };
  run.time = Float64Array.from(events, (event) => event.t);
  run.end = run.count ? run.time[run.count - 1] : 0;
  run.nodes = new Map(about.nodes.map((id) => [id, readStates(states[id] ?? [])]));
  run.operations = readOperations(events);
  run.messages = readMessages(events, about.nodes);
  run.faults = readFaults(events);
  const { violation } = about;
  // A sentence names the nodes that it is about, even where the violation does not list them.
  if (violation && !violation.nodes.length) violation.nodes = violation.msg.match(/\bn\d+\b/g) ?? [];
  run.steps = readSteps(run);
  run.core = new Set((violation?.core ?? []).map((seq) => placeOf(run, seq)));
  run.diskFaults = placesWhere(events, isDiskFault);
  // The first event that each brought about.
  run.effects = new Map();
  events.forEach(({ cause }, place) => {
    if (cause !== undefined && !run.effects.has(cause)) run.effects.set(cause, place);
  });
  return run;
}

function placesWhere(events, holds) {
  return events.flatMap((event, place) => (holds(event) ? [place] : []));
}

/** Whether a disk failed, lied or lost something. */
function isDiskFault(event) {
  return event.k === 'disk.fault' || (event.k === 'node.crash' ? event.lost > 0 : event.k.startsWith('disk.') && event.err);
}

/** The place of the event with this number; -1 if the page does not have it. */
function placeOf(run, seq) {
  const place = lastWhere(run.count, (place) => run.events[place].seq <= seq);
  return run.events[place]?.seq === seq ? place : -1;
}

/** The place of the last event up to a time; -1 before the first. */
function placeAt(run, time) {
  return lastWhere(run.count, (place) => run.time[place] <= time);
}

/** The last of `count` places for which `holds`, if it holds for a beginning of them; else -1. */
function lastWhere(count, holds) {
  let [low, high] = [0, count];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (holds(middle)) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

/** Every state that a node had: each with the place of the event after which it had it. */
function readStates(changes) {
  let state = {};
  return changes.map(([place, change]) => (state = { ...state, ...change, place }));
}

/** The state of a node after the event at a place; undefined before its first. */
function stateAfter(run, node, place) {
  const states = run.nodes.get(node);
  return states[lastWhere(states.length, (at) => states[at].place <= place)];
}

/** The operations of clients by their names. Places of what did not happen are -1. */
function readOperations(events) {
  const operations = new Map();
  events.forEach((event, place) => {
    if (event.k === 'op.invoke') {
      operations.set(event.op, { id: event.op, client: event.client, asked: event, begin: place,
        end: -1, how: 'open', node: '', tries: [] });
      return;
    }
    const operation = event.op && operations.get(event.op);
    if (!operation) return;
    if (event.k === 'op.attempt') operation.tries.push({ place, node: event.to });
    if (!/^op\.(ok|fail|info)$/.test(event.k)) return;
    Object.assign(operation, { end: place, how: event.k.slice(3), node: event.node ?? '', answer: event });
  });
  return operations;
}

/** What a message weighs in the picture. */
const Weight = { beat: 0, answer: 1, plain: 2, entries: 3, vote: 4, snapshot: 5 };

function weigh(event) {
  const { type, d } = event;
  if (type.startsWith('Heartbeat')) return Weight.beat;
  if (type.includes('Vote')) return Weight.vote;
  if (type === 'Snapshot') return Weight.snapshot;
  if (type.endsWith('Resp')) return Weight.answer;
  return d?.entries ? Weight.entries : Weight.plain;
}

/** Messages as columns: lanes of both ends, and the places of sending and of the end, or -1. */
function readMessages(events, nodes) {
  const lane = new Map(nodes.map((id, at) => [id, at]));
  const messages = { from: [], to: [], sent: [], ended: [], weight: [], term: [], lost: [], again: [], late: [] };
  const known = new Map();
  // The last message that each link has delivered: an earlier one that comes now was overtaken.
  const newest = new Map();
  const add = (event, sent) => {
    const [from, to] = event.msg.split('#')[0].split('>');
    const at = messages.from.length;
    messages.from.push(lane.get(from) ?? 0);
    messages.to.push(lane.get(to) ?? 0);
    messages.sent.push(sent);
    messages.ended.push(-1);
    messages.weight.push(weigh(event));
    messages.term.push(event.term ?? 0);
    messages.lost.push(false);
    messages.again.push(false);
    messages.late.push(false);
    known.set(event.msg, at);
    return at;
  };
  events.forEach((event, place) => {
    if (event.k === 'msg.send') add(event, place);
    if (event.k !== 'msg.recv' && event.k !== 'msg.drop') return;
    let at = known.get(event.msg) ?? add(event, -1);
    if (messages.ended[at] >= 0) {
      // It arrives a second time.
      const first = at;
      at = add(event, messages.sent[first]);
      [messages.weight[at], messages.term[at]] = [messages.weight[first], messages.term[first]];
      messages.again[at] = true;
    }
    messages.ended[at] = place;
    messages.lost[at] = event.k === 'msg.drop';
    const [link, number] = event.msg.split('#');
    messages.late[at] = !messages.lost[at] && Number(number) < (newest.get(link) ?? 0);
    if (!messages.lost[at] && !messages.late[at]) newest.set(link, Number(number));
  });
  return messages;
}

/** Faults that last, in the kinds of the scenario. Others happen at one moment. */
const LASTING = /^(partition|links|disk|clog|flap|pause|crash-loop|drift|tick-stall)$/;

/** The faults of the plan that struck: where each begins and ends. */
function readFaults(events) {
  const faults = new Map();
  events.forEach((event, place) => {
    if (event.k === 'fault.start') {
      faults.set(event.fault, { id: event.fault, kind: event.kind, begin: place, end: -1 });
    } else if (event.k === 'fault.end' && faults.has(event.fault)) {
      faults.get(event.fault).end = place;
    }
  });
  const all = [...faults.values()];
  for (const fault of all) {
    fault.lasts = fault.end >= 0 || LASTING.test(fault.kind);
    fault.last = fault.end >= 0 ? fault.end : fault.lasts ? events.length - 1 : fault.begin;
  }
  return all;
}

/** Of more operations, those are listed that the sentence names. */
const OPERATIONS_MAX = 6;

/**
 * What the violation is made of, in the order of its beginning: operations, and events that belong
 * to none of them. They have the same numbers in the picture and in the text beside it.
 */
function readSteps(run) {
  const { about: { violation }, events } = run;
  if (!violation) return [];
  const named = violation.msg.match(/\bc\d+\.\d+\b/g) ?? [];
  const isFew = violation.ops.length > 0 && violation.ops.length <= OPERATIONS_MAX;
  const ids = isFew ? violation.ops : [...new Set(named)].slice(0, OPERATIONS_MAX);
  const operations = ids.map((id) => run.operations.get(id)).filter(Boolean);
  const steps = operations.map((operation) => ({ place: operation.begin, operation }));
  for (const seq of violation.core) {
    const place = placeOf(run, seq);
    if (place < 0 || events[place].k === 'phase') continue;
    const id = events[place].op;
    if (!id || !violation.ops.includes(id)) steps.push({ place });
  }
  steps.sort((one, other) => one.place - other.place);
  steps.forEach((step, at) => (step.number = at + 1));
  return steps;
}
