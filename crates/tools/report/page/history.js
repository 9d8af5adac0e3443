// Adapts an imported history, which has no nodes, to the timeline.

/** Rewrites the descriptions of events in the terms of the history's own format. */
function describeHistory(run) {
  const { faults } = run.about.history;
  run.events.forEach((event, pos) => {
    if (event.k.startsWith('fault.')) {
      const [name, value] = faults[Number(event.fault.slice(1)) - 1];
      const text = event.k === 'fault.end' ? `${name} ends` : `${name} ${value}`;
      run.texts[pos] = `nemesis ${text}`;
      return;
    }
    const operation = run.operations.get(event.op);
    const call = `${operation.id} ${formatCall(operation, Infinity)}`;
    const text = { 'op.invoke': `invokes ${call}`, 'op.fail': `${call} fails`,
      'op.info': `${call} has an unknown outcome` }[event.k];
    run.texts[pos] = `${operation.client} ${text ?? `completes ${call}${formatResult(operation, Infinity)}`}`;
  });
}

/**
 * Assigns the clients to lanes, and returns the names of the lanes.
 *
 * Jepsen replaces a process with a new one after each unknown outcome, so a history can have
 * thousands of them. A client whose first operation follows another's last one takes over its lane.
 */
function assignLanes(run) {
  const { clients, history } = run.about;
  run.laneOf = new Map(clients.map((id) => [id, id]));
  if (!history) return clients;
  const spans = new Map();
  for (const { client, begin, end } of run.operations.values()) {
    spans.set(client, [spans.get(client)?.[0] ?? begin, Math.max(spans.get(client)?.[1] ?? 0, begin, end)]);
  }
  const lanes = [];
  for (const [client, [first, last]] of spans) {
    const free = clients.length > UNSHARED_LANES_MAX && lanes.find((lane) => lane.last < first);
    if (free) Object.assign(free, { last, isShared: true });
    else lanes.push({ id: client, last });
    run.laneOf.set(client, free ? free.id : client);
  }
  run.sharedLanes = new Set(lanes.filter((lane) => lane.isShared).map((lane) => lane.id));
  const ids = new Set(lanes.map((lane) => lane.id));
  return clients.filter((id) => ids.has(id));
}

/** Up to this many clients each get a lane of their own. */
const UNSHARED_LANES_MAX = 6;

/**
 * Returns the linearization points of each key, and stores each one in its operation.
 *
 * An operation takes effect after its own invocation and after the previous point. The points that
 * follow the same event are spread out over the gap to the next event: `part` is the fraction.
 */
function readPoints(run) {
  return (run.about.linearizability?.orders ?? []).map(({ ops, states }) => {
    const points = [];
    let pos = 0;
    ops.forEach((id, at) => {
      const operation = run.operations.get(id);
      if (!operation) return;
      pos = Math.max(pos, operation.begin);
      const isLate = operation.end >= 0 && operation.end <= pos;
      points.push(operation.point = { operation, pos, isLate, number: at + 1, state: states[at] });
    });
    for (let first = 0, next = 0; first < points.length; first = next) {
      while (points[next]?.pos === points[first].pos) next++;
      for (let at = first; at < next; at++) points[at].part = (at - first + 1) / (next - first + 1);
    }
    return points;
  });
}
