// The table of events and log records that match the search, which also serves as the accessible
// alternative to the timeline. It is virtualized: only the visible rows are in the DOM.

const ROW_HEIGHT = 20;

class Table {
  constructor(page) {
    this.page = page;
    this.scroll = find('#scroll');
    this.body = find('#table tbody');
    this.scroll.addEventListener('scroll', () => this.draw(), { passive: true });
    this.body.addEventListener('click', ({ target }) => {
      const row = target.closest('tr[aria-rowindex]');
      if (row) page.selectRow(this.rows[row.getAttribute('aria-rowindex') - 2]);
    });
  }

  /** Sets the rows: event positions, merged with the log records that follow them. */
  setRows(positions, logs) {
    this.rows = [];
    let next = 0;
    for (const pos of positions) {
      while (logs[next]?.after < pos) this.rows.push(logs[next++]);
      this.rows.push(pos);
    }
    while (next < logs.length) this.rows.push(logs[next++]);
  }

  draw() {
    const hits = this.rows;
    const first = Math.max(0, Math.floor(this.scroll.scrollTop / ROW_HEIGHT) - 10);
    const count = Math.ceil(this.scroll.clientHeight / ROW_HEIGHT) + 20;
    const last = Math.min(hits.length, first + count);
    const rows = [this.space(first)];
    for (let at = first; at < last; at++) {
      rows.push(hits[at].k ? this.logRow(hits[at], at) : this.row(hits[at], at));
    }
    rows.push(this.space(hits.length - last));
    this.body.replaceChildren(...rows);
    find('#table').setAttribute('aria-rowcount', hits.length + 1);
  }

  space(rows) {
    const cell = element('td');
    cell.style.height = `${rows * ROW_HEIGHT}px`;
    cell.style.padding = 0;
    return rows ? element('tr', [cell], { 'aria-hidden': 'true' }) : '';
  }

  row(pos, at) {
    const { run, selected, selectedLog } = this.page;
    const row = element('tr', undefined, { 'data-pos': pos, 'aria-rowindex': at + 2,
      'aria-selected': pos === selected && !selectedLog, title: describe(run, pos) });
    if (run.core.has(pos)) row.className = 'core';
    const mark = run.core.has(pos) ? '✗ ' : '';
    const number = clock.isReal ? run.events[pos].seq : exactTime(run.time[pos]);
    for (const text of [mark + number, ...cellsOfEvent(run, pos)]) row.append(element('td', text));
    return row;
  }

  logRow(log, at) {
    const cells = ['', ...cellsOfLog(log)].map((text) => element('td', text));
    const isSelected = log === this.page.selectedLog;
    return element('tr', cells, { 'aria-rowindex': at + 2, 'aria-selected': isSelected, title: log.text, class: 'log' });
  }

  /** Returns the index of the last row at or before the cursor, or -1 if there is none. */
  indexOfCursor() {
    const { cursor, selectedLog, run: { about: { logs } } } = this.page;
    const isBefore = (row) => {
      if (!row.k) return row <= cursor;
      return selectedLog ? logs.indexOf(row) <= logs.indexOf(selectedLog) : row.after < cursor;
    };
    return lastIndexWhere(this.rows.length, (at) => isBefore(this.rows[at]));
  }

  /** Returns the index of the row after (1) or before (-1) the cursor. It may be just out of bounds. */
  neighbor(direction) {
    const at = this.indexOfCursor();
    const { selectedLog, selected, cursor } = this.page;
    if (this.rows[at] !== (selectedLog ?? cursor)) return direction > 0 ? at + 1 : at;
    // Until something is selected, the row at the cursor is itself the nearest one.
    return selected < 0 ? at : at + direction;
  }

  /** Scrolls the cursor into view. */
  reveal() {
    this.draw();
    const top = Math.max(0, this.indexOfCursor()) * ROW_HEIGHT;
    const { scrollTop, clientHeight } = this.scroll;
    if (top < scrollTop + ROW_HEIGHT || top > scrollTop + clientHeight - 3 * ROW_HEIGHT) {
      // The causes of an event precede it, so they get most of the room.
      this.scroll.scrollTop = top + 3 * ROW_HEIGHT - clientHeight;
    }
    this.draw();
  }
}

/** Returns the time, the place and the description with which the table shows the event at `pos`. */
function cellsOfEvent(run, pos) {
  const brief = run.about.server_log[run.events[pos].seq] ?? leadWithFatalMessage(describe(run, pos));
  return [preciseTime(run.time[pos]), actor(run, pos), brief];
}

/** Returns the time, the place and the text with which the table shows a log record. */
const cellsOfLog = ({ t, node, text }) => [preciseTime(t), node, text];
