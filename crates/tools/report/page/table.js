// What happened, in words? Every event that the search leaves, of which only the rows in sight are
// in the document. The picture can be read here without seeing it.

const ROW = 20;

class Table {
  constructor(page) {
    this.page = page;
    this.scroll = find('#scroll');
    this.body = find('#table tbody');
    this.scroll.addEventListener('scroll', () => this.draw(), { passive: true });
    this.body.addEventListener('click', ({ target }) => {
      const row = target.closest('tr[data-place]');
      if (row) page.select(Number(row.dataset.place));
    });
  }

  draw() {
    const { hits } = this.page;
    const first = Math.max(0, Math.floor(this.scroll.scrollTop / ROW) - 10);
    const count = Math.ceil(this.scroll.clientHeight / ROW) + 20;
    const last = Math.min(hits.length, first + count);
    const rows = [this.space(first)];
    for (let at = first; at < last; at++) rows.push(this.row(hits[at], at));
    rows.push(this.space(hits.length - last));
    this.body.replaceChildren(...rows);
    find('#table').setAttribute('aria-rowcount', hits.length + 1);
  }

  space(rows) {
    const space = element('tr', undefined, { 'aria-hidden': 'true' });
    const cell = element('td', undefined, { colspan: 4 });
    cell.style.height = `${rows * ROW}px`;
    cell.style.padding = 0;
    space.append(cell);
    return rows ? space : '';
  }

  row(place, at) {
    const { run, selected } = this.page;
    const row = element('tr', undefined, { 'data-place': place, 'aria-rowindex': at + 2,
      'aria-selected': place === selected });
    if (run.core.has(place)) row.className = 'core';
    const mark = run.core.has(place) ? '✗ ' : '';
    for (const text of [mark + run.events[place].seq, exactTime(run.time[place]), who(run, place), what(run, place)]) {
      row.append(element('td', text));
    }
    return row;
  }

  /** Brings an event into sight. */
  reveal(place) {
    this.draw();
    const { hits } = this.page;
    const top = Math.max(0, lastWhere(hits.length, (at) => hits[at] <= place)) * ROW;
    const { scrollTop, clientHeight } = this.scroll;
    if (top < scrollTop + ROW || top > scrollTop + clientHeight - 3 * ROW) {
      this.scroll.scrollTop = top - clientHeight / 2;
    }
    this.draw();
  }
}
