// What is beside the picture? The reason in words, the state at the cursor, the selected event, the
// faults. All of it is text that screen readers, search and the clipboard understand.

function fillHeader({ run }) {
  const { about } = run;
  const words = { fail: '✗ FAIL', pass: '✓ PASS', unknown: '? UNKNOWN', same: '= EQUAL', differ: '≠ DIFFERENT' };
  document.documentElement.classList.add(about.verdict);
  find('#word').textContent = words[about.verdict] ?? about.verdict;
  const more = about.others.length ? ` and ${about.others.length} more findings` : '';
  find('#signature').textContent = about.signature + more;
  find('#sentence').textContent = unfilled(about.sentence);
  const flaw = about.flaw && `planted: ${about.flaw}`;
  find('#inputs').textContent = [about.name, about.seed && `seed ${about.seed}`, about.system, flaw,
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

/** The steps of the violation under their numbers, and what led to them. */
function fillWhy(page) {
  const { run } = page;
  find('#why').hidden = !run.steps.length && !run.about.why;
  find('#steps').replaceChildren(...run.steps.map((step) => {
    const item = element('li', undefined, { tabindex: 0 });
    const text = element('span');
    text.append(...(step.operation ? tellOperation(run, step.operation) : tellEvent(run, step.place)));
    item.append(element('b', step.number), text);
    item.addEventListener('click', () => page.select(step.operation?.end >= 0 ? step.operation.end : step.place));
    return item;
  }));
  fillOrder(run);
  const { why } = run.about;
  find('#cause').textContent = why ? unfilled(why.sentence) : '';
  find('#reasons').replaceChildren(...(why ? [tellReasons(page, why.reasons)] : []));
}

/** What led to it, newest first; below each event are its causes. */
function tellReasons(page, reasons) {
  const list = element('ul');
  for (const { seq, at, who, what, folded, because } of reasons) {
    const item = element('li');
    const button = element('button', undefined, { type: 'button' });
    const more = folded ? ` (and ${folded} more)` : '';
    button.append(element('time', at === null ? 'never' : shortTime(at)), ` ${who} `, unfilled(what) + more);
    const place = seq === null ? -1 : placeOf(page.run, seq);
    if (place < 0) button.disabled = true;
    button.addEventListener('click', () => page.select(place));
    item.append(button);
    if (because.length) item.append(tellReasons(page, because));
    list.append(item);
  }
  return list;
}

/** The longest linearizable prefix, in words. */
function fillOrder({ about: { proof }, operations }) {
  const hasOrder = Boolean(proof?.order.length);
  find('#to-prefix').hidden = !hasOrder;
  if (!hasOrder) return;
  const text = (id) => operations.has(id) ? `${id} ${asked(operations.get(id))}${answered(operations.get(id))}` : id;
  const items = proof.order.map(([id, held]) => element('li', `${text(id)}, then it holds ${valueText(held)}`));
  find('#order ol').replaceChildren(...items);
  find('#order p').textContent = `One store explains the first ${proof.explained} of ${proof.answers} answers on this key,`
    + ` in this order. Then ${text(proof.next)} has no place.`;
}

function tellOperation(run, operation) {
  const { id, begin, end, how, node } = operation;
  const heard = { ok: 'ok', fail: 'failed', info: 'unknown', open: '' }[how];
  const state = node && stateAfter(run, node, end);
  const by = state ? ` by ${node}, ${state.role} of term ${state.term}` : '';
  const times = end < 0 ? `${shortTime(run.time[begin])}, never returned`
    : `${shortTime(run.time[begin])} to ${shortTime(run.time[end])}, ${heard}${by}`;
  return [element('strong', `${id} ${asked(operation)}${answered(operation)}`), element('br'), element('time', times)];
}

function tellEvent(run, place) {
  return [element('strong', `${who(run, place)} ${what(run, place)}`), element('br'),
    element('time', shortTime(run.time[place]))];
}

/** The state of all nodes after the event at the cursor; what differs from before is marked. */
function fillState(page) {
  const { run, cursor, twin } = page;
  find('#states').hidden = !run.about.nodes.length;
  find('#moment').textContent = cursor < 0 ? 'the start' : exactTime(run.time[cursor]);
  const rows = run.about.nodes.flatMap((id) => {
    const row = rowOfState(page, twin ? `${id} A` : id, id, stateAfter(run, id, cursor));
    const has = twin?.run.nodes.has(id);
    return has ? [row, rowOfState(page, `${id} B`, id, stateAfter(twin.run, id, twin.cursor))] : [row];
  });
  find('#state tbody').replaceChildren(...rows);
  fillLogs(page);
}

function rowOfState(page, name, id, state) {
  const row = element('tr', undefined, page.isConcerned(id) ? { class: 'named' } : {});
  row.append(element('th', name, { scope: 'row' }));
  const cells = state ? cellsOf(state) : ['-', '', '', '', ''];
  const before = page.shown.get(name);
  cells.forEach((text, at) => {
    const cell = element('td', text);
    if (at === 1 && state?.term) {
      const colour = element('span', undefined, { class: 'term' });
      colour.style.background = termColour(state.term);
      cell.prepend(colour);
    }
    if (before && before[at] !== text) cell.className = 'changed';
    if (at === 4 && state && (!state.up || state.error)) cell.classList.add('warn');
    row.append(cell);
  });
  page.shown.set(name, cells);
  return row;
}

/** How many entries of the logs are shown. */
const ENTRIES = 12;

/** The ends of the logs below each other: the term of each entry, and whether it is safe. */
function fillLogs({ run, cursor }) {
  const states = run.about.nodes.map((id) => [id, stateAfter(run, id, cursor)]).filter(([, state]) => state?.terms);
  find('#logs').hidden = !states.length;
  const last = Math.max(0, ...states.map(([, state]) => state.last[0]));
  const indexes = Array.from({ length: Math.min(ENTRIES, last) }, (_, at) => last - Math.min(ENTRIES, last) + 1 + at);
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
      if (term) cell.style.background = termColour(term);
      cell.classList.toggle('committed', Boolean(term) && index <= state.commit);
      cell.classList.toggle('pending', Boolean(term) && index > state.synced);
      cell.classList.toggle('differs', Boolean(term) && differ[at]);
      row.append(cell);
    });
    return row;
  });
  find('#logs tbody').replaceChildren(head, ...rows);
}

/** The term of an entry of a log; 0 if the log does not hold it. */
function termOf({ terms, last }, index) {
  if (index > last[0] || index < terms[0]?.[0]) return 0;
  return terms.findLast(([first]) => first <= index)?.[1] ?? 0;
}

function cellsOf(state) {
  const names = { leader: '★ leader', 'pre-candidate': 'pre-cand.' };
  const role = state.up ? names[state.role] ?? state.role : '✖ down';
  const missing = state.last[0] - state.synced;
  const disk = !state.up ? state.down : state.error ? `failed: ${state.error}`
    : missing > 0 ? `✓${state.synced} +${missing}` : `✓${state.synced}`;
  return [role, String(state.term), `${state.commit}/${state.applied}`, `${state.last[0]}@${state.last[1]}`, disk];
}

function fillSelected(page) {
  const { run, selected } = page;
  const box = find('#selected');
  if (selected < 0) {
    box.replaceChildren(element('p', 'none: click in the picture or in the table'));
    return;
  }
  const event = run.events[selected];
  const cause = event.cause === undefined ? -1 : placeOf(run, event.cause);
  const effect = run.effects.get(event.seq);
  const parts = [element('strong', `${who(run, selected)} ${what(run, selected)}`), element('br'),
    element('time', `seq ${event.seq}, ${exactTime(event.t)}`), element('br')];
  const step = (label, place) => {
    const button = element('button', label, { type: 'button', title: `${who(run, place)} ${what(run, place)}` });
    button.addEventListener('click', () => page.select(place));
    parts.push(button);
  };
  if (cause >= 0) step('← cause', cause);
  if (effect !== undefined) step('effect →', effect);
  parts.push(element('pre', JSON.stringify(event)));
  box.replaceChildren(...parts);
}

function fillFaults(page) {
  const { run } = page;
  find('#faults').hidden = !run.faults.length;
  const rows = run.faults.map((fault) => {
    const row = element('tr', undefined, { class: page.near.has(fault.id) ? 'near' : 'past' });
    const text = faultText(run, fault).replace(`${fault.id} `, '');
    const end = fault.end >= 0 ? shortTime(run.time[fault.end]) : '';
    for (const cell of [fault.id, text, shortTime(run.time[fault.begin]), end]) row.append(element('td', cell));
    row.addEventListener('click', () => page.select(fault.begin));
    return row;
  });
  find('#faults tbody').replaceChildren(...rows);
}
