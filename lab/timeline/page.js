"use strict";
// The data includes user input, so it is only ever inserted as text, never as HTML.

const data = JSON.parse(document.getElementById("data").textContent);
const $ = (id) => document.getElementById(id);
const [NODES, END_SECONDS] = [data.nodes, data.end];
const LANE_HEIGHT = 74, AXIS_HEIGHT = 26, LABEL_WIDTH = 92; // pixels
const MAX_DRAWN_MESSAGES = 1500; // with more in view, only election and snapshot messages are drawn

const formatDuration = (seconds) => (seconds >= 1 ? `${seconds.toFixed(2)} s` : `${(seconds * 1000).toFixed(seconds < 0.02 ? 2 : 0)} ms`);
const messages = data.messages.map(([kind, source, target, sent, received, term, first, last, commit, yes, fsync]) =>
  ({ kind, source, target, sent, received, term, first, last, commit, yes, fsync }));
const ELECTION_KINDS = new Set(["ask", "would", "request", "vote", "newer", "take over"]);
const isAlwaysDrawn = (message) => ELECTION_KINDS.has(message.kind) || message.kind === "state";

// Return the name of the Raft rule that a message illustrates, and a sentence that describes the message.

function describeMessage(message) {
  const entries = message.first === message.last ? `entry ${message.first}` : `entries ${message.first} to ${message.last}`;
  switch (message.kind) {
    case "append":
      return message.last < message.first ? ["heartbeat", `${message.source} sends a heartbeat to ${message.target}`] : ["append", `${message.source} sends ${entries} to ${message.target}`];
    case "answer":
      if (!message.yes) return ["refusal", `${message.source} rejects entries from ${message.target} because their logs do not match`];
      return message.last ? ["answer", `${message.source} acknowledges entries up to ${message.last} to ${message.target}` + (message.fsync ? `; fsync took ${formatDuration(message.fsync)}` : "")]
        : ["heartbeat", `${message.source} sends a heartbeat response to ${message.target} while its disk write is in progress`];
    case "ask": return ["ask", `${message.source} has not heard from a leader, and sends a PreVote request for term ${message.term} to ${message.target}`];
    case "would": return ["would", `${message.source} ${message.yes ? "grants" : "rejects"} the PreVote request of ${message.target} for term ${message.term}`];
    case "request": return ["request", `${message.source} is a candidate, and sends a vote request for term ${message.term} to ${message.target}`];
    case "vote": return ["vote", `${message.source} votes for ${message.target} at term ${message.term}`];
    case "newer": return ["newer", `${message.source} notifies ${message.target} of the higher term ${message.term}`];
    case "take over": return ["take over", `${message.source} transfers leadership to ${message.target}`];
    case "state": return ["state", `${message.source} sends a chunk of its snapshot at index ${message.last} to ${message.target}`];
    case "read": return ["read", `${message.source} sends a ReadIndex request to ${message.target}`];
    default: return ["read", `${message.source} returns read index ${message.last} to ${message.target}`];
  }
}

const events = [];
const addEvent = (at, rule, text, quiet = false, message = null) => events.push({ at, rule, text, quiet, message });
for (const message of messages) {
  const [rule, text] = describeMessage(message);
  const delivery = message.received ? ` (arrives after ${formatDuration(message.received - message.sent)})` : " (never arrives)";
  addEvent(message.sent, rule, text + (message.received && message.received - message.sent < 0.05 ? "" : delivery), rule === "heartbeat" || (message.kind === "answer" && !message.fsync), message);
}
for (const [since, until, text] of data.faults) {
  addEvent(since, "fault", `Fault starts: ${text}`);
  if (until < END_SECONDS) addEvent(until, "fault", `Fault ends: ${text}`);
}
const leaders = new Set(data.leader ? [data.leader] : []);
for (const [at, node, term, leader] of data.turns) {
  if (leader === node) addEvent(at, "lead", `${node} becomes leader at term ${term}`);
  else if (leader) addEvent(at, "follow", `${node} becomes a follower of ${leader} at term ${term}`);
  else if (leaders.has(node)) addEvent(at, "alone", `${node} steps down`);
  else addEvent(at, "request", `${node} has no leader at term ${term}`);
  if (leader === node) leaders.add(node); else leaders.delete(node);
}
const entriesByLeaderAndIndex = new Map(data.entries.map((entry) => [`${entry[1]} ${entry[0]}`, entry]));
for (const [index, leader, logged, synced, committed] of data.entries) {
  const waited = committed - synced;
  let reason = `the disk write on ${leader} finished last`;
  if (synced === logged) reason = `a quorum of followers persisted it before ${leader}`;
  else if (waited > 0.00005) reason = `${leader} persisted it, and then waited ${formatDuration(waited)} for a quorum`;
  addEvent(committed, "commit", `Entry ${index} is committed: ${reason}`);
}
for (const [client, node, began, ended, entry] of data.writes) {
  if (!entry) { addEvent(ended, "failed", `Writer ${client} gets an error because ${node} could not commit its write, after ${formatDuration(ended - began)}`); continue; }
  const timings = entriesByLeaderAndIndex.get(`${node} ${entry}`);
  if (!timings) continue;
  const [, , logged, synced, committed] = timings;
  const parts = [["to be appended to the log", logged - began], ["for the leader's disk", synced - logged], ["for a quorum", committed - synced], ["to be applied", ended - committed]];
  const waits = parts.filter(([, time]) => time > (ended - began) / 50).map(([what, time]) => `${formatDuration(time)} ${what}`);
  addEvent(ended, "reply", `Writer ${client} gets a response from ${node} after ${formatDuration(ended - began)}: ${waits.join(", ")}`);
}
for (const [client, node, began, ended, entry] of data.reads) {
  addEvent(ended, entry ? "read" : "failed", `Reader ${client - 1000000} ${entry ? "gets a response" : "gets no response"} from ${node} after ${formatDuration(ended - began)}`, true);
}
events.sort((a, b) => a.at - b.at);

// Each node's role over time, as a list of spans.

const roles = new Map(NODES.map((node) => [node, []]));
{
  const changes = data.turns.map(([at, node, term, leader]) => ({ at, node, term, role: leader === node ? "leader" : "follower" }));
  for (const message of messages) if (message.kind === "request") changes.push({ at: message.sent, node: message.source, term: message.term, role: "candidate" });
  const term = (messages.find((message) => message.kind === "append") ?? { term: 0 }).term;
  const initialRoles = new Map(NODES.map((node) => [node, { at: 0, node, term, role: data.leader === node ? "leader" : "follower" }]));
  changes.sort((a, b) => a.at - b.at);
  for (const change of [...initialRoles.values(), ...changes]) {
    const spans = roles.get(change.node), previous = spans.at(-1);
    if (previous && previous.role === change.role && previous.term === change.term) continue;
    if (previous) previous.until = Math.max(change.at, 0);
    spans.push({ ...change, at: Math.max(change.at, 0), until: END_SECONDS });
  }
}
const outages = data.faults.filter(([, , text]) => /^(kill|pause) /.test(text)).flatMap(([since, until, text]) =>
  text.split(" ").slice(1).map((node) => ({ node, since, until, what: text.startsWith("kill") ? "killed" : "paused" })));

// The timeline canvas.

const canvas = $("line"), context = canvas.getContext("2d");
const view = { from: 0, to: END_SECONDS };
let cursorTime = 0, playing = 0, lastFrameTime = 0;
let drawnMessages = []; // for hit testing
const colours = new Map(); // cache: reading computed styles is slow
function colour(name) {
  if (!colours.has(name)) colours.set(name, getComputedStyle(document.documentElement).getPropertyValue(`--${name}`));
  return colours.get(name);
}
const timeToX = (time) => LABEL_WIDTH + ((time - view.from) / (view.to - view.from)) * (canvas.clientWidth - LABEL_WIDTH);
const nodeToY = (node) => AXIS_HEIGHT + NODES.indexOf(node) * LANE_HEIGHT + LANE_HEIGHT / 2;
const xToTime = (pixel) => view.from + ((pixel - LABEL_WIDTH) / (canvas.clientWidth - LABEL_WIDTH)) * (view.to - view.from);

/** Return the index of the first item whose `key` is at least `at`, by binary search. */
function lowerBound(sorted, at, key) {
  let low = 0, high = sorted.length;
  while (low < high) { const middle = (low + high) >> 1; if (sorted[middle][key] < at) low = middle + 1; else high = middle; }
  return low;
}

/** Return the canvas coordinates [fromX, fromY, toX, toY] of a message's line. */
function messageEndpoints(message) {
  const fraction = message.received ? 1 : 0.4; // a lost message's line stops partway
  return [timeToX(message.sent), nodeToY(message.source), timeToX(message.received || message.sent + (view.to - view.from) / 100), nodeToY(message.source) + (nodeToY(message.target) - nodeToY(message.source)) * fraction];
}

function draw() {
  const width = canvas.clientWidth, height = AXIS_HEIGHT + NODES.length * LANE_HEIGHT, scale = window.devicePixelRatio || 1;
  canvas.width = width * scale; canvas.height = height * scale; canvas.style.height = `${height}px`;
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.font = "12px system-ui, sans-serif";
  const fillSpan = (from, to, top, boxHeight, name) => {
    const left = Math.max(timeToX(from), LABEL_WIDTH), right = Math.min(timeToX(to), width);
    if (right <= left - 1) return;
    context.fillStyle = colour(name); context.fillRect(left, top, Math.max(right - left, 1), boxHeight);
  };
  for (const [since, until] of data.faults) fillSpan(since, until, AXIS_HEIGHT, height - AXIS_HEIGHT, "fault");
  for (const node of NODES) {
    const top = nodeToY(node) - LANE_HEIGHT / 2 + 4;
    fillSpan(view.from, view.to, top, LANE_HEIGHT - 8, "lane");
    for (const span of roles.get(node)) {
      if (span.role !== "follower") fillSpan(span.at, span.until, top, LANE_HEIGHT - 8, span.role);
      const left = Math.max(timeToX(span.at), LABEL_WIDTH), label = `${span.role}, term ${span.term}`;
      if (Math.min(timeToX(span.until), width) - left > context.measureText(label).width + 10) { context.fillStyle = colour("soft"); context.fillText(label, left + 5, top + 13); }
    }
    for (const outage of outages) if (outage.node === node) { fillSpan(outage.since, outage.until, top, LANE_HEIGHT - 8, "away"); if (timeToX(outage.until) - timeToX(outage.since) > 50) { context.fillStyle = colour("ink"); context.fillText(outage.what, Math.max(timeToX(outage.since), LABEL_WIDTH) + 5, top + LANE_HEIGHT / 2); } }
    context.fillStyle = colour("ink"); context.fillText(node, 2, nodeToY(node) + 4, LABEL_WIDTH - 8);
  }
  for (const [index, leader, logged, synced] of data.entries) if (synced > view.from && logged < view.to) fillSpan(logged, synced, nodeToY(leader) + 16, 6, "disk");
  for (const [, node, began, ended, entry] of data.writes) if (ended > view.from && began < view.to) fillSpan(began, ended, nodeToY(node) + 24, 6, entry ? "client" : "failed");
  // Messages are sorted by send time, and few stay in flight for more than three seconds.
  const begin = lowerBound(messages, view.from - 3, "sent"), end = lowerBound(messages, view.to, "sent");
  const visible = messages.slice(begin, end).filter((message) => (message.received || message.sent) >= view.from);
  const crowded = visible.length > MAX_DRAWN_MESSAGES;
  context.save(); context.beginPath(); context.rect(LABEL_WIDTH, AXIS_HEIGHT, width, height); context.clip();
  for (const message of visible) {
    if (crowded && !isAlwaysDrawn(message)) continue;
    if (message.kind === "answer" && message.fsync && message.last) fillSpan(message.sent - message.fsync, message.sent, nodeToY(message.source) + 16, 6, "disk");
    context.strokeStyle = colour(ELECTION_KINDS.has(message.kind) ? "vote" : message.kind === "state" || (message.kind === "append" && message.last >= message.first) ? "append" : "answer");
    context.setLineDash(message.received ? [] : [3, 4]);
    const [fromX, fromY, toX, toY] = messageEndpoints(message);
    context.lineWidth = listedEvents[selectedIndex]?.message === message ? 4 : 1;
    context.beginPath(); context.moveTo(fromX, fromY); context.lineTo(toX, toY); context.stroke();
  }
  drawnMessages = crowded ? visible.filter(isAlwaysDrawn) : visible;
  context.restore();
  const step = 10 ** Math.floor(Math.log10((view.to - view.from) / 4)), ticks = Math.floor((view.to - view.from) / step) > 12 ? step * 5 : step;
  context.fillStyle = colour("soft");
  for (let at = Math.ceil(view.from / ticks) * ticks; at <= view.to; at += ticks) {
    const digits = Math.max(0, -Math.floor(Math.log10(ticks) + 1e-9));
    context.fillRect(timeToX(at), AXIS_HEIGHT - 5, 1, 5); context.fillText(`${at.toFixed(digits)} s`, Math.min(timeToX(at) + 3, width - 45), AXIS_HEIGHT - 8);
  }
  context.fillStyle = colour("cursor"); context.fillRect(timeToX(cursorTime) - 1, 0, 2, height);
  $("hint").textContent = (crowded ? "Only election and snapshot messages are shown. Zoom in to see all messages. " : "") + (data.every > 1 ? `This run has too many entries to display, so only 1 in ${data.every} is shown.` : "");
}

// The event list, and the state of the nodes at the cursor.

let selectedIndex = -1, redrawPending = false;
const filterEvents = () => ($("quiet").checked ? events.filter((event) => !event.quiet) : events);
let listedEvents = filterEvents();

function renderEventList(index) {
  const from = Math.max(0, index - 12), items = listedEvents.slice(from, from + 60).map((event, offset) => {
    const item = document.createElement("li"), button = document.createElement("button"), when = document.createElement("time"), text = document.createElement("span");
    when.textContent = `${event.at.toFixed(4)} s`; text.textContent = event.text;
    button.append(when, text); button.onclick = () => selectEvent(from + offset);
    if (from + offset === index) button.setAttribute("aria-current", "true");
    item.append(button);
    return item;
  });
  $("events").replaceChildren(...items);
  const current = $("events").querySelector("[aria-current]");
  if (current) $("events").scrollTop = current.offsetTop - $("events").offsetTop - 120;
  const event = listedEvents[index];
  if (!event) return;
  const rule = data.rules[event.rule];
  $("rule").textContent = rule.text;
  $("source").hidden = false; $("source").href = rule.source; $("source").textContent = `Raft, section ${rule.section}`;
}

function renderNodeStates() {
  $("now").textContent = `${cursorTime.toFixed(4)} s`;
  const rows = NODES.map((node) => {
    const span = roles.get(node).findLast((item) => item.at <= cursorTime) || roles.get(node)[0];
    const outage = outages.find((item) => item.node === node && item.since <= cursorTime && cursorTime < item.until);
    let lastIndex = 0, commitIndex = 0;
    for (let at = lowerBound(messages, cursorTime + 1e-9, "sent") - 1, remaining = 4000; at >= 0 && remaining && !(lastIndex && commitIndex); at--, remaining--) {
      const message = messages[at];
      if (!lastIndex && message.source === node && (message.kind === "append" || (message.kind === "answer" && message.yes))) lastIndex = message.last;
      if (!commitIndex && message.kind === "append" && (message.source === node || (message.target === node && message.received && message.received <= cursorTime))) commitIndex = message.commit;
    }
    return [node, outage ? outage.what : `${span.role} at term ${span.term}`, lastIndex ? `last index: ${lastIndex}` : "", commitIndex ? `commit index: ${commitIndex}` : ""];
  });
  renderTable($("nodes"), rows);
}

function renderTable(element, rows) {
  element.replaceChildren(...rows.map((row) => { const line = document.createElement("tr"); line.append(...row.map((text) => { const cell = document.createElement("td"); cell.textContent = text; return cell; })); return line; }));
}

function scheduleRedraw() {
  if (redrawPending) return;
  redrawPending = true;
  requestAnimationFrame(() => { redrawPending = false; draw(); renderNodeStates(); });
}

function moveCursor(at) {
  cursorTime = Math.min(Math.max(at, 0), END_SECONDS);
  const duration = view.to - view.from;
  if (cursorTime < view.from || cursorTime > view.to) { view.from = Math.min(Math.max(cursorTime - duration / 5, 0), END_SECONDS - duration); view.to = view.from + duration; }
  scheduleRedraw();
}

function selectEvent(index) {
  if (!listedEvents.length) return;
  selectedIndex = Math.min(Math.max(index, 0), listedEvents.length - 1);
  moveCursor(listedEvents[selectedIndex].at);
  renderEventList(selectedIndex);
}

function selectAtPoint(left, top) {
  // Select the message nearest to the click, or else the next event in time.
  let nearest = null, minDistance = 7;
  for (const message of drawnMessages) {
    const [fromX, fromY, toX, toY] = messageEndpoints(message), [dx, dy] = [toX - fromX, toY - fromY];
    const fraction = Math.min(Math.max(((left - fromX) * dx + (top - fromY) * dy) / (dx ** 2 + dy ** 2), 0), 1);
    const distance = Math.hypot(left - fromX - fraction * dx, top - fromY - fraction * dy);
    if (distance < minDistance) [nearest, minDistance] = [message, distance];
  }
  let index = nearest ? listedEvents.findIndex((event) => event.message === nearest) : lowerBound(listedEvents, xToTime(left), "at");
  if (index < 0) { // the filter hides this message, so turn it off
    $("quiet").checked = false; listedEvents = filterEvents();
    index = listedEvents.findIndex((event) => event.message === nearest);
  }
  selectEvent(index);
}

/** Scale the visible time range by `factor`, keeping the time `around` at the same position. */
function zoom(factor, around = cursorTime) {
  const duration = Math.min(Math.max((view.to - view.from) * factor, 0.0005), END_SECONDS), fraction = (around - view.from) / (view.to - view.from);
  view.from = Math.min(Math.max(around - duration * (fraction >= 0 && fraction <= 1 ? fraction : 0.5), 0), END_SECONDS - duration);
  view.to = view.from + duration;
  scheduleRedraw();
}

function togglePlayback() {
  playing = playing ? 0 : 1; lastFrameTime = performance.now();
  $("play").textContent = playing ? "Stop" : "Play";
  if (playing) { if (cursorTime >= END_SECONDS) cursorTime = 0; requestAnimationFrame(tick); }
}

/** Advance playback by one animation frame. */
function tick(clock) {
  if (!playing) return;
  moveCursor(cursorTime + ((clock - lastFrameTime) / 1000) * Number($("speed").value)); lastFrameTime = clock;
  const index = lowerBound(listedEvents, cursorTime, "at") - 1;
  if (index >= 0 && index !== selectedIndex) { selectedIndex = index; renderEventList(index); }
  if (cursorTime >= END_SECONDS) togglePlayback(); else requestAnimationFrame(tick);
}

$("play").onclick = togglePlayback;
$("next").onclick = () => selectEvent(selectedIndex + 1);
$("back").onclick = () => selectEvent(selectedIndex - 1);
$("larger").onclick = () => zoom(0.5);
$("smaller").onclick = () => zoom(2);
$("whole").onclick = () => { view.from = 0; view.to = END_SECONDS; scheduleRedraw(); };
$("quiet").onchange = () => { listedEvents = filterEvents(); selectEvent(lowerBound(listedEvents, cursorTime, "at")); };
canvas.onwheel = (event) => { event.preventDefault(); zoom(event.deltaY > 0 ? 1.25 : 0.8, xToTime(event.offsetX)); };
let drag = null;
canvas.onpointerdown = (event) => { drag = { x: event.offsetX, from: view.from, moved: false }; canvas.setPointerCapture(event.pointerId); };
canvas.onpointermove = (event) => {
  if (!drag) return;
  const duration = view.to - view.from, shift = ((drag.x - event.offsetX) / (canvas.clientWidth - LABEL_WIDTH)) * duration;
  drag.moved = drag.moved || Math.abs(event.offsetX - drag.x) > 3;
  if (drag.moved) { view.from = Math.min(Math.max(drag.from + shift, 0), END_SECONDS - duration); view.to = view.from + duration; scheduleRedraw(); }
};
canvas.onpointerup = (event) => { if (drag && !drag.moved) selectAtPoint(event.offsetX, event.offsetY); drag = null; };
const KEY_BINDINGS = { " ": togglePlayback, ArrowRight: $("next").onclick, ArrowLeft: $("back").onclick, "+": $("larger").onclick, "-": $("smaller").onclick, 0: $("whole").onclick };
addEventListener("keydown", (event) => {
  if (event.target.closest("button, select, input, a, summary") || event.ctrlKey || event.metaKey || event.altKey) return;
  if (KEY_BINDINGS[event.key]) { event.preventDefault(); KEY_BINDINGS[event.key](); }
});
addEventListener("resize", scheduleRedraw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => { colours.clear(); scheduleRedraw(); });

$("title").textContent = data.title;
$("measures").replaceChildren(...data.measures.map(([name, value, text]) => { const item = document.createElement("span"), figure = document.createElement("b"); figure.textContent = value; item.title = text; item.append(`${name} `, figure); return item; }));
$("wrong").textContent = data.wrong.join("\n");
$("experiment").textContent = data.experiment;
renderTable($("settings"), data.settings);
selectEvent(lowerBound(listedEvents, data.faults.length ? data.faults[0][0] : 0, "at"));
