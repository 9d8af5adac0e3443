// The header and the side panel: the explanation, node states, the selected event and the faults.
// Unlike the canvas, these are ordinary DOM text that can be searched, copied and read aloud.

function renderHeader(page) {
  const { run } = page;
  const { about } = run;
  const labels = { fail: '✗ FAIL', pass: '✓ PASS', inconclusive: '? INCONCLUSIVE' };
  document.documentElement.classList.add(about.verdict);
  document.documentElement.classList.toggle('servers', run.hasServers);
  document.documentElement.classList.toggle('untimed', !clock.isReal);
  if (!clock.isReal) find('#table th').textContent = 'number';
  find('#word').textContent = labels[about.verdict] ?? about.verdict;
  find('#signature').textContent = about.signature;
  renderOtherViolations(page);
  const [headline, rest] = splitSentence(collapsePadding(about.sentence));
  find('#sentence').replaceChildren(...withCode(headline), element('span', withCode(rest)));
  for (const remark of about.remarks) find('#sentence span').append(element('br'), ...withCode(remark));
  const bug = about.injected_bug && `injected bug: ${about.injected_bug}`;
  const settings = Object.entries(about.settings ?? {}).map(([name, value]) => `${name} = ${JSON.stringify(value)}`);
  find('#inputs').textContent = [about.name, about.seed && `seed ${about.seed}`, about.system, ...settings, bug,
    about.history && `model ${about.history.model}`,
    about.history ? quantity(run.operations.size, 'operation') : !about.elided && quantity(run.count, 'event'), about.hash && `hash ${about.hash}`].filter(Boolean).join(' · ');
  find('#reproduce').textContent = about.reproduce;
  find('#again').hidden = !about.reproduce;
  bindCopy(find('#copy'), find('#reproduce'));
  find('#banner').textContent = about.elided;
  find('#banner').hidden = !about.elided;
  find('#plan').hidden = !about.plan;
  if (about.history) find('#query').placeholder = 'client:c1 k:op.info "text"';
  find('#plan pre').textContent = about.plan ?? '';
}

/** Makes a button copy the text of `source`. If the browser doesn't allow that, it selects the text. */
function bindCopy(button, source) {
  button.addEventListener('click', async () => {
    // The clipboard holds only one text.
    for (const other of document.querySelectorAll('#copy, #recipe button')) other.textContent = 'Copy';
    try {
      await navigator.clipboard.writeText(source.textContent);
      button.textContent = 'Copied';
    } catch {
      getSelection().selectAllChildren(source);
      button.textContent = 'Press Ctrl+C';
    }
  });
}

/** Makes a list item or a table row act like a button, for both the mouse and the keyboard. */
function onActivate(target, action) {
  target.tabIndex = 0;
  target.addEventListener('click', action);
  target.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' && event.key !== ' ') return;
    action();
    event.preventDefault();
  });
}

/** Lists the run's other violations in the side panel, and lets the header open that list. */
function renderOtherViolations(page) {
  const { about, events } = page.run;
  const violations = events.filter(({ k }) => k === 'check.violation');
  const shown = violations.find(({ sig, msg }) => sig === about.signature && msg === about.sentence);
  const others = violations.filter((violation) => violation !== shown);
  const [button, section] = [find('#more'), find('#others')];
  button.hidden = section.hidden = !others.length;
  button.textContent = `+${others.length} more`;
  const rows = others.map((report) => {
    // If the time of a violation is unknown, it is 0.
    const at = report.at || report.t;
    const moment = events[momentOfViolation(page.run, { ...report, at })] ?? report;
    return { seq: moment.seq, t: report.event_t ?? at, who: `${report.sig}:`, text: report.msg };
  });
  section.append(eventList(page, rows));
  button.addEventListener('click', () => {
    section.open = true;
    section.scrollIntoView();
    section.querySelector('summary').focus();
  });
}

/** Shows `text` in the search box, with the number of matches or the `problem` that makes it invalid. */
function renderSearch({ run, query, table }, text, problem) {
  if (find('#query').value !== text) find('#query').value = text;
  const total = run.count + run.about.logs.length;
  find('#hits').textContent = query && !problem ? `${table.rows.length.toLocaleString('en')} of ${total.toLocaleString('en')}` : '';
  find('#query').setAttribute('aria-invalid', Boolean(problem));
  find('#problem').hidden = !problem;
  find('#problem').replaceChildren(paragraph(problem));
}

/** The number of characters above which a sentence is too long for a heading. */
const HEADING_LENGTH_MAX = 150;

/** Splits a long sentence after its first colon, into a heading and details. */
function splitSentence(text) {
  const outsideParentheses = text.replace(/`[^`]*`|\([^()]*\)/g, part => ' '.repeat(part.length));
  const at = text.length > HEADING_LENGTH_MAX ? outsideParentheses.indexOf(': ', 40) + 1 : 0;
  const isWorthSplitting = at > 0 && text.length - at > 20;
  return isWorthSplitting ? [text.slice(0, at), text.slice(at)] : [text, ''];
}

/** Splits `text` into strings and elements, so that its parts between backticks are set as code. */
const withCode = (text) => text.split(/`([^`]*)`/).map((part, at) => (at % 2 ? element('code', part) : part));

/** Creates a paragraph in which text between backticks is set as code. */
const paragraph = (text) => element('p', withCode(text));

/** Renders what the run has checked, excused, relaxed and left out. A failure has this section folded. */
function renderAccount({ run: { about } }) {
  const section = find('#account');
  section.hidden = Boolean(about.history);
  section.open = !about.violation;
  if (!about.account) {
    section.append(paragraph('This trace does not record that.'));
    return;
  }

  const { held, notes } = about.account;
  if (held.length) section.append(paragraph(`held: ${held.join(', ')}`));
  section.append(...notes.map(({ text, items }) => paragraph(items ? `${text}: ${items.join(', ')}` : text)));
}

/** The number of steps up to which all of them are pinned in view, and not only the decisive one. */
const PINNED_STEPS_MAX = 3;

/** Renders the numbered steps of the violation and its explanation. */
function renderWhy(page) {
  const { run } = page;
  find('#why').hidden = !run.steps.length && !run.about.why;
  find('#steps').classList.toggle('few', run.steps.length <= PINNED_STEPS_MAX);
  find('#steps').replaceChildren(...run.steps.map((step) => {
    const summary = step.operation ? operationSummary(run, step.operation) : eventSummary(run, step.pos);
    const item = element('li', [element('b', step.number), element('span', summary)]);
    item.classList.toggle('decisive', step === page.decisiveStep);
    onActivate(item, () => page.select(step.operation?.end >= 0 ? step.operation.end : step.pos));
    return item;
  }));
  renderOtherOperations(page);
  renderOrder(run);
  const { why } = run.about;
  if (!why) return;
  const clues = why.clues.flatMap((fact) =>
    [paragraph(collapsePadding(fact.text)), eventList(page, fact.evidence, why.marked)]);
  // That a restart has failed is only a symptom, and the stop that it cites may have lost nothing.
  const isSymptom = why.clues[0]?.kind === 'RestartFailed';
  find('#cause').replaceChildren(...(isSymptom ? [...lossyStops(page), ...clues] : [...clues, ...lossyStops(page)]));
  if (find('#cause').children.length && run.steps.length) find('#cause').append(element('h2', 'Evidence of the violation'));
  const property = why.property ? [element('p', `Violated property: ${why.property}.`)] : [];
  if (why.notation) property.push(element('p', why.notation));
  // A section that only repeats the numbered steps adds nothing.
  const isStep = ({ kind, seq }) => kind === 'Happened' && run.steps.some(({ pos }) => run.events[pos].seq === seq);
  const sections = why.sections.filter(({ facts }) => !facts.every(isStep));
  find('#reasons').append(...property, ...sections.map(({ title, facts }) => {
    const section = element('details', [element('summary', title), eventList(page, facts.map(factRow), why.marked)]);
    section.open = /^(Timeline|Stacks|Requests)/.test(title);
    return section;
  }));
}

/** The number of stops that lost data which are listed above the evidence. */
const LOSSY_STOPS_MAX = 3;

/** Lists the stops in the explanation that lost or tore data, which its long timeline would bury. */
function lossyStops(page) {
  const { run } = page;
  const { clues, sections, marked } = run.about.why;
  const visible = new Set([...citedPositions(run, clues), ...run.steps.map(({ pos }) => pos)]);
  const all = [...new Set(citedPositions(run, sections.flatMap(({ facts }) => facts)))].filter((pos) => !visible.has(pos) && lossOf(run.events[pos]));
  if (!all.length) return [];

  // A torn write is the likeliest cause of a damaged file. After those, the latest losses come first.
  const isTorn = (pos) => run.events[pos].torn > 0;
  const chosen = all.sort((one, other) => isTorn(other) - isTorn(one) || other - one).slice(0, LOSSY_STOPS_MAX);
  const rows = chosen.map((pos) => {
    const event = run.events[pos];
    return { seq: event.seq, t: event.t, who: `${event.node}:`, text: lossOf(event) + (event.fault ? ` (${event.fault})` : '') };
  });
  const count = chosen.length < all.length ? ` (${chosen.length} of ${all.length})` : '';
  return [element('h2', `Stops that lost data${count}`), eventList(page, rows, marked)];
}

/**
 * Converts a fact to a row for `eventList`. A node's state, stacks and log records are not events, and
 * only a record has a time.
 */
function factRow({ kind, node, seq, t, text, evidence }) {
  if (['State', 'StateAtReply', 'Stack', 'Logged'].includes(kind)) return { who: node, t: t ?? undefined, text };
  return { ...evidence.find((event) => event.seq === seq), text };
}

/** Renders rows that each select their event when clicked, and highlights the event `marked`. */
function eventList(page, rows, marked) {
  const list = element('ul');
  for (const { seq, t, who, text } of rows) {
    const button = element('button', undefined, { type: 'button' });
    button.append(element('time', t === undefined ? '' : shortTime(t)), ` ${who} `, collapsePadding(text));
    button.classList.toggle('step', seq === marked);
    const pos = seq === undefined ? -1 : posOfSeq(page.run, seq);
    button.disabled = pos < 0;
    button.classList.toggle('lossy', Boolean(lossOf(page.run.events[pos])));
    button.addEventListener('click', () => page.select(pos));
    list.append(element('li', [button]));
  }
  return list;
}

/** The number of other operations above which their list starts out collapsed. */
const OPEN_ROWS_MAX = 16;

/** Lists the operations of a large counterexample that didn't get a numbered step. */
function renderOtherOperations(page) {
  const { run } = page;
  const operations = (run.about.violation?.ops ?? []).map((id) => run.operations.get(id));
  const rows = operations.filter((operation) => operation && !page.stepOf(operation)).map((operation) => {
    const { seq, t } = run.events[operation.begin];
    return { seq, t, who: operation.id, text: formatCall(operation) + formatResult(operation) };
  });
  if (!rows.length) return;
  const section = element('details', [element('summary', 'Other operations in the counterexample'), eventList(page, rows)]);
  section.open = rows.length <= OPEN_ROWS_MAX;
  find('#reasons').append(section);
}

/** States how much of the history is linearizable. */
function renderOrder({ about: { linearizability }, points }) {
  find('#to-points').hidden = !points.length;
  const failure = linearizability?.failure;
  find('#order').hidden = !failure;
  if (!failure) return;
  find('#order').textContent = `The history of this key is linearizable before the response to ${failure.op} `
    + `(response ${(failure.explained + 1).toLocaleString('en')} of ${failure.responses.toLocaleString('en')}).`;
}

/** Renders the totals of the client operations. */
function renderClients({ run }) {
  const all = [...run.operations.values()];
  find('#clients').hidden = !all.length;
  const groups = new Map();
  for (const operation of all) {
    const [first, second] = formatCall(operation).split(' ');
    const name = operation.invocation.f === 'call' && run.about.history?.keyed !== false ? second : first;
    if (!groups.has(name)) groups.set(name, []);
    groups.get(name).push(operation);
  }
  find('#clients tbody').replaceChildren(...[...groups].map(([name, operations]) => {
    const count = (...statuses) => operations.filter(({ status }) => statuses.includes(status)).length.toLocaleString('en');
    const succeeded = operations.filter(({ status }) => status === 'ok' && clock.isReal);
    const times = Float64Array.from(succeeded, ({ begin, end }) => run.time[end] - run.time[begin]).sort();
    const latency = (part) => (times.length ? duration(times[Math.ceil(times.length * part) - 1]) : '–');
    const texts = [count('ok'), count('fail'), count('info', 'open'), latency(0.5), latency(0.99)];
    return element('tr', [element('th', name, { scope: 'row' }), ...texts.map((text) => element('td', text))]);
  }));
}

/** Hides the entries of the legend that can't occur in this report. */
function renderLegend({ run }) {
  const states = [...run.nodes.values()].flat();
  const has = { nodes: run.about.nodes.length, messages: run.messages.length, operations: run.operations.size,
    files: run.diskOperations.length, faults: run.faults.length, disk: run.diskFaults.length, violation: run.about.violation,
    terms: states.some(({ term }) => term), roles: states.some(({ role }) => role), unknownRoles: states.some(({ up, role }) => up && !role),
    durability: states.some((state) => unsynced(state) !== undefined) };
  for (const item of document.querySelectorAll('[data-needs]')) item.hidden = !has[item.dataset.needs];
}

function operationSummary(run, operation) {
  const { id, begin, end, status, node } = operation;
  const outcome = { ok: 'ok', fail: 'failed', info: 'unknown', open: '' }[status];
  const [before, after] = [begin, end].map(pos => node && stateAfter(run, node, pos));
  // If the node's role changed during the operation, it could have served it in either one.
  const isSteady = after?.role && before?.role === after.role && before.term === after.term;
  // The node may only have passed on the answer of another one.
  const by = after ? `, ${status === 'ok' ? 'answered by' : 'at'} ${node}${isSteady ? ` (${after.role}${after.term ? ` in term ${termText(after.term)}` : ''})` : ''}` : '';
  const times = end < 0 ? `${shortTime(run.time[begin])}, never returned`
    : `${shortTime(run.time[begin])} to ${shortTime(run.time[end])}, ${outcome}${by}`;
  return [element('strong', `${id} ${formatCall(operation)}${formatResult(operation)}`), element('br'), element('time', times)];
}

function eventSummary(run, pos) {
  return [element('strong', `${actor(run, pos)} ${describeStep(run, pos)}`.replace(/^-- /, '')), element('br'),
    element('time', shortTime(run.time[pos]))];
}

/** For a power failure, returns a field for each file that had been written since its last sync. */
function unsyncedFields({ events, about }, pos) {
  const isPowerFailure = ({ k, how }) => k === 'node.crash' && how === 'power';
  if (!isPowerFailure(events[pos]) || pos >= about.complete) return [];
  const files = new Map();
  for (const event of events.slice(0, pos).filter(({ node, err }) => node === events[pos].node && !err)) {
    const { k, file, source, len, t } = event;
    const writes = files.get(file) ?? [];
    if (isPowerFailure(event)) files.clear();
    if (k === 'disk.append' || k === 'disk.write') {
      writes.push(`${len} bytes at ${shortTime(t)}`);
      files.set(file, writes);
    }
    if (['disk.sync', 'disk.write-back', 'disk.remove', 'disk.rename'].includes(k)) files.delete(file);
    // The writes move with their file, so that a sync under its new name covers them.
    const moved = k === 'disk.rename' ? [...files].filter(([path]) => `${path}/`.startsWith(`${source}/`)) : [];
    for (const [path, pending] of moved) {
      files.delete(path);
      files.set(file + path.slice(source.length), pending);
    }
  }
  const list = (writes) => (writes.length > 4 ? [`${writes.length - 4} earlier writes`, ...writes.slice(-4)] : writes).join(', ');
  return [...files].filter(([, writes]) => writes.length).map(([file, writes]) => ['unsynced', `${file}: ${list(writes)}`]);
}

/** Renders the selected event, or the one at the cursor if there is no selection. */
function renderSelected(page) {
  const { run } = page;
  const selected = page.selected < 0 ? page.cursor : page.selected;
  const [box, event] = [find('#selected'), run.events[selected]];
  if (!event) return;
  if (page.selectedLog) {
    const [time, node, text] = cellsOfLog(page.selectedLog);
    box.replaceChildren(element('strong', `${node} ${text}`), element('br'), element('time', time));
    return;
  }

  const cause = event.cause === undefined ? -1 : posOfSeq(run, event.cause);
  const effect = run.effects.get(event.seq);
  const heading = element('strong', withCode(truncate(`${actor(run, selected)} ${describe(run, selected)}`, HEADING_LENGTH_MAX)));
  const parts = [heading, element('br'),
    element('time', preciseTime(event.t) + (clock.isReal ? `, seq ${event.seq}` : '')), element('br')];
  const step = (label, pos) => {
    const button = element('button', label, { type: 'button', title: `${actor(run, pos)} ${describe(run, pos)}` });
    button.addEventListener('click', () => {
      page.select(pos);
      // The button has been replaced, so the keyboard would otherwise start over at the top of the page.
      const buttons = [...box.querySelectorAll('button')];
      (buttons.find(({ textContent }) => textContent === label) ?? buttons[0])?.focus();
    });
    parts.push(button);
  };
  if (cause >= 0) step('← cause', cause);
  if (effect !== undefined) step('effect →', effect);
  const operation = run.operations.get(event.op);
  if (operation && selected !== operation.begin) step('← invocation', operation.begin);
  if (operation?.end > selected) step('completion →', operation.end);
  const fields = element('dl');
  for (const [name, value] of [...(operation ? operationFields(run, operation) : []), ...unsyncedFields(run, selected), ...eventFields(run, event)]) {
    const text = collapsePadding(typeof value === 'string' ? value : JSON.stringify(value));
    fields.append(element('div', [element('dt', name), element('dd', text)]));
  }
  box.replaceChildren(...parts, fields);
  find('#choice').scrollTop = 0;
}

/** Returns the fields of an event as in the trace, except for those that are shown elsewhere. */
function eventFields(run, { seq, t, cause, k, d, ...fields }) {
  if (k === 'check.violation') return [];
  return run.about.history ? [] : Object.entries({ event: k, ...fields, ...d });
}

/** Returns the latency of an operation and its place in the linearization. */
function operationFields(run, { begin, end, point }) {
  return [end >= 0 && clock.isReal && ['latency', duration(run.time[end] - run.time[begin])],
    point && ['linearized as', `number ${point.number}`],
    point?.state !== undefined && ['state afterward', valueText(point.state, 80)]].filter(Boolean);
}

function renderFaults(page) {
  const { run } = page;
  find('#faults').hidden = !run.faults.length;
  const rows = run.faults.map((fault) => {
    const row = element('tr', undefined, { class: page.relatedFaults.has(fault.id) ? 'related' : 'unrelated' });
    const loss = lossOf(run.events[fault.crash]);
    const outcome = fault.isUnused ? ' (armed, but never triggered)' : loss && `: ${loss}`;
    const text = faultText(run, fault).replace(/fault [^(]+ \((.*?)\)/, '$1') + outcome;
    row.classList.toggle('lossy', Boolean(loss));
    const end = fault.end >= 0 ? shortTime(run.time[fault.end]) : '';
    for (const cell of [fault.id, text, shortTime(run.time[fault.begin]), end]) row.append(element('td', cell));
    onActivate(row, () => page.select(fault.crash < 0 ? fault.begin : fault.crash));
    return row;
  });
  find('#faults tbody').replaceChildren(...rows);
}
