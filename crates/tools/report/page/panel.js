// The header and the side panel: the explanation, node states, the selected event and the faults.
// Unlike the canvas, these are ordinary DOM text that can be searched, copied and read aloud.

function renderHeader({ run }) {
  const { about } = run;
  const labels = { fail: '✗ FAIL', pass: '✓ PASS', unknown: '? UNKNOWN', same: '= IDENTICAL', differ: '≠ DIFFERENT' };
  document.documentElement.classList.add(about.verdict);
  find('#word').textContent = labels[about.verdict] ?? about.verdict;
  const more = about.others.length ? ` (+${about.others.length} more)` : '';
  find('#signature').textContent = about.signature + more;
  find('#sentence').textContent = collapsePadding(about.sentence);
  const bug = about.injected_bug && `injected bug: ${about.injected_bug}`;
  find('#inputs').textContent = [about.name, about.seed && `seed ${about.seed}`, about.system, bug,
    `${run.count.toLocaleString('en')} events`, about.hash && `hash ${about.hash}`].filter(Boolean).join(' · ');
  find('#reproduce').textContent = about.reproduce;
  find('#again').hidden = !about.reproduce;
  find('#copy').addEventListener('click', async () => {
    await navigator.clipboard?.writeText(about.reproduce);
    find('#copy').textContent = 'Copied';
  });
  find('#banner').textContent = about.elided;
  find('#banner').hidden = !about.elided;
  find('#plan pre').textContent = about.plan ?? '';
}

/** Renders the numbered steps of the violation and its explanation. */
function renderWhy(page) {
  const { run } = page;
  find('#why').hidden = !run.steps.length && !run.about.why;
  find('#steps').replaceChildren(...run.steps.map((step) => {
    const item = element('li', undefined, { tabindex: 0 });
    const text = element('span');
    text.append(...(step.operation ? operationSummary(run, step.operation) : eventSummary(run, step.pos)));
    item.append(element('b', step.number), text);
    item.addEventListener('click', () => page.select(step.operation?.end >= 0 ? step.operation.end : step.pos));
    return item;
  }));
  renderOrder(run);
  const { why } = run.about;
  find('#cause').textContent = why ? collapsePadding(why.sentence) : '';
  find('#reasons').replaceChildren(...(why ? [reasonTree(page, why.reasons)] : []));
}

/** Renders a tree of events, newest first, with the causes of each event nested below it. */
function reasonTree(page, reasons) {
  const list = element('ul');
  for (const { seq, at, who, what, folded, because } of reasons) {
    const item = element('li');
    const button = element('button', undefined, { type: 'button' });
    const more = folded ? ` (and ${folded} more)` : '';
    button.append(element('time', at === null ? 'never' : shortTime(at)), ` ${who} `, collapsePadding(what) + more);
    const pos = seq === null ? -1 : posOfSeq(page.run, seq);
    if (pos < 0) button.disabled = true;
    button.addEventListener('click', () => page.select(pos));
    item.append(button);
    if (because.length) item.append(reasonTree(page, because));
    list.append(item);
  }
  return list;
}

/** Renders the longest linearizable prefix as a list. */
function renderOrder({ about: { proof }, operations }) {
  const showsPrefix = Boolean(proof?.order.length);
  find('#to-prefix').hidden = !showsPrefix;
  if (!showsPrefix) return;
  const text = (id) => operations.has(id) ? `${id} ${formatCall(operations.get(id))}${formatResult(operations.get(id))}` : id;
  const items = proof.order.map(([id, held]) => element('li', `${text(id)}, value afterwards: ${valueText(held)}`));
  find('#order ol').replaceChildren(...items);
  find('#order p').textContent = `The first ${proof.explained} of ${proof.answers} responses for this key are linearizable`
    + ` in the order below, but ${text(proof.next)} cannot follow them.`;
}

function operationSummary(run, operation) {
  const { id, begin, end, status, node } = operation;
  const outcome = { ok: 'ok', fail: 'failed', info: 'unknown', open: '' }[status];
  const state = node && stateAfter(run, node, end);
  const by = state ? `, served by ${node} (${state.role} in term ${state.term})` : '';
  const times = end < 0 ? `${shortTime(run.time[begin])}, never returned`
    : `${shortTime(run.time[begin])} to ${shortTime(run.time[end])}, ${outcome}${by}`;
  return [element('strong', `${id} ${formatCall(operation)}${formatResult(operation)}`), element('br'), element('time', times)];
}

function eventSummary(run, pos) {
  return [element('strong', `${actor(run, pos)} ${describe(run, pos)}`), element('br'),
    element('time', shortTime(run.time[pos]))];
}

/** Renders the state of every node at the cursor, marking the values that have changed. */
function renderState(page) {
  const { run, cursor, twin } = page;
  find('#states').hidden = !run.about.nodes.length;
  find('#moment').textContent = cursor < 0 ? 'the start' : exactTime(run.time[cursor]);
  const rows = run.about.nodes.flatMap((id) => {
    const row = rowOfState(page, twin ? `${id} A` : id, id, stateAfter(run, id, cursor));
    const has = twin?.run.nodes.has(id);
    return has ? [row, rowOfState(page, `${id} B`, id, stateAfter(twin.run, id, twin.cursor))] : [row];
  });
  find('#state tbody').replaceChildren(...rows);
  renderLogs(page);
}

function rowOfState(page, name, id, state) {
  const row = element('tr', undefined, page.isInvolved(id) ? { class: 'named' } : {});
  row.append(element('th', name, { scope: 'row' }));
  const cells = state ? cellsOf(state) : ['-', '', '', '', '', ''];
  const before = page.shown.get(name);
  cells.forEach((text, at) => {
    const cell = element('td', text);
    if (at === 1 && state?.term) {
      const color = element('span', undefined, { class: 'term' });
      color.style.background = termColor(state.term);
      cell.prepend(color);
    }
    if (before && before[at] !== text) cell.className = 'changed';
    if (at === 5 && state && (!state.up || state.error)) cell.classList.add('warn');
    row.append(cell);
  });
  page.shown.set(name, cells);
  return row;
}

/** The number of log indexes to show. */
const LOG_COLUMNS = 12;

/** Renders the tails of all logs, aligned by index, with each entry's term and durability. */
function renderLogs({ run, cursor }) {
  const states = run.about.nodes.map((id) => [id, stateAfter(run, id, cursor)]).filter(([, state]) => state?.terms);
  find('#logs').hidden = !states.length;
  const last = Math.max(0, ...states.map(([, state]) => state.last[0]));
  const indexes = Array.from({ length: Math.min(LOG_COLUMNS, last) }, (_, at) => last - Math.min(LOG_COLUMNS, last) + 1 + at);
  const terms = new Map(states.map(([id, state]) => [id, indexes.map((index) => termOf(state, index))]));
  const differ = indexes.map((_, at) => new Set([...terms.values()].map((of) => of[at]).filter(Boolean)).size > 1);
  const head = element('tr');
  head.append(element('th', '#', { title: 'index' }), ...indexes.map((index) => element('th', index, { scope: 'col' })));
  const rows = states.map(([id, state]) => {
    const row = element('tr');
    row.append(element('th', id, { scope: 'row' }));
    indexes.forEach((index, at) => {
      const term = terms.get(id)[at];
      const cell = element('td', term ? `T${term}` : '');
      if (term) cell.style.background = termColor(term);
      cell.classList.toggle('committed', Boolean(term) && index <= state.commit);
      cell.classList.toggle('pending', Boolean(term) && index > state.synced);
      cell.classList.toggle('differs', Boolean(term) && differ[at]);
      row.append(cell);
    });
    return row;
  });
  find('#logs tbody').replaceChildren(head, ...rows);
}

/** Returns the term of the entry at `index`, or 0 if it is not in the log. */
function termOf({ terms, last }, index) {
  if (index > last[0] || index < terms[0]?.[0]) return 0;
  return terms.findLast(([first]) => first <= index)?.[1] ?? 0;
}

function cellsOf(state) {
  const names = { leader: '★ leader', 'pre-candidate': 'pre-cand.' };
  const role = state.up ? names[state.role] ?? state.role : '✖ down';
  const missing = state.last[0] - state.synced;
  const disk = !state.up ? state.down : state.error ? `failed: ${state.error}`
    : missing > 0 ? `${missing} unsynced` : 'synced';
  return [role, ...[state.term, state.commit, state.applied, state.last[0]].map(String), disk];
}

function renderSelected(page) {
  const { run, selected } = page;
  const box = find('#selected');
  if (selected < 0) {
    box.replaceChildren(element('p', 'Click an event in the timeline or the table.'));
    return;
  }
  const event = run.events[selected];
  const cause = event.cause === undefined ? -1 : posOfSeq(run, event.cause);
  const effect = run.effects.get(event.seq);
  const parts = [element('strong', `${actor(run, selected)} ${describe(run, selected)}`), element('br'),
    element('time', `seq ${event.seq}, ${exactTime(event.t)}`), element('br')];
  const step = (label, pos) => {
    const button = element('button', label, { type: 'button', title: `${actor(run, pos)} ${describe(run, pos)}` });
    button.addEventListener('click', () => page.select(pos));
    parts.push(button);
  };
  if (cause >= 0) step('← cause', cause);
  if (effect !== undefined) step('effect →', effect);
  parts.push(element('pre', JSON.stringify(event)));
  box.replaceChildren(...parts);
}

function renderFaults(page) {
  const { run } = page;
  find('#faults').hidden = !run.faults.length;
  const rows = run.faults.map((fault) => {
    const row = element('tr', undefined, { class: page.relatedFaults.has(fault.id) ? 'related' : 'unrelated' });
    const text = faultText(run, fault).replace(/fault f\d+ \((.*?)\)/, '$1');
    const end = fault.end >= 0 ? shortTime(run.time[fault.end]) : '';
    for (const cell of [fault.id, text, shortTime(run.time[fault.begin]), end]) row.append(element('td', cell));
    row.addEventListener('click', () => page.select(fault.begin));
    return row;
  });
  find('#faults tbody').replaceChildren(...rows);
}
