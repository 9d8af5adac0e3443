// The horizontal axis of the timeline, which lays events out by time or by their order.

/** An idle period longer than `IDLE_THRESHOLD` ns is drawn as `COLLAPSED_GAP` ns, with a zigzag. */
const IDLE_THRESHOLD = 2e9;
const COLLAPSED_GAP = 2e8;

/** Maps events to coordinates: nanoseconds with idle periods collapsed, or ranks in event order. */
class Axis {
  constructor(run, idle = IDLE_THRESHOLD) {
    this.run = run;
    this.pauses = [];
    // The minimum end coordinate, so that two compared runs can share one scale.
    this.reach = 0;
    this.byTime = new Float64Array(run.count);
    let saved = 0;
    for (let pos = 0; pos < run.count; pos++) {
      const gap = pos ? run.time[pos] - run.time[pos - 1] : 0;
      if (gap > idle) {
        saved += gap - COLLAPSED_GAP;
        this.pauses.push({ time: run.time[pos], saved, at: run.time[pos] - saved - COLLAPSED_GAP });
      }
      this.byTime[pos] = run.time[pos] - saved;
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
    return Math.max(this.begin + 1, this.reach, this.run.count ? this.at[this.run.count - 1] : 1);
  }

  /** Converts a time to a coordinate. */
  ofTime(time) {
    if (this.isOrder) return this.at[Math.max(0, posAtTime(this.run, time))] ?? 0;
    const pause = this.pauses.findLast((pause) => pause.time <= time);
    return time - (pause?.saved ?? 0);
  }

  /** Converts a coordinate to a time. */
  timeAt(at) {
    if (this.isOrder) return this.run.time[Math.max(0, this.posUpTo(at))] ?? 0;
    const pause = this.pauses.findLast((pause) => pause.time - pause.saved <= at);
    return at + (pause?.saved ?? 0);
  }

  /** Returns the position of the last event at or before a coordinate, or -1 if there is none. */
  posUpTo(at) {
    return lastIndexWhere(this.run.count, (pos) => this.at[pos] <= at);
  }

  /** Returns the coordinate and label of each tick mark, about one per 100 pixels. */
  marks(from, to, width) {
    const count = Math.max(2, Math.floor(width / 100));
    if (this.isOrder) {
      const step = Math.max(1, Math.ceil((to - from) / count));
      const marks = [];
      for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
        marks.push([at, shortTime(this.timeAt(at))]);
      }
      return marks;
    }
    const rough = (to - from) / count;
    const unit = 10 ** Math.floor(Math.log10(rough));
    const step = [1, 2, 5, 10].map((times) => times * unit).find((step) => step >= rough);
    const digits = Math.max(0, Math.min(9, 9 - Math.floor(Math.log10(step) + 1e-9)));
    const marks = [];
    const first = Math.ceil(this.timeAt(Math.max(this.begin, from)) / step) * step;
    for (let time = first; this.ofTime(time) <= to && marks.length < 99; time += step) {
      marks.push([this.ofTime(time), clock.isReal ? `${(time / 1e9).toFixed(digits)}s` : exactTime(time)]);
    }
    return marks;
  }
}
