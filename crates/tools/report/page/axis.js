// The horizontal axis of the timeline, which lays events out by time or by their order.

/** An idle period longer than `IDLE_THRESHOLD` ns is drawn as a break that is `COLLAPSED_GAP` ns wide. */
const IDLE_THRESHOLD = 2e9;
const COLLAPSED_GAP = 2e8;

/** Maps events to coordinates: nanoseconds with idle periods collapsed, or ranks in event order. */
class Axis {
  constructor(run, idle = IDLE_THRESHOLD) {
    this.run = run;
    // The collapsed periods. Each lasts from time `from` to time `to`, and starts at coordinate `at`.
    this.pauses = [];
    this.byTime = new Float64Array(run.count);
    let saved = 0;
    for (let pos = 0; pos < run.count; pos++) {
      const [from, to] = [run.time[Math.max(0, pos - 1)], run.time[pos]];
      if (to - from > idle) {
        this.pauses.push({ from, to, at: from - saved });
        saved += to - from - COLLAPSED_GAP;
      }
      this.byTime[pos] = to - saved;
    }
    this.at = this.byTime;
    this.isOrder = false;
  }

  /**
   * Spaces the events that satisfy `shows` evenly, or returns to the time scale if it is undefined.
   */
  order(shows) {
    this.isOrder = Boolean(shows);
    this.at = this.byTime;
    if (!shows) return;
    this.at = new Float64Array(this.run.count);
    let rank = 0;
    for (let pos = 0; pos < this.run.count; pos++) {
      if (shows(pos)) rank++;
      this.at[pos] = rank;
    }
  }

  /** The coordinate of the first event. */
  get begin() {
    return this.run.count ? this.at[0] : 0;
  }

  /** The coordinate at which the axis ends. */
  get end() {
    return Math.max(this.begin + 1, this.run.count ? this.at[this.run.count - 1] : 1);
  }

  /** The width of the narrowest range to which the timeline zooms in. */
  get narrowest() {
    return this.isOrder ? 5 : 1000;
  }

  /** Converts a time to a coordinate. */
  ofTime(time) {
    if (this.isOrder) return this.at[Math.max(0, posAtTime(this.run, time))] ?? 0;
    const pause = this.pauses.findLast(({ from }) => from <= time);
    if (!pause) return time;
    const { from, to, at } = pause;
    return time < to ? at + ((time - from) / (to - from)) * COLLAPSED_GAP : at + COLLAPSED_GAP + time - to;
  }

  /** Converts a coordinate to a time. */
  timeAt(at) {
    if (this.isOrder) return this.run.time[Math.max(0, this.posUpTo(at))] ?? 0;
    const pause = this.pauses.findLast((pause) => pause.at <= at);
    if (!pause) return at;
    const { from, to } = pause;
    const past = at - pause.at;
    return past < COLLAPSED_GAP ? from + (past / COLLAPSED_GAP) * (to - from) : to + past - COLLAPSED_GAP;
  }

  /** Returns the position of the last event at or before a coordinate, or -1 if there is none. */
  posUpTo(at) {
    return lastIndexWhere(this.run.count, (pos) => this.at[pos] <= at);
  }

  /**
   * Returns the coordinate and label of each tick mark, about one per 100 pixels. Collapsed periods
   * have none.
   */
  marks(from, to, width) {
    const count = Math.max(2, Math.floor(width / 100));
    const marks = [];
    if (this.isOrder) {
      const step = Math.max(1, Math.ceil((to - from) / count));
      for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
        marks.push([at, shortTime(this.timeAt(at))]);
      }
      return marks;
    }
    const step = roundUp(Math.max((to - from) / count, clock.isReal ? 1 : 1e6));
    const digits = Math.max(0, Math.min(9, 9 - Math.floor(Math.log10(step) + 1e-9)));
    let time = Math.ceil(this.timeAt(Math.max(Math.min(this.begin, 0), from)) / step) * step;
    while (this.ofTime(time) <= to && marks.length < 99) {
      const pause = this.pauses.find((pause) => pause.from < time && time < pause.to);
      if (!pause) marks.push([this.ofTime(time), clock.isReal ? `${(time / 1e9).toFixed(digits)}s` : exactTime(time)]);
      time = Math.max(time + step, pause ? Math.ceil(pause.to / step) * step : 0);
    }
    return marks;
  }
}

/** Rounds a positive number up to 1, 2 or 5 times a power of ten. */
function roundUp(number) {
  const unit = 10 ** Math.floor(Math.log10(number));
  return [1, 2, 5, 10].map((times) => times * unit).find((step) => step >= number);
}
