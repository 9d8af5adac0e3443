// The parts of a report that only a server has: its command lines and configuration, the rows on
// which the event table opens, and the lane of the operator's machine.

/** The kinds of event that the table shows beside a server's log: faults, starts, exits and roles. */
const NOTABLE_KINDS = /^(fault\.|node\.|disk\.(fault|damage-read)$|thread\.|admin\.|app\.assertion-failed$|raft\.role$)/;

/**
 * Returns true if the event at `pos` is a server's log line, a fault or evidence of the violation. With
 * `author`, the lines of the other nodes are left out.
 */
function isLogOrFault(run, pos, author) {
  const { k, seq, err, node } = run.events[pos];
  const isLine = seq in run.about.server_log && (!author || !node || node === author);
  return isLine || NOTABLE_KINDS.test(k) || (k.startsWith('disk.') && Boolean(err)) || run.core.has(pos);
}

/** Creates a collapsed section that holds preformatted text. */
function textSection(title, text) {
  return element('details', [element('summary', title), element('pre', text)], { class: 'text' });
}

/** Renders the steps for a bug report. */
function renderRecipe({ run }) {
  const { steps } = run.about;
  find('#recipe').hidden = !steps;
  find('#recipe pre').textContent = steps ?? '';
  bindCopy(find('#recipe button'), find('#recipe pre'));
}

/** Renders the server's version, and each node's command lines and configuration files. */
function renderServer({ run }) {
  const { about, events } = run;
  const launches = events.filter(({ k }) => k === 'server.launch');
  find('#server').hidden = !launches.length;
  if (about.version) find('#server').append(paragraph(`First log line with a version: \`${about.version}\``));
  for (const id of about.nodes) {
    const own = ({ node }) => node === id;
    const releases = launches.filter((launch) => own(launch) && launch.release);
    const changes = releases.filter(({ release }, i) => release !== releases[i - 1]?.release);
    const history = changes.map(({ release, t }) => `${release} from ${shortTime(t)}`).join(', ');
    if (history) find('#server').append(paragraph(`Release of ${id}: ${history}`));
    const commands = launches.filter(own).map(({ environment, command }) => [...environment, ...command].join(' '));
    const files = events.filter((event) => event.k === 'server.config' && own(event)).map(({ file, text }) => `# ${file}\n${text}`);
    const setup = [...new Set(commands), ...files].join('\n\n');
    if (setup) find('#server').append(textSection(`Command line and configuration of ${nodeWithTier(run, id)}`, setup));
  }
}

/** Returns the tier of each node that has one. */
function readTiers(events) {
  return new Map(events.filter((event) => event.tier).map((event) => [event.node, event.tier]));
}

/** Returns the name of a node, followed by its tier if it has one. */
function nodeWithTier(run, id) {
  return run.tiers.has(id) ? `${id} (${run.tiers.get(id)})` : id;
}

/** Returns the runs of the operator's programs, with the positions at which they start and end. */
function readPrograms(events) {
  const programs = [];
  events.forEach(({ k, node, program, succeeded }, pos) => {
    if (k === 'program.start') programs.push({ name: program, begin: pos, end: -1 });
    const running = k === 'program.exit' && !node && programs.find(({ name, end }) => name === program && end < 0);
    if (running) Object.assign(running, { end: pos, succeeded });
  });
  return programs;
}

/** Draws a bar for each run of one of the operator's programs. */
function drawOperatorLane(pen, y) {
  const { c, ink } = pen;
  const { run } = pen.axis;
  pen.line(ink.line, 1, [], [pen.left, y], [pen.right, y]);
  for (const { name, begin, end, succeeded } of run.programs) {
    const from = pen.xOf(begin);
    const to = pen.xOf(end < 0 ? run.count - 1 : end);
    if (to < pen.left || from > pen.right) continue;
    c.fillStyle = end < 0 ? ink.unknown : succeeded ? ink.pick : ink.failed;
    c.fillRect(from, y - 3, Math.max(3, to - from), 6);
    const text = succeeded === false ? `${name} failed` : name;
    pen.label(text, Math.max(from, pen.left) + 2, y - 10, { color: ink.soft, size: 10, rank: 15 });
  }
}
