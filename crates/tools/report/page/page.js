// The view state of the report, and the actions that change it. Every pane and the address are drawn
// from this state.

const VIEWS = ['story', 'core', 'all'];

class Page {
  constructor(run) {
    this.run = run;
    [this.canvas, this.stage] = [find('#lanes'), find('#stage')];
    this.axis = new Axis(run, run.about.history ? Infinity : IDLE_THRESHOLD);
    this.ink = readColors();
    this.table = new Table(this);
    this.address = new Address(this);
    // The position of the violation, or of the last event if there is none.
    this.moment = run.about.violation ? momentOfViolation(run, run.about.violation, run.about.why?.deviant) : run.count - 1;
    this.decisiveStep = run.steps.find(({ pos, operation }) => (operation?.end ?? pos) === this.moment) ?? run.steps.at(-1);
    const reasons = reasonPositions(run);
    this.causesOfViolation = withCauses(run, [...reasons, ...run.steps.flatMap(({ pos, operation }) => [pos, operation?.end ?? -1])]);
    this.relatedFaults = faultsOf(run, reasons);
    if (!this.relatedFaults.size) this.relatedFaults = activeFaults(run);
    assignTermColors(run);

    this.view = run.hasServers || (run.steps.length && !run.about.history) ? 'story' : 'all';
    this.query = '';
    this.key = keyOfViolation(run);
    this.hidesHeartbeats = true;
    this.showsPoints = Boolean(run.about.history);
    // If a partition separates the nodes involved in the violation, group the lanes by side.
    const sides = sidesAt(run, this.moment);
    const involved = run.about.nodes.filter((id) => this.isInvolved(id)).map((id) => sides.get(id));
    this.grouped = new Set(involved).size > 1;
    // The position of the selected event. If a log record is selected, it is the event before that.
    this.selected = -1;
    this.selectedLog = undefined;
    this.trace(-1);
    this.frameOpeningScreen();
    /** @type {Record<string, string>} */
    this.opening = this.state();
  }

  // The state as a whole.

  /** Returns everything that the user can change, in the form that the address has. */
  state() {
    const { events, about } = this.run;
    return {
      view: this.view,
      q: this.query,
      key: this.key ?? '',
      sel: String(events[this.selected]?.seq ?? ''),
      log: this.selectedLog ? String(about.logs.indexOf(this.selectedLog)) : '',
      causes: String(events[this.traced]?.seq ?? ''),
      even: String(this.axis.isOrder),
      grouped: String(this.grouped),
      heartbeats: String(!this.hidesHeartbeats),
      points: String(this.showsPoints),
      range: [this.from, this.to].map((at) => Number(at.toFixed(2))).join('_'),
      lanes: String(Math.round(this.stage.scrollTop)),
    };
  }

  /** Makes every pane show a result of `state`. It may come from a link, so any value may be invalid. */
  restore(state) {
    const posOf = (seq) => (seq ? posOfSeq(this.run, Number(seq)) : -1);
    this.view = VIEWS.includes(state.view) ? state.view : this.opening.view;
    this.key = state.key || undefined;
    this.grouped = state.grouped === 'true';
    this.hidesHeartbeats = state.heartbeats !== 'true';
    this.showsPoints = state.points === 'true';
    this.selected = posOf(state.sel);
    this.selectedLog = this.run.about.logs[Number.parseInt(state.log, 10)];
    this.trace(posOf(state.causes));

    // The range is in the coordinates of the axis, which depend on the search.
    this.filter('');
    this.search(state.q);
    this.setSpacing(state.even === 'true');
    const [from, to] = state.range.split('_').map(Number);
    if (Number.isFinite(from) && Number.isFinite(to)) this.show(from, to);
    else this.fit();

    this.shown = new Map();
    this.table.scroll.scrollTop = 0;
    this.moveTo(this.selected < 0 ? this.openingCursor : this.selected);
    this.draw();
    this.stage.scrollTop = Number(state.lanes);
  }

  // Queries used while drawing.

  stepOf(operation) {
    return this.run.steps.find((step) => step.operation === operation);
  }

  /** Returns true if a message should be drawn. */
  shows({ sent, ended, category }) {
    if (this.matches) return this.matches.has(sent) || this.matches.has(ended);
    if (this.view === 'core') return false;
    if (this.causes.has(sent) || this.causes.has(ended)) return true;
    if (this.view === 'story') return category === Category.vote && this.to - this.from < 2e9;
    return !(this.hidesHeartbeats && category === Category.heartbeat);
  }

  /**
   * Returns the clients that get a lane. Except in the full view, these are only the ones in the
   * violation. A failure of the workload involves all of its clients.
   */
  clients() {
    const { events, lanes, laneOf, steps } = this.run;
    const isFromWorkload = steps.some(({ pos }) => events[pos].node === 'workload');
    const involved = new Set(steps.map(({ operation }) => laneOf.get(operation?.client)));
    const showsAll = this.view === 'all' || this.showsPoints || !steps.length;
    const cited = lanes.filter((id) => involved.has(id) || (isFromWorkload && id.startsWith('w')));
    if (!showsAll) return cited;
    // Among many lanes, the evidence comes first, so that all of it is in view.
    return lanes.length > UNSHARED_LANES_MAX ? [...new Set([...cited, ...lanes])] : lanes;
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
    const width = Math.min(Math.max(to - from, this.axis.narrowest), (end - begin) * 1.06);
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
  }

  /**
   * Chooses the range and the cursor of the opening screen. For a failure, the range covers the steps
   * of the violation and the timeline that leads from its cause to them.
   */
  frameOpeningScreen() {
    const { steps, about } = this.run;
    this.openingCursor = about.history && !about.violation ? 0 : this.moment;
    if (about.history) this.showAround(this.openingCursor);
    else this.fit();
    if (!about.violation) return;

    // A check may cite the initial configuration, which is no reason to zoom out to the start.
    const isInitial = ({ k, index }) => k === 'raft.conf' && !index;
    const ends = steps.filter(({ pos }) => !isInitial(this.run.events[pos])).flatMap(({ pos, operation }) => [pos, operation?.end ?? pos]).filter((at) => at >= 0);
    const rows = about.why?.sections.find(({ title }) => title === 'Timeline')?.facts ?? [];
    const causes = rows.filter(({ kind }) => ['Happened', 'LastProgress'].includes(kind)).map(({ seq }) => posOfSeq(this.run, seq));
    ends.push(...causes.filter((pos) => pos >= 0 && !isInitial(this.run.events[pos])));
    const coordinates = [...ends.map((pos) => this.axis.at[pos]), this.axis.ofTime(about.violation.at)];
    const [from, to] = [Math.min(...coordinates), Math.max(...coordinates)];
    const room = Math.max((to - from) * 0.2, about.history ? 1e7 : 2e6);
    if (!about.history || from < this.from) this.show(from - room, to + room * 1.2);
  }

  /** Returns the whole page to the opening screen. */
  toOpeningScreen() {
    this.restore(this.opening);
    find('#recipe').open = false;
    for (const pane of document.querySelectorAll('#sentence, #story, #cluster')) pane.scrollTo(0, 0);

    // The lanes that fit depend on the window, so their place is only known once they are drawn.
    revealEvidence(this);
    this.opening.lanes = this.state().lanes;
  }

  toViolation() {
    if (this.run.about.violation) this.toOpeningScreen();
  }

  /** Zooms around a coordinate. The default is the cursor if that is in view, so that it stays there. */
  zoom(factor, at = this.isInView(this.cursor) ? this.axis.at[this.cursor] : (this.from + this.to) / 2) {
    // `show` would widen a range that is too narrow on both sides, and thereby move the fixed point.
    const scale = Math.max(factor, this.axis.narrowest / (this.to - this.from));
    this.show(at - (at - this.from) * scale, at + (this.to - at) * scale);
  }

  isInView(pos) {
    return this.from <= this.axis.at[pos] && this.axis.at[pos] <= this.to;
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
    this.table.reveal();
    this.redraw();
  }

  /** Selects an event, or a `log` record that follows it, and scrolls the timeline and the table there. */
  select(pos, log) {
    if (!(pos >= 0 && pos < this.run.count)) return;
    this.selected = pos;
    this.selectedLog = log;
    const at = this.axis.at[pos];
    if (!this.isInView(pos)) this.show(at - (this.to - this.from) / 2, at + (this.to - this.from) / 2);
    this.moveTo(pos);

    // The position of a lane depends on the faults in view.
    this.draw();
    revealEvent(this, pos);
    find('#live').textContent = `${find('#selected strong').textContent}, ${shortTime(log?.t ?? this.run.time[pos])}`;
  }

  /** Selects a row of the table, which is the position of an event or a log record. */
  selectRow(row) {
    if (row?.k) this.select(row.after, row);
    else this.select(row);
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

  /** Puts `text` in the search box and applies it. If it is invalid, the previous search stays in effect. */
  search(text) {
    let problem = '';
    try {
      this.filter(text);
    } catch (error) {
      if (!(error instanceof QueryError)) throw error;
      problem = error.message;
    }
    renderSearch(this, text, problem);
  }

  /**
   * Fills the table with the events and log records that match a search, and returns their number. Without
   * a search, a server's table has only its log and its faults, except in the full view, because its packets
   * would bury them.
   */
  filter(text) {
    const showsLog = this.run.hasServers && this.view !== 'all' && !text.trim();
    // The lines of the other nodes would push those that precede an exit out of view.
    const { k, node } = this.run.events[this.moment] ?? {};
    const exited = this.run.about.violation && ['node.halt', 'node.panic'].includes(k) ? node : undefined;
    const test = showsLog ? (pos) => isLogOrFault(this.run, pos, exited) : parseQuery(this.run, text);
    this.query = text.trim();
    find('#contents').textContent = showsLog ? `${exited ? `log of ${exited}` : 'logs'} and faults (choose All for every event)` : 'event';
    const positions = [];
    for (let pos = 0; pos < this.run.count; pos++) if (test(pos)) positions.push(pos);
    this.hits = Uint32Array.from(positions);
    this.matches = this.query ? new Set(positions) : undefined;
    this.table.setRows(positions, matchingLogs(this.run, text));
    this.table.reveal();
    if (this.axis.isOrder) this.setSpacing(true);
    this.redraw();
    return this.table.rows.length;
  }

  /** Selects the next (1) or previous (-1) search result, and wraps around at either end. */
  nextHit(direction) {
    const { rows } = this.table;
    this.selectRow(rows.at(this.table.neighbor(direction) % rows.length));
  }

  /** Selects the next (1) or previous (-1) row of the table, if there is one. */
  nextRow(direction) {
    this.selectRow(this.table.rows[this.table.neighbor(direction)]);
  }

  /** Highlights the chain of causes of the selected event. */
  showCauses() {
    if (this.selected < 0) return;
    this.trace(this.selected);
    this.setView('story');
  }

  /** Highlights the causes of the event at `pos`, or those of the violation if it is -1. */
  trace(pos) {
    this.traced = pos;
    this.causes = pos < 0 ? this.causesOfViolation : withCauses(this.run, [pos]);
  }

  toggle(name) {
    this[name] = !this[name];
    this.redraw();
  }

  setView(view) {
    this.view = view;
    this.filter(this.query);
  }

  /** Spaces the events evenly or by time, and keeps the same ones in view. */
  setSpacing(isEven) {
    const [from, to] = [this.axis.posUpTo(this.from), this.axis.posUpTo(this.to)];
    this.axis.order(isEven ? (pos) => this.hasOrderSlot(pos) : undefined);
    this.show(this.axis.at[Math.max(0, from)], this.axis.at[Math.max(0, to)]);
  }

  /** Returns true if an event gets its own slot when events are spaced evenly. */
  hasOrderSlot(pos) {
    // A search without matches would put the whole run in one column.
    if (this.matches?.size) return this.matches.has(pos);
    if (this.view === 'all') return true;
    return this.causes.has(pos) || this.run.core.has(pos) || /^(raft.role|node|fault|op)/.test(this.run.events[pos].k);
  }

  redraw() {
    this.frame ??= requestAnimationFrame(() => this.draw());
    this.address.update();
  }

  draw() {
    cancelAnimationFrame(this.frame);
    this.frame = undefined;
    drawTimeline(this);
    drawOverview(this);
    for (const button of document.querySelectorAll('[data-view]')) {
      button.setAttribute('aria-pressed', button.dataset.view === this.view);
    }
    find('#to-order').setAttribute('aria-pressed', this.axis.isOrder);
    find('#key').value = this.key ?? '';
    find('#point-key').hidden = !this.showsPoints || !this.run.points.length;
    find('#to-points').setAttribute('aria-pressed', this.showsPoints);
  }
}

/**
 * Returns the position of the event at which a violation happened, which may be long before its report.
 * Without an `event`, that is the last evidence that has its time. A stall has none, so it happens with its own report.
 * @param {ReturnType<typeof readRun>} run
 * @param {{ at: number, core: number[], msg: string, event?: number | null }} violation
 * @param {string} [deviant] The node at fault. Its evidence is preferred, as is that of a disk that can't be read.
 * @returns {number}
 */
function momentOfViolation(run, { at, core, msg, event }, deviant) {
  const own = posOfSeq(run, event ?? -1);
  if (own >= 0) return own;

  const evidence = core.map((seq) => posOfSeq(run, seq)).filter((pos) => run.time[pos] === at);
  const isAtFault = ({ node, refused }) => refused || (deviant && node === deviant);
  const decisive = evidence.findLast((pos) => isAtFault(run.events[pos])) ?? evidence.at(-1);
  if (decisive !== undefined) return decisive;

  // A run reports many violations at its end, and the report of another one would be misleading.
  const isOtherReport = (pos) => run.events[pos]?.k === 'check.violation' && run.events[pos].msg !== msg;
  let pos = posAtTime(run, at);
  while (isOtherReport(pos)) pos--;
  return pos;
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

/** Returns the positions of the events that prove `facts`. */
const citedPositions = (run, facts) => facts.flatMap(({ evidence }) => evidence.map(({ seq }) => posOfSeq(run, seq)));

/** Returns the positions of the events that prove the clues, and of the faults in the explanation. */
function reasonPositions(run) {
  const { clues = [], sections = [] } = run.about.why ?? {};
  const faults = citedPositions(run, sections.flatMap(({ facts }) => facts)).filter((pos) => run.events[pos]?.fault);
  return [...citedPositions(run, clues), ...faults].filter((pos) => pos >= 0);
}

/** Returns the IDs of the faults that the given events refer to. */
const faultsOf = (run, positions) => new Set(positions.map((pos) => run.events[pos].fault).filter(Boolean));

/** The maximum number of faults to highlight. */
const MAX_RELATED_FAULTS = 5;

/** Returns the IDs of the latest faults that were active during the steps of the violation. */
function activeFaults(run) {
  if (!run.steps.length) return new Set();
  const begin = run.steps[0].pos;
  const end = Math.max(...run.steps.map(({ pos, operation }) => Math.max(pos, operation?.end ?? -1)));
  const on = run.faults.filter((fault) => fault.begin <= end && fault.last >= begin);
  return new Set(on.slice(-MAX_RELATED_FAULTS).map(({ id }) => id));
}
