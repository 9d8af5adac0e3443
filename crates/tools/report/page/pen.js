// Canvas drawing primitives: theme colors, coordinate conversion and label placement.
//
// Labels are queued and drawn last, in order of priority. A label that would overlap one that is
// already placed is skipped.

/** Term colors, based on the colorblind-safe Okabe-Ito palette. Terms are also labeled by number. */
const TERM_COLORS = ['#56b4e9', '#e69f00', '#35b58f', '#a996e8', '#dccf3c', '#e8825a', '#9fb86a', '#7f9be6'];

/** The index in `TERM_COLORS` of each term that occurs. */
const termColors = new Map();

const termColor = (term) => (term ? TERM_COLORS[termColors.get(term) ?? term % TERM_COLORS.length] : '#a9b0bd');

/**
 * Gives each term the next color that differs from those of its neighbors: the terms that are next
 * to it in a lane or a log, where a node may have skipped any number of terms.
 */
function assignTermColors(run) {
  const neighbors = new Map();
  const link = (terms) => terms.filter(Boolean).forEach((term, at, all) => {
    if (!neighbors.has(term)) neighbors.set(term, new Set());
    [all[at - 1], all[at + 1]].forEach((other) => neighbors.get(term).add(other));
  });
  for (const states of run.nodes.values()) {
    link(states.map(({ term }) => term));
    states.forEach(({ terms }) => terms?.length > 1 && link(terms.map(([, , term]) => term)));
  }
  let next = 0;
  for (const term of [...neighbors.keys()].sort((one, other) => one - other)) {
    const taken = new Set([...neighbors.get(term)].map((other) => termColors.get(other)));
    const order = TERM_COLORS.map((_, at) => (next + at) % TERM_COLORS.length);
    termColors.set(term, order.find((color) => !taken.has(color)) ?? next);
    next = (termColors.get(term) + 1) % TERM_COLORS.length;
  }
}

const SANS = 'system-ui, "Segoe UI", "DejaVu Sans", sans-serif';

/** Reads the theme colors from the style sheet's custom properties. */
function readColors() {
  const style = getComputedStyle(document.documentElement);
  const names = ['paper', 'panel', 'ink', 'soft', 'line', 'bad', 'bad-ink', 'fault', 'fault-soft',
    'message', 'pick', 'op', 'op-line', 'unknown', 'failed', 'point'];
  return Object.fromEntries(names.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
}

class Pen {
  /** Resizes and clears `canvas`. `page` supplies the visible range and the colors. */
  constructor(canvas, page, height) {
    const scale = window.devicePixelRatio || 1;
    const width = canvas.clientWidth;
    if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
      canvas.width = Math.round(width * scale);
      canvas.height = Math.round(height * scale);
      canvas.style.height = `${height}px`;
    }
    this.c = canvas.getContext('2d');
    this.c.setTransform(scale, 0, 0, scale, 0, 0);
    this.c.clearRect(0, 0, width, height);
    this.ink = page.ink;
    this.page = page;
    this.axis = page.axis;
    [this.left, this.right, this.height] = [GUTTER, width - 12, height];
    this.scale = (this.right - this.left) / (page.to - page.from);
    this.labels = [];
    // The texts of the labels that had room.
    this.placed = [];
    // The texts of those that cross the right edge.
    this.cutOff = [];
    // The boxes that labels must keep clear of, as [left, top, right, bottom].
    this.taken = [];
    // Callbacks that draw on top of the labels.
    this.last = [];
  }

  /** Converts an axis coordinate to pixels. */
  x(at) {
    return this.left + (at - this.page.from) * this.scale;
  }

  /** Returns the x coordinate of the event at `pos`, in pixels. */
  xOf(pos) {
    return this.x(this.axis.at[pos]);
  }

  /** Returns the lane of a client, or undefined if it isn't shown. */
  laneOfClient(id) {
    return this.clients.get(this.axis.run.laneOf.get(id));
  }

  line(color, width, dash, ...points) {
    const { c } = this;
    c.strokeStyle = color;
    c.lineWidth = width;
    c.setLineDash(dash);
    c.beginPath();
    points.forEach(([x, y], at) => (at ? c.lineTo(x, y) : c.moveTo(x, y)));
    c.stroke();
    c.setLineDash([]);
  }

  /** Draws a filled circle. */
  dot(color, radius, x, y) {
    this.c.fillStyle = color;
    this.c.beginPath();
    this.c.arc(x, y, radius, 0, 7);
    this.c.fill();
  }

  /** Confines drawing to a rectangle, until the next `c.restore()`. */
  clip(x, y, width, height) {
    this.c.save();
    this.c.beginPath();
    this.c.rect(x, y, width, height);
    this.c.clip();
  }

  /**
   * Queues a label. Options: `rank` is its priority, `fill` is a background color, `inside` is the
   * right edge that it must not cross, and `offsets` lists candidate positions relative to (x, y)
   * in order of preference. An `optional` label is dropped if it would be cut off, and one
   * with `keep` is moved into view.
   */
  label(text, x, y, options = {}) {
    this.labels.push({ text, x, y, rank: 0, color: this.ink.ink, size: 11, ...options });
  }

  drawLabels() {
    const { c, taken } = this;
    const isFree = (box) => !taken.some(([left, top, right, bottom]) =>
      box[0] < right && left < box[2] && box[1] < bottom && top < box[3]);
    this.labels.sort((one, other) => other.rank - one.rank);
    for (const label of this.labels) {
      c.font = `${label.bold ? '600 ' : ''}${label.size}px ${SANS}`;
      const width = c.measureText(label.text).width + (label.fill ? 12 : 0);
      const boxes = this.boxesOf(label, width);
      const box = boxes.find(isFree);
      if (!box) continue;
      taken.push(box);
      this.placed.push(label.text);
      if (box[2] > this.right + 12) this.cutOff.push(label.text);
      this.drawLabel({ ...label, y: (box[1] + box[3]) / 2 }, box[0] + 2, width);
    }
    this.last.forEach((draw) => draw());
  }

  /**
   * Returns the candidate boxes for a label as [left, top, right, bottom], in order of preference.
   */
  boxesOf({ x, y, size, keep, optional, inside = Infinity, offsets }, width) {
    const boxAt = (x, y) => [x - 2, y - size * 0.7, x + width + 2, y + size * 0.7];
    const nearestInView = Math.max(this.left, Math.min(x, this.right - width));
    if (offsets) {
      // A negative side, which defaults to the horizontal offset, right-aligns the label.
      const boxes = offsets.map(([right, down, side = right]) => boxAt(x + right - (side < 0 ? width : 0), y + down));
      const isWhole = ([left, , right]) => left >= this.left && right <= this.right + 4;
      if (keep) return [...boxes.filter(isWhole), ...offsets.map(([, down]) => boxAt(nearestInView, y + down))];
      return optional || boxes.some(isWhole) ? boxes.filter(isWhole) : boxes;
    }
    if (keep) x = nearestInView;
    return x + width > inside ? [] : [boxAt(x, y)];
  }

  drawLabel(label, x, width) {
    const { c } = this;
    c.textBaseline = 'middle';
    if (label.fill) {
      c.fillStyle = label.fill;
      c.beginPath();
      c.roundRect(x, label.y - 10, width, 20, 4);
      c.fill();
      x += 6;
    } else if (!label.bare) {
      c.strokeStyle = this.ink.paper;
      c.lineWidth = 4;
      c.lineJoin = 'round';
      c.strokeText(label.text, x, label.y);
    }
    c.fillStyle = label.color;
    c.fillText(label.text, x, label.y + 0.5);
  }
}
