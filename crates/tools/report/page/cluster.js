// The state of the cluster at the cursor: a table of the nodes, and a table of their logs.

/** Renders the state of every node at the cursor, marking the values that have changed. */
function renderState(page) {
  const { run, cursor } = page;
  find('#cluster').hidden = !run.about.nodes.length;
  find('#moment').textContent = cursor < 0 ? 'the start' : preciseTime(run.time[cursor]);
  page.knownColumns ??= findKnownColumns(run);
  document.querySelectorAll('#state thead th:not(:first-child)').forEach((cell, at) => (cell.hidden = !page.knownColumns[at]));
  const rows = run.about.nodes.map((id) => rowOfState(page, id, stateAfter(run, id, cursor)));
  find('#state tbody').replaceChildren(...rows);
  renderLogs(page);
}

/** Returns, for each column of the table of nodes, whether any of its values is ever known. */
function findKnownColumns(run) {
  const states = [...run.nodes.values()].flat();
  const isKnown = [
    () => true,
    ({ term }) => Number.isInteger(term),
    ({ commit }) => Number.isInteger(commit),
    ({ applied }) => Number.isInteger(applied),
    ({ last }) => last,
    ({ up, error, synced }) => !up || error || Number.isInteger(synced),
  ];
  return isKnown.map((test) => states.some(test));
}

function rowOfState(page, id, state) {
  const row = element('tr', undefined, page.isMarked(id) ? { class: 'named' } : {});
  row.append(element('th', nodeWithTier(page.run, id), { scope: 'row' }));
  const isAtFault = /^(spec|durability|\w+-persistence)\//.test(page.run.about.signature) && page.isMarked(id);
  const cells = state ? cellsOf(state, isAtFault) : ['-', '', '', '', '', ''];
  const before = page.shown.get(id);
  cells.forEach((text, at) => {
    const cell = element('td', text);
    if (at === 1 && state?.term) {
      const color = element('span', undefined, { class: 'term' });
      color.style.background = termColor(state.term);
      cell.prepend(color);
    }
    if (before && before[at] !== text) cell.className = 'changed';
    if (at === 5 && state && (!state.up || state.error || state.unsynced_vote)) cell.classList.add('warn');
    cell.hidden = !page.knownColumns[at];
    row.append(cell);
  });
  page.shown.set(id, cells);
  return row;
}

/**
 * Returns the texts of a node's row. A value that the system doesn't report is shown as `?`. Only the
 * node itself says what it has synced, which may be untrue if it `isAtFault`.
 */
function cellsOf(state, isAtFault) {
  const names = { leader: '★ leader', 'pre-candidate': 'pre-cand.' };
  const role = state.up ? names[state.role] ?? state.role ?? 'running' : '✖ down';
  const missing = unsynced(state);
  const disk = !state.up ? state.down : state.error ? `failed: ${state.error}`
    : state.unsynced_vote ? 'vote unsynced'
    : missing > 0 ? `${missing} unsynced` : missing === undefined ? '' : isAtFault ? 'reported synced' : 'synced';
  return [state.removed ? `${role} (removed)` : role, ...[termText(state.term), state.commit, state.applied, state.last?.[0]].map((value) => String(value ?? '?')), disk];
}

/** The number of log indexes to show. */
const LOG_COLUMNS = 11;

/**
 * Returns the log indexes to show. They are centered on `focus` if the logs reach it, and end with
 * the longest log otherwise.
 */
function logWindow(last, focus) {
  // Indexes with more than three digits need wider columns.
  const columns = Math.min(LOG_COLUMNS, Math.floor(36 / String(last + LOG_COLUMNS).length));
  const end = focus && focus <= last + columns / 2 ? focus + Math.floor(columns / 2) : last;
  const first = Math.max(1, end - columns + 1);
  return Array.from({ length: columns }, (_, at) => first + at);
}

/** Renders the logs, aligned by index, with each entry's term and durability. */
function renderLogs({ run, cursor, followsViolation }) {
  const states = run.about.nodes.map((id) => [id, stateAfter(run, id, cursor)]).filter(([, state]) => state?.terms?.length);
  find('#logs').hidden = !states.length;
  const { violation } = run.about;
  // If a node has stopped making progress, show where its log ends.
  const lagging = violation?.kind === 'not-converged' ? states.find(([id]) => id === violation.nodes[0]) : undefined;
  const focus = violation?.index ?? lagging?.[1].last?.[0];
  const last = Math.max(0, ...states.map(([, state]) => state.last?.[0] ?? 0));
  const indexes = logWindow(last, followsViolation && focus);
  find('#log-title').textContent = indexes.includes(focus) ? `Logs around index ${focus}` : 'End of the logs';
  const terms = new Map(states.map(([id, state]) => [id, indexes.map((index) => termOf(state, index))]));
  const differ = indexes.map((_, at) => new Set([...terms.values()].map((of) => of[at]).filter(Boolean)).size > 1);
  const headings = indexes.map((index) => element('th', index, { scope: 'col', class: index === focus ? 'focus' : '' }));
  const head = element('tr', [element('td'), ...headings]);
  const rows = states.map(([id, state]) => {
    const row = element('tr', [element('th', id, { scope: 'row' })]);
    const end = state.last?.[0];
    if (end < indexes[0]) {
      row.append(element('td', `← ends at index ${end}`, { class: 'behind', colspan: indexes.length }));
      return row;
    }
    indexes.forEach((index, at) => {
      const term = terms.get(id)[at];
      const isCompacted = !term && index <= state.snapshot;
      const cell = element('td', term ? `T${termNumber(term)}` : isCompacted ? '·' : '', isCompacted ? { class: 'compacted' } : {});
      if (term) cell.style.background = termColor(term);
      cell.classList.toggle('committed', Boolean(term) && index <= state.commit);
      cell.classList.toggle('pending', Boolean(term) && index > (state.synced ?? Infinity));
      cell.classList.toggle('differs', Boolean(term) && differ[at]);
      row.append(cell);
    });
    return row;
  });
  find('#logs tbody').replaceChildren(head, ...rows);
}

/** Returns the term of the entry at `index`, or 0 if it is unknown or not in the log. */
function termOf({ terms }, index) {
  return terms.find(([first, last]) => first <= index && index <= last)?.[2] ?? 0;
}
