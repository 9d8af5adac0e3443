// What is shown, and what changes it? The one state of the page; everything is drawn from it.

class Page {
  /** `other`: the document of a second run, if two are compared. */
  constructor(run, other) {
    this.run = run;
    [this.canvas, this.stage] = [find('#lanes'), find('#stage')];
    this.axis = new Axis(run, other ? Infinity : IDLE);
    this.ink = readInk();
    [this.view, this.query] = [run.steps.length ? 'story' : 'all', ''];
    // The event at which the run went wrong, or the last one.
    this.moment = run.about.violation ? placeAt(run, run.about.violation.at) : run.count - 1;
    // A partition that separates nodes of the violation is seen best between them.
    const sides = sidesAt(run, this.moment);
    const concerned = run.about.nodes.filter((id) => this.isConcerned(id)).map((id) => sides.get(id));
    [this.folded, this.grouped, this.hasOrder] = [true, new Set(concerned).size > 1, false];
    this.hits = Uint32Array.from({ length: run.count }, (_, place) => place);
    [this.selected, this.cursor] = [-1, run.count - 1];
    this.shown = new Map();
    this.key = keyOfViolation(run);
    const reasons = placesOfReasons(run, run.about.why?.reasons ?? []);
    this.past = pastOf(run, [...reasons, ...run.steps.flatMap(({ place, operation }) => [place, operation?.end ?? -1])]);
    this.near = faultsOf(run, reasons);
    if (!this.near.size) this.near = faultsNear(run);
    this.table = new Table(this);
    if (other) [this.letter, this.twin] = ['A', readTwin(this, other)];
    this.fit();
    this.moveTo(this.moment);
    this.toViolation();
  }

  // What the picture asks.

  stepOf(operation) {
    return this.run.steps.find((step) => step.operation === operation);
  }

  /** Whether a message of the table is drawn. */
  shows(at) {
    const { messages } = this.run;
    const [sent, ended] = [messages.sent[at], messages.ended[at]];
    if (this.wanted) return this.wanted.has(sent) || this.wanted.has(ended);
    if (this.view === 'core') return false;
    if (this.past.has(sent) || this.past.has(ended)) return true;
    const weight = messages.weight[at];
    if (this.view === 'story') return weight === Weight.vote && this.to - this.from < 2e9;
    return !(this.folded && weight === Weight.beat);
  }

  /** The clients that have a lane: in the story those of the violation, if it has any. */
  clients() {
    const { about, steps } = this.run;
    const concerned = new Set(steps.map(({ operation }) => operation?.client));
    if (this.hasOrder) about.proof.part.forEach((id) => concerned.add(id.split('.')[0]));
    const some = about.clients.filter((id) => concerned.has(id));
    return this.view !== 'all' && steps.length ? some : about.clients;
  }

  nodeOrder() {
    const { nodes } = this.run.about;
    if (!this.grouped) return nodes;
    const sides = sidesAt(this.run, this.moment);
    return nodes.toSorted((one, other) => (sides.get(one) ?? '').localeCompare(sides.get(other) ?? ''));
  }

  /** Whether a lane takes part in the violation. */
  isConcerned(id) {
    return this.run.about.violation?.nodes.includes(id) || this.run.steps.some(({ place, operation }) => operation
      ? operation.client === id || operation.node === id : this.run.events[place].node === id);
  }

  // What people do.

  /** Shows from one coordinate to another. */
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

  /** Shows the violation with all its steps. */
  toViolation() {
    const { steps, about } = this.run;
    if (!about.violation) return;
    const ends = steps.flatMap(({ place, operation }) => [place, operation?.end ?? place]).filter((at) => at >= 0);
    const coordinates = [...ends.map((place) => this.axis.at[place]), this.axis.ofTime(about.violation.at)];
    const [from, to] = [Math.min(...coordinates), Math.max(...coordinates)];
    const room = Math.max((to - from) * 0.2, this.axis.isOrder ? 10 : 1e7);
    this.show(from - room, to + room * 1.2);
    this.moveTo(this.moment);
  }

  zoom(factor, at = (this.from + this.to) / 2) {
    this.show(at - (at - this.from) * factor, at + (this.to - at) * factor);
  }

  pan(part) {
    const width = this.to - this.from;
    this.show(this.from + width * part, this.to + width * part);
  }

  moveTo(place) {
    this.cursor = Math.max(0, Math.min(place, this.run.count - 1));
    fillState(this);
    this.redraw();
  }

  /** Selects an event; the picture and the table follow. */
  select(place) {
    if (!(place >= 0 && place < this.run.count)) return;
    this.selected = place;
    const at = this.axis.at[place];
    if (at < this.from || at > this.to) this.show(at - (this.to - this.from) / 2, at + (this.to - this.from) / 2);
    this.moveTo(place);
    fillSelected(this);
    this.table.reveal(place);
    find('#live').textContent = `${who(this.run, place)} ${what(this.run, place)}, ${shortTime(this.run.time[place])}`;
    writeHash(this);
  }

  /** Goes to the next event in a direction; with `isSame`, of the same node or client. */
  step(direction, isSame) {
    const lane = (place) => this.run.events[place]?.node ?? this.run.events[place]?.client;
    let place = this.cursor + direction;
    while (isSame && this.run.events[place] && lane(place) !== lane(this.cursor)) place += direction;
    this.select(place);
  }

  /** Filters events; gives how many are left. */
  filter(text) {
    const test = readQuery(this.run, text);
    this.query = text.trim();
    const places = [];
    for (let place = 0; place < this.run.count; place++) if (test(place)) places.push(place);
    this.hits = Uint32Array.from(places);
    this.wanted = this.query ? new Set(places) : undefined;
    this.table.reveal(this.cursor);
    this.redraw();
    return places.length;
  }

  /** Goes to the next hit of the search in a direction. */
  nextHit(direction) {
    const at = lastWhere(this.hits.length, (at) => this.hits[at] < this.cursor + (direction > 0 ? 1 : 0));
    this.select(this.hits[direction > 0 ? at + 1 : at] ?? -1);
  }

  /** The story is now what led to the selected event. */
  showPast() {
    if (this.selected < 0) return;
    this.past = pastOf(this.run, [this.selected]);
    this.setView('story');
  }

  toggle(name) {
    this[name] = !this[name];
    this.redraw();
  }

  setView(view) {
    this.view = view;
    this.redraw();
  }

  toggleOrder() {
    const [from, to] = [this.axis.placeUpTo(this.from), this.axis.placeUpTo(this.to)];
    this.axis.order(this.axis.isOrder ? undefined : (place) => this.isTold(place));
    this.show(this.axis.at[Math.max(0, from)], this.axis.at[Math.max(0, to)]);
  }

  /** Whether an event counts on the axis by order. */
  isTold(place) {
    if (this.wanted) return this.wanted.has(place);
    if (this.view === 'all') return true;
    return this.past.has(place) || this.run.core.has(place) || /^(raft.role|node|fault|op)/.test(this.run.events[place].k);
  }

  redraw() {
    this.frame ??= requestAnimationFrame(() => this.draw());
  }

  draw() {
    this.frame = undefined;
    drawPicture(this);
    if (this.twin) drawPicture(this.twin);
    drawOverview(this);
    for (const button of document.querySelectorAll('[data-view]')) {
      button.setAttribute('aria-pressed', button.dataset.view === this.view);
    }
    find('#to-order').setAttribute('aria-pressed', this.axis.isOrder);
    find('#to-prefix').setAttribute('aria-pressed', this.hasOrder);
    find('#order').hidden = !this.hasOrder;
  }
}

/** The key that the violation is about, if it is about one. */
function keyOfViolation({ steps }) {
  const keys = new Set(steps.flatMap(({ operation }) => (operation ? [keyText(operation.asked.key)] : [])));
  return keys.size === 1 ? [...keys][0] : undefined;
}

/** The events that led to some: the cause of each, the cause of that, and so on. */
function pastOf(run, places) {
  const past = new Set();
  for (let place of places) {
    for (let steps = 0; place >= 0 && !past.has(place) && steps < 400; steps++) {
      past.add(place);
      const { cause } = run.events[place];
      place = cause === undefined ? -1 : placeOf(run, cause);
    }
  }
  return past;
}

/** The events that the explanation names, at every depth. */
function placesOfReasons(run, reasons) {
  return reasons.flatMap(({ seq, because }) =>
    [seq === null ? -1 : placeOf(run, seq), ...placesOfReasons(run, because)]).filter((place) => place >= 0);
}

/** The faults that are, or are behind, some events. */
const faultsOf = (run, places) => new Set(places.map((place) => run.events[place].fault).filter(Boolean));

/** Of more faults that were on, the last ones are listed. */
const NEAR_MAX = 5;

/** The faults that were on while the violation came about. */
function faultsNear(run) {
  const near = new Set();
  if (!run.steps.length) return near;
  const begin = run.steps[0].place;
  const end = Math.max(...run.steps.map(({ place, operation }) => Math.max(place, operation?.end ?? -1)));
  const on = run.faults.filter((fault) => fault.begin <= end && fault.last >= begin);
  for (const { id } of on.slice(-NEAR_MAX)) near.add(id);
  return near;
}
