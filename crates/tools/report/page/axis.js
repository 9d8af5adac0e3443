// Where is an event in the picture? In time, or in the order of the events that are shown.

/** Longer pauses in which nothing happens are drawn as a short one, marked with a zigzag. */
const IDLE = 2e9;
const REST = 2e8;

/** Coordinates of events, from left to right: nanoseconds without long pauses, or ranks. */
class Axis {
  constructor(run, idle = IDLE) {
    this.run = run;
    this.pauses = [];
    // How far it goes at least.
    this.reach = 0;
    this.byTime = new Float64Array(run.count);
    let saved = 0;
    for (let place = 0; place < run.count; place++) {
      const gap = place ? run.time[place] - run.time[place - 1] : 0;
      if (gap > idle) {
        saved += gap - REST;
        this.pauses.push({ time: run.time[place], saved, at: run.time[place] - saved - REST });
      }
      this.byTime[place] = run.time[place] - saved;
    }
    this.at = this.byTime;
    this.isOrder = false;
  }

  /** Goes by the order of the events that `shows` says are shown, or by time without it. */
  order(shows) {
    this.isOrder = Boolean(shows);
    this.at = this.byTime;
    if (!shows) return;
    this.at = new Float64Array(this.run.count);
    let rank = 0;
    for (let place = 0; place < this.run.count; place++) {
      if (shows(place)) rank++;
      this.at[place] = rank;
    }
  }

  /** The coordinate of the first event. */
  get begin() {
    return this.run.count ? this.at[0] : 0;
  }

  /** The coordinate of the last event. */
  get end() {
    return Math.max(this.begin + 1, this.reach, this.run.count ? this.at[this.run.count - 1] : 1);
  }

  /** The coordinate of a time. */
  ofTime(time) {
    if (this.isOrder) return this.at[Math.max(0, placeAt(this.run, time))] ?? 0;
    const pause = this.pauses.findLast((pause) => pause.time <= time);
    return time - (pause?.saved ?? 0);
  }

  /** The time at a coordinate. */
  timeAt(at) {
    if (this.isOrder) return this.run.time[Math.max(0, this.placeUpTo(at))] ?? 0;
    const pause = this.pauses.findLast((pause) => pause.time - pause.saved <= at);
    return at + (pause?.saved ?? 0);
  }

  /** The place of the last event up to a coordinate; -1 before the first. */
  placeUpTo(at) {
    return lastWhere(this.run.count, (place) => this.at[place] <= at);
  }

  /** Coordinates and texts of the marks on the axis, about one in 100 pixels. */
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
