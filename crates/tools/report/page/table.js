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
      const row = target.closest('tr[data-pos]');
      if (row) page.select(Number(row.dataset.pos));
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
    const space = element('tr', undefined, { 'aria-hidden': 'true' });
    const cell = element('td', undefined, { colspan: 4 });
    cell.style.height = `${rows * ROW_HEIGHT}px`;
    cell.style.padding = 0;
    space.append(cell);
    return rows ? space : '';
  }

  row(pos, at) {
    const { run, selected } = this.page;
    const description = describe(run, pos);
    const row = element('tr', undefined, { 'data-pos': pos, 'aria-rowindex': at + 2,
      'aria-selected': pos === selected, title: description });
    if (run.core.has(pos)) row.className = 'core';
    const mark = run.core.has(pos) ? '✗ ' : '';
    const { seq } = run.events[pos];
    const brief = run.about.server_log[seq] ?? leadWithFatalMessage(description);
    for (const text of [mark + seq, preciseTime(run.time[pos]), actor(run, pos), brief]) {
      row.append(element('td', text));
    }
    return row;
  }

  logRow({ after, t, node, text }, at) {
    const row = element('tr', undefined, { 'data-pos': after, 'aria-rowindex': at + 2, title: text });
    row.className = 'log';
    for (const cell of ['', preciseTime(t), node, text]) row.append(element('td', cell));
    return row;
  }

  /** Scrolls the event at `pos` into view. */
  reveal(pos) {
    this.draw();
    const isBefore = (at) => (this.rows[at].k ? this.rows[at].after < pos : this.rows[at] <= pos);
    const top = Math.max(0, lastIndexWhere(this.rows.length, isBefore)) * ROW_HEIGHT;
    const { scrollTop, clientHeight } = this.scroll;
    if (top < scrollTop + ROW_HEIGHT || top > scrollTop + clientHeight - 3 * ROW_HEIGHT) {
      // The causes of an event precede it, so they get most of the room.
      this.scroll.scrollTop = top + 3 * ROW_HEIGHT - clientHeight;
    }
    this.draw();
  }
}
