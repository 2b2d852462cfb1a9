
// The cluster at the cursor: the links between the nodes, and each node's state and log.

const MAX_LOG_COLUMNS = 18;
const overwrites = data.overwrites.map(([at, node, first, last, lastCommitted, terms]) => ({ at, node, first, last, lastCommitted, terms }));

/** Return the last item of a sorted list whose `key` is at most `at`, or else the first item. */
const latestAt = (sorted, at, key) => sorted[Math.max(lowerBound(sorted, at + 1e-9, key) - 1, 0)];

/** Return what a node has recorded about itself at a time, with its latest overwritten entries and its outage. */
function stateAt(node, at) {
  const phase = latestAt(data.phases[node], at, "at"), [, last, commit] = latestAt(phase.indexes, at, 0);
  const outage = outages.find((item) => item.node === node && item.since <= at && at < item.until);
  return { ...phase, node, last, commit, outage, overwritten: overwrites.findLast((item) => item.node === node && item.at <= at) };
}

/** Return the term of a log's entry, or undefined if the log does not contain the entry. */
const termAt = ({ terms, last }, index) => terms.findLast(([start]) => start <= index && index <= last)?.[1];

/** Return the index up to which a log equals the leader's. It is the end of a term in one of the two logs. */
function matchIndex(state, leader) {
  const ends = [state, leader].flatMap(({ last, terms }) => [last, ...terms.map(([start]) => start - 1)]);
  const shared = ends.filter((index) => termAt(state, index) !== undefined && termAt(state, index) === termAt(leader, index));
  return shared.length ? Math.max(...shared) : Math.min(state.last, leader.terms[0][0]); // compacted entries cannot be compared
}

/** Choose the log indexes to show. Of a long log, these are the places where the logs end, commit, or change their term. */
function chooseIndexes(states) {
  const marks = states.filter((state) => state.last).flatMap(({ last, commit, terms, overwritten }) =>
    [last, commit, ...terms.map(([start]) => start), ...(overwritten ? [overwritten.first, overwritten.last] : [])]);
  const [lowest, highest] = [Math.min(...marks), Math.max(...marks)];
  const chosen = new Set([...new Set(marks)].sort((a, b) => b - a).slice(0, MAX_LOG_COLUMNS));
  const centres = [...chosen].filter((index) => index > lowest + 1 || index === highest); // the start of the log is the least interesting
  for (let distance = 1; distance < MAX_LOG_COLUMNS; distance++) {
    for (const index of centres.flatMap((centre) => [centre - distance, centre + distance])) {
      if (chosen.size < MAX_LOG_COLUMNS && lowest <= index && index <= highest) chosen.add(index);
    }
  }
  return [...chosen].sort((a, b) => a - b).flatMap((index, position, sorted) => (position && index > sorted[position - 1] + 1 ? [null, index] : [index])); // null is a gap
}

function createElement(tag, text = "", className = "") {
  const element = document.createElement(tag);
  element.textContent = text; element.className = className;
  return element;
}

/** Return the table cell for one index of a node's log. */
function renderSlot(state, index) {
  const cell = createElement("td", "", "slot"), term = termAt(state, index), old = state.overwritten;
  if (index === null) return cell;
  cell.dataset.index = index;
  if (term !== undefined) {
    const entry = createElement("span", term, index <= state.commit ? "entry committed" : "entry");
    entry.style.setProperty("--hue", (70 + term * 137) % 360);
    cell.append(entry);
  }
  if (old && old.first <= index && index <= old.last) cell.append(createElement("del", termAt(old, index), index <= old.lastCommitted ? "entry lost" : "entry"));
  return cell;
}

const activeFaults = (keyword) => faults.filter((fault) => fault.keyword === keyword && fault.since <= cursorTime && (cursorTime < fault.until || fault.until >= END_SECONDS));
const hasLink = (active, source, target) => active.some(({ links }) => links.some((link) => link[0] === source && link[1] === target));

/** Return the phrases for what the table does not show about a node. */
function describeRemarks(state) {
  const receivers = (keyword) => NODES.filter((other) => hasLink(activeFaults(keyword), state.node, other)).join(" ");
  const learners = state.learners.length ? `, learners ${state.learners.join(" ")}` : "";
  return [
    state.role === "down" && state.last && "shown as before the crash",
    receivers("partition") && `cannot send to ${receivers("partition")}`,
    receivers("drop") && `dropping some messages to ${receivers("drop")}`,
    state.voters.length && state.voters.length < NODES.length && `configuration with voters ${state.voters.join(" ")}${learners}`,
  ].filter(Boolean);
}

/** List each remark once, with the nodes to which it applies. */
function renderRemarks(states) {
  const nodesByRemark = new Map();
  for (const state of states) for (const remark of describeRemarks(state)) nodesByRemark.set(remark, [...(nodesByRemark.get(remark) ?? []), state.node]);
  $("remarks").replaceChildren(...[...nodesByRemark].map(([remark, nodes]) => {
    const item = createElement("li");
    item.append(createElement("b", nodes.join(" ")), `: ${remark}`);
    return item;
  }));
}

function renderNodes(states) {
  const indexes = chooseIndexes(states), headings = data.has_logs ? ["Node", "Role", "Term", "Vote", "Commit index", "Last index", "Lag"] : ["Node", "Role"];
  const header = createElement("tr");
  header.append(...headings.map((text) => createElement("th", text)), ...indexes.map((index) => createElement("th", index ?? "…", "slot")));
  for (const cell of header.querySelectorAll("th")) cell.scope = "col";
  const [leader] = states.filter(({ role }) => role === "leader").sort((a, b) => b.term - a.term);
  const lag = (state) => (leader && state !== leader && [...leader.voters, ...leader.learners].includes(state.node) ? leader.last - matchIndex(state, leader) : "");
  const rows = states.map((state) => {
    const row = createElement("tr"), name = createElement("th", state.node);
    const role = state.outage && state.role !== "down" ? (data.has_logs ? `${roleName(state)}, ${state.outage.what}` : state.outage.what) : roleName(state);
    const figures = data.has_logs ? [role, state.term, state.voted_for, state.commit, state.last, lag(state)] : [role];
    name.scope = "row";
    row.append(name, ...figures.map((text) => createElement("td", text)), ...indexes.map((index) => renderSlot(state, index)));
    return row;
  });
  $("nodes").replaceChildren(header, ...rows);
}

/** Show what the leader believes about each follower, and the time left on the follower's own election timer. */
function renderFollowers(states) {
  const viewOf = (node) => latestAt(data.views[node], cursorTime, 0) ?? [0, null, {}];
  const [leader] = states.filter(({ role }) => role === "leader").sort((a, b) => b.term - a.term);
  const followers = leader ? viewOf(leader.node)[2] : {}, header = createElement("tr");
  header.append(...["Follower", "State", "Next index", "Match index", "Election timer"].map((text) => createElement("th", text)));
  for (const cell of header.children) cell.scope = "col";
  const rows = states.filter((state) => state !== leader).map(({ node, role, outage }) => {
    const row = createElement("tr"), name = createElement("th", node), [at, timer] = viewOf(node);
    const isStopped = timer === null || outage || ["down", "halted", "removed"].includes(role);
    const left = isStopped ? "" : `${Math.round(1000 * Math.max(at + timer - cursorTime, 0))} ms`;
    name.scope = "row";
    row.append(name, ...[...(Object.hasOwn(followers, node) ? followers[node] : ["", "", ""]), left].map((text) => createElement("td", text)));
    return row;
  });
  $("followers").replaceChildren(...(data.has_logs ? [header, ...rows] : []));
}

/** Draw the nodes on a circle. The half of a link that starts at a node shows what happens to that node's messages. */
function renderLinks(states) {
  const create = (tag, attributes, text = "") => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    element.textContent = text;
    return element;
  };
  const place = (node) => { const angle = (2 * Math.PI * NODES.indexOf(node)) / NODES.length; return [66 * Math.sin(angle), -66 * Math.cos(angle)]; };
  const [partitions, drops] = [activeFaults("partition"), activeFaults("drop")], cut = [];
  const lines = NODES.flatMap((source) => NODES.filter((target) => target !== source).map((target) => {
    const [[x1, y1], [x, y]] = [place(source), place(target)], isCut = hasLink(partitions, source, target);
    if (isCut) cut.push(`${source} to ${target}`);
    return create("line", { x1, y1, x2: (x1 + x) / 2, y2: (y1 + y) / 2, class: isCut ? "cut" : hasLink(drops, source, target) ? "drops" : "" });
  }));
  const circles = states.flatMap((state) => {
    const { node, outage } = state, role = roleName(state);
    const [x, y] = place(node), fit = node.length > 3 ? { textLength: 28, lengthAdjust: "spacingAndGlyphs" } : {};
    return [create("circle", { cx: x, cy: y, r: 16, class: outage ? "away" : ROLE_COLOURS[role] ?? "" }), create("text", { x, y, ...fit }, node)];
  });
  $("links").replaceChildren(...lines, ...circles);
  $("links").setAttribute("aria-label", cut.length ? `Cut links: ${cut.join(", ")}` : "No link is cut");
}

function renderCluster() {
  $("now").textContent = `${cursorTime.toFixed(4)} s`;
  const states = NODES.filter((node) => data.phases[node]).map((node) => stateAt(node, cursorTime));
  renderNodes(states);
  renderFollowers(states);
  renderRemarks(states);
  renderLinks(states);
}
