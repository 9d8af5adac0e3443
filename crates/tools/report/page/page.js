// The view state of the report, and the actions that change it. Everything is drawn from this
// state.

/** The room below the middle of a lane that its labels need, in pixels. */
const LANE_MARGIN = 28;

class Page {
  constructor(run) {
    this.run = run;
    [this.canvas, this.stage] = [find('#lanes'), find('#stage')];
    this.axis = new Axis(run, run.about.history ? Infinity : IDLE_THRESHOLD);
    this.ink = readColors();
    [this.view, this.query] = [run.hasServers || (run.steps.length && !run.about.history) ? 'story' : 'all', ''];
    // The position of the violation, or of the last event if there is none.
    this.moment = run.about.violation ? momentOfViolation(run) : run.count - 1;
    // If a partition separates the nodes involved in the violation, group the lanes by side.
    const sides = sidesAt(run, this.moment);
    const involved = run.about.nodes.filter((id) => this.isInvolved(id)).map((id) => sides.get(id));
    [this.hidesHeartbeats, this.grouped, this.showsPoints] = [true, new Set(involved).size > 1, Boolean(run.about.history)];
    [this.selected, this.cursor] = [-1, run.count - 1];
    this.shown = new Map();
    this.key = keyOfViolation(run);
    const reasons = reasonPositions(run);
    this.causes = withCauses(run, [...reasons, ...run.steps.flatMap(({ pos, operation }) => [pos, operation?.end ?? -1])]);
    this.relatedFaults = faultsOf(run, reasons);
    if (!this.relatedFaults.size) this.relatedFaults = activeFaults(run);
    this.table = new Table(this);
    this.filter('');
    assignTermColors(run);
    this.fit();
    this.moveTo(this.moment);
    if (run.about.history) this.showAround(0);
    this.toViolation();
  }

  // Queries used while drawing.

  stepOf(operation) {
    return this.run.steps.find((step) => step.operation === operation);
  }

  /** Returns true if the message with the given index should be drawn. */
  shows(at) {
    const { messages } = this.run;
    const [sent, ended] = [messages.sent[at], messages.ended[at]];
    if (this.matches) return this.matches.has(sent) || this.matches.has(ended);
    if (this.view === 'core') return false;
    if (this.causes.has(sent) || this.causes.has(ended)) return true;
    const category = messages.category[at];
    if (this.view === 'story') return category === Category.vote && this.to - this.from < 2e9;
    return !(this.hidesHeartbeats && category === Category.heartbeat);
  }

  /**
   * Returns the clients that get a lane. Except in the full view, these are only the ones in the
   * violation.
   */
  clients() {
    const { lanes, laneOf, steps } = this.run;
    const involved = new Set(steps.map(({ operation }) => laneOf.get(operation?.client)));
    const showsAll = this.view === 'all' || this.showsPoints || !steps.length;
    return showsAll ? lanes : lanes.filter((id) => involved.has(id));
  }

  nodeOrder() {
    const { nodes } = this.run.about;
    if (!this.grouped) return nodes;
    const sides = sidesAt(this.run, this.moment);
    return nodes.toSorted((one, other) => (sides.get(one) ?? '').localeCompare(sides.get(other) ?? ''));
  }

  /** Returns true if a node or client is involved in the violation. */
  isInvolved(id) {
    return this.run.about.violation?.nodes.includes(id) || this.run.steps.some(({ pos, operation }) => operation
      ? this.run.laneOf.get(operation.client) === id || operation.node === id : this.run.events[pos].node === id);
  }

  /**
   * Returns true if the lane of a node or client should be marked. Of the nodes, this is only the one that
   * has deviated, because the evidence often involves innocent nodes too.
   */
  isMarked(id) {
    const { why, nodes } = this.run.about;
    return why && nodes.includes(id) ? id === why.deviant : this.isInvolved(id);
  }

  // User actions.

  /** Sets the visible range, in axis coordinates, clamped to the run. */
  show(from, to) {
    const { begin, end } = this.axis;
    const width = Math.min(Math.max(to - from, this.axis.isOrder ? 5 : 1000), (end - begin) * 1.06);
    const [middle, edge] = [(from + to) / 2, width * 0.03];
    this.from = Math.min(Math.max(middle - width / 2, begin - edge), end + edge - width);
    this.to = this.from + width;
    this.redraw();
  }

  fit() {
    const { begin, end } = this.axis;
    this.show(begin - (end - begin) * 0.03, end + (end - begin) * 0.03);
  }

  /** Zooms in on the event at `pos`, far enough for the operations around it to be legible. */
  showAround(pos) {
    const { count, lanes } = this.run;
    const events = Math.min(count - 1, Math.max(40, 10 * lanes.length));
    const first = Math.max(0, Math.min(pos - Math.round(events * 0.75), count - 1 - events));
    const [from, to] = [this.axis.at[first] ?? 0, this.axis.at[first + events] ?? 1];
    this.show(from - (to - from) * 0.03, to + (to - from) * 0.03);
    this.moveTo(pos);
  }

  /** Zooms to fit the violation's steps and the timeline that leads from its cause to them. */
  toViolation() {
    const { steps, about } = this.run;
    if (!about.violation) return;
    // A check may cite the initial configuration, which is no reason to zoom out to the start.
    const isInitial = ({ k, index }) => k === 'raft.conf' && !index;
    const ends = steps.filter(({ pos }) => !isInitial(this.run.events[pos])).flatMap(({ pos, operation }) => [pos, operation?.end ?? pos]).filter((at) => at >= 0);
    const rows = about.why?.sections.find(({ title }) => title === 'Timeline')?.facts ?? [];
    const causes = rows.filter(({ kind }) => ['Happened', 'LastProgress'].includes(kind)).map(({ seq }) => posOfSeq(this.run, seq));
    ends.push(...causes.filter((pos) => pos >= 0 && !isInitial(this.run.events[pos])));
    const coordinates = [...ends.map((pos) => this.axis.at[pos]), this.axis.ofTime(about.violation.at)];
    const [from, to] = [Math.min(...coordinates), Math.max(...coordinates)];
    const room = Math.max((to - from) * 0.2, this.axis.isOrder ? 10 : about.history ? 1e7 : 2e6);
    if (about.history) this.showAround(this.moment);
    if (!about.history || from < this.from) this.show(from - room, to + room * 1.2);
    this.moveTo(this.moment);
  }

  /** Scrolls the lanes, if they don't all fit, until those of the violation's nodes are in view. */
  revealInvolvedNodes() {
    const lanes = [...this.drawn.pen.nodes].filter(([id]) => this.isInvolved(id));
    const lowest = Math.max(0, ...lanes.map(([, { y }]) => y));
    this.stage.scrollTop = lowest + LANE_MARGIN - this.stage.clientHeight;
  }

  zoom(factor, at = (this.from + this.to) / 2) {
    this.show(at - (at - this.from) * factor, at + (this.to - at) * factor);
  }

  pan(part) {
    const width = this.to - this.from;
    this.show(this.from + width * part, this.to + width * part);
  }

  moveTo(pos) {
    this.cursor = Math.max(0, Math.min(pos, this.run.count - 1));
    // After the violation, the end of the logs is more informative than its index.
    this.followsViolation = this.cursor <= this.moment;
    renderState(this);
    renderSelected(this);
    this.table.reveal(this.cursor);
    this.redraw();
  }

  /** Selects an event, and scrolls the timeline and the table to it. */
  select(pos) {
    if (!(pos >= 0 && pos < this.run.count)) return;
    this.selected = pos;
    const at = this.axis.at[pos];
    if (at < this.from || at > this.to) this.show(at - (this.to - this.from) / 2, at + (this.to - this.from) / 2);
    this.moveTo(pos);
    find('#live').textContent = `${actor(this.run, pos)} ${describe(this.run, pos)}, ${shortTime(this.run.time[pos])}`;
    writeHash(this);
  }

  /**
   * Selects the next (1) or previous (-1) event. With `isSame`, stays on the current node or
   * client.
   */
  step(direction, isSame) {
    const lane = (pos) => this.run.events[pos]?.node ?? this.run.events[pos]?.client;
    let pos = this.cursor + direction;
    while (isSame && this.run.events[pos] && lane(pos) !== lane(this.cursor)) pos += direction;
    this.select(pos);
  }

  /**
   * Applies a search and returns the number of matching events. Without a search, a server's table has
   * only its log and its faults, except in the full view, because its packets would bury them.
   */
  filter(text) {
    const showsLog = this.run.hasServers && this.view !== 'all' && !text.trim();
    const test = showsLog ? (pos) => isLogOrFault(this.run, pos) : parseQuery(this.run, text);
    this.query = text.trim();
    find('#contents').textContent = showsLog ? 'logs and faults (choose All for every event)' : 'event';
    const positions = [];
    for (let pos = 0; pos < this.run.count; pos++) if (test(pos)) positions.push(pos);
    this.hits = Uint32Array.from(positions);
    this.matches = this.query ? new Set(positions) : undefined;
    this.table.setRows(positions, matchingLogs(this.run, text));
    this.table.reveal(this.cursor);
    this.redraw();
    return positions.length;
  }

  /** Selects the next (1) or previous (-1) search result. */
  nextHit(direction) {
    const at = lastIndexWhere(this.hits.length, (at) => this.hits[at] < this.cursor + (direction > 0 ? 1 : 0));
    this.select(this.hits[direction > 0 ? at + 1 : at] ?? -1);
  }

  /** Highlights the chain of causes of the selected event. */
  showCauses() {
    if (this.selected < 0) return;
    this.causes = withCauses(this.run, [this.selected]);
    this.setView('story');
  }

  toggle(name) {
    this[name] = !this[name];
    this.redraw();
  }

  setView(view) {
    this.view = view;
    this.filter(this.query);
  }

  toggleOrder() {
    const [from, to] = [this.axis.posUpTo(this.from), this.axis.posUpTo(this.to)];
    this.axis.order(this.axis.isOrder ? undefined : (pos) => this.hasOrderSlot(pos));
    this.show(this.axis.at[Math.max(0, from)], this.axis.at[Math.max(0, to)]);
  }

  /** Returns true if an event gets its own slot when events are spaced evenly. */
  hasOrderSlot(pos) {
    if (this.matches) return this.matches.has(pos);
    if (this.view === 'all') return true;
    return this.causes.has(pos) || this.run.core.has(pos) || /^(raft.role|node|fault|op)/.test(this.run.events[pos].k);
  }

  redraw() {
    this.frame ??= requestAnimationFrame(() => this.draw());
  }

  draw() {
    this.frame = undefined;
    drawTimeline(this);
    drawOverview(this);
    for (const button of document.querySelectorAll('[data-view]')) {
      button.setAttribute('aria-pressed', button.dataset.view === this.view);
    }
    find('#to-order').setAttribute('aria-pressed', this.axis.isOrder);
    find('#point-key').hidden = !this.showsPoints || !this.run.points.length;
    find('#to-points').setAttribute('aria-pressed', this.showsPoints);
  }
}

/** Returns the position of the last piece of evidence, or else of the last event before the violation. */
function momentOfViolation(run) {
  const { at } = run.about.violation;
  const last = Math.max(-1, ...run.core);
  return run.time[last] === at ? last : posAtTime(run, at);
}

/** Returns the key that all of the violation's operations access, if there is one. */
function keyOfViolation({ steps }) {
  const keys = new Set(steps.flatMap(({ operation }) => (operation ? [keyText(operation.invocation.key)] : [])));
  return keys.size === 1 ? [...keys][0] : undefined;
}

/** Returns the given positions together with those of all their transitive causes. */
function withCauses(run, positions) {
  const found = new Set();
  for (let pos of positions) {
    for (let steps = 0; pos >= 0 && !found.has(pos) && steps < 400; steps++) {
      found.add(pos);
      const { cause } = run.events[pos];
      pos = cause === undefined ? -1 : posOfSeq(run, cause);
    }
  }
  return found;
}

/** Returns the positions of the events that prove the clues, and of the faults in the explanation. */
function reasonPositions(run) {
  const { clues = [], sections = [] } = run.about.why ?? {};
  const positions = (facts) => facts.flatMap(({ evidence }) => evidence.map(({ seq }) => posOfSeq(run, seq)));
  const faults = positions(sections.flatMap(({ facts }) => facts)).filter((pos) => run.events[pos]?.fault);
  return [...positions(clues), ...faults].filter((pos) => pos >= 0);
}

/** Returns the IDs of the faults that the given events refer to. */
const faultsOf = (run, positions) => new Set(positions.map((pos) => run.events[pos].fault).filter(Boolean));

/** The maximum number of faults to highlight. */
const MAX_RELATED_FAULTS = 5;

/** Returns the IDs of the latest faults that were active during the steps of the violation. */
function activeFaults(run) {
  const near = new Set();
  if (!run.steps.length) return near;
  const begin = run.steps[0].pos;
  const end = Math.max(...run.steps.map(({ pos, operation }) => Math.max(pos, operation?.end ?? -1)));
  const on = run.faults.filter((fault) => fault.begin <= end && fault.last >= begin);
  for (const { id } of on.slice(-MAX_RELATED_FAULTS)) near.add(id);
  return near;
}
