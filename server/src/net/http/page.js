// Draws page.json. Keys and arguments come from clients, so they only ever become text nodes.
"use strict";

const REFRESH_MS = 2000;
const TIMEOUT_MS = 4000;
const COLOURS = 5;
const SHORTEST_CHART_SECONDS = 60;
const HIT_RATE_SECONDS = 60;
const MAX_COMMAND_CHARS = 200;
const SLOTS = 16384;
const LEAST_LABELLED_SLOTS = 600;
const MAX_CHANGES = 6;
// A node that has just started has no links yet, and takes the others for lost.
const LINKING_SECONDS = 2;
// With more Regions than this the table scrolls, so those in trouble come first.
const MAX_REGIONS_IN_ORDER = 12;
const TONES = { "up to date": "good", "catching up": "warn", "in election": "", "no answer": "bad", removed: "bad" };

// The figures with which the next ones are compared.
let shown = null;
// The nodes that have been away or behind, and have not caught up since.
const awaited = new Set();
// A busy or silent Region has no figures, so the last totals stand in.
const lastTotals = {};

function element(tag, className, ...children) {
  const made = document.createElement(tag);
  made.className = className;
  made.append(...children);
  return made;
}

function svgElement(tag, attributes) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  Object.entries(attributes).forEach(([name, value]) => made.setAttribute(name, value));
  return made;
}

function coloured(made, index) {
  made.style.setProperty("--series", `var(--series-${index % COLOURS})`);
  return made;
}

function fill(id, children, otherwise) {
  document.getElementById(id).replaceChildren(...(children.length ? children : [otherwise]));
}

function withUnit(step, units) {
  return (value) => {
    let unit = 0;
    for (; value >= step && unit < units.length - 1; unit++) value /= step;
    return Number(value.toPrecision(3)) + units[unit];
  };
}

const asCount = withUnit(1000, ["", " k", " M"]);
const asBytes = withUnit(1024, [" B", " KB", " MB", " GB", " TB"]);
const asTime = withUnit(1000, [" µs", " ms", " s"]);

function table(headings, rows) {
  const row = (tag, cells) => element("tr", "", ...cells.map((cell) => element(tag, "", cell ?? "–")));
  return element("table", "", row("th", headings), ...rows.map((cells) => row("td", cells)));
}

function legend(texts) {
  return element("p", "legend", ...texts.map((text, index) => coloured(element("span", "", text), index)));
}

// Each series is a name and its values, the newest first. NaN leaves a gap.
function chart(series, format) {
  const seconds = Math.max(SHORTEST_CHART_SECONDS, ...series.map(([, values]) => values.length));
  const top = Math.max(1, ...series.flatMap(([, values]) => values.filter(Number.isFinite)));
  const labels = series.map(([name, [newest]]) => `${name} ${Number.isFinite(newest) ? format(newest) : "–"}`);
  const svg = svgElement("svg", { viewBox: `0 0 ${seconds} 100`, preserveAspectRatio: "none", role: "img", "aria-label": labels.join(", ") });
  series.forEach(([, values], index) => {
    const step = (value, age) => `${Number.isFinite(values[age - 1]) ? "L" : "M"}${seconds - age} ${100 - (100 * value) / top}h0`;
    const d = values.map((value, age) => (Number.isFinite(value) ? step(value, age) : "")).join("");
    svg.append(coloured(svgElement("path", { d }), index));
  });
  const axis = element("p", "axis faint", element("span", "", `${seconds} s ago`), element("span", "", "now"));
  return [element("p", "faint", format(top)), svg, axis, legend(labels)];
}

function drawCharts({ histories, stages, node }) {
  const length = Math.max(...histories.map((history) => history.commands.length));
  const sum = (columnOf) => Array.from({ length }, (_, age) => histories.reduce((all, history) => all + (columnOf(history)[age] ?? 0), 0));
  const mean = (columnOf, counts) => sum(columnOf).map((total, age) => total / counts[age]);
  const [commands, reads, writes] = ["commands", "reads", "writes"].map((name) => sum((history) => history[name]));
  fill("requests", chart([["all", commands], ["writes", writes], ["reads", reads]], asCount));
  fill("writes", chart(stages.map((name, at) => [name, mean((history) => history.stagesUs[at], writes)]), asTime));
  fill("reads", chart([["reads", mean((history) => history.readsUs, reads)]], asTime));
  const lookups = Object.entries({ "hits in memory": "memoryHits", "hits on disk": "diskHits", misses: "misses" });
  fill("lookups", chart(lookups.map(([label, name]) => [label, sum((history) => history[name])]), asCount));
  const processes = histories.map((history) => [`node ${history.node}:`, history.resident]);
  fill("memory", chart([...processes, [`data on node ${node}:`, histories.find((history) => history.node === node).used]], asBytes));
}

function drawTotals({ totals, histories, node }) {
  const tile = (title, figure, note) => element("section", "", element("h2", "", title), element("p", "figure", figure), element("p", "faint", note));
  const ofData = (title, name, format, note) => {
    const value = (lastTotals[name] = totals[name] ?? lastTotals[name]);
    return tile(title, value === undefined ? "–" : format(value), totals[name] === null ? "last known value" : note);
  };
  const recent = (name) => histories.flatMap((history) => history[name].slice(0, HIT_RATE_SECONDS)).reduce((all, count) => all + count, 0);
  const hits = recent("memoryHits") + recent("diskHits");
  const lookups = hits + recent("misses");
  fill("totals", [
    ofData("Keys", "keys", asCount, "in all databases"),
    ofData("Memory", "memory", asBytes, `for one replica of the data${totals.maxmemory ? `; limit ${asBytes(totals.maxmemory)} per node` : ""}`),
    tile("Disk", asBytes(totals.disk), `on node ${node}, including the Raft log; ${asBytes(totals.freeDisk)} free`),
    tile("Hit rate", lookups ? `${((100 * hits) / lookups).toFixed(1)} %` : "–", `${asCount(lookups)} lookups in the last minute`),
  ]);
}

function drawHeaviest(id, figures) {
  const by = (measure, format) => table([`By ${measure}`, "Per second", "Share"], figures[id][measure].map((load) => [
    element("code", "", load.name),
    format((1000 * load[measure]) / Math.max(1000, figures.hotMs)),
    `${((100 * load[measure]) / figures.total[measure]).toFixed(1)} %`,
  ]));
  const tables = Object.entries({ requests: asCount, bytes: asBytes }).filter(([measure]) => figures[id][measure].length);
  fill(id, tables.map((args) => by(...args)), element("p", "faint", figures.total.requests ? "None has a significant share of the load." : "No requests."));
}

function drawCrossing({ crossing: { hotMs, total, keys } }) {
  const perSecond = (requests) => asCount((1000 * requests) / Math.max(1000, hotMs));
  document.getElementById("crossing").parentElement.hidden = !total.requests;
  fill("crossed", [`${perSecond(total.requests)} per second, last ${Math.round(hotMs / 1000)} s`]);
  const rows = keys.requests.map((key) => [element("code", "", key.name), perSecond(key.requests)]);
  fill("crossing", rows.length ? [table(["Keys that would benefit from a hash tag", "Per second"], rows)] : [], element("p", "faint", "No key has a significant share of these transactions."));
}

function drawBuilding({ building }) {
  document.getElementById("building").parentElement.hidden = !building.length;
  const rows = building.map(({ node, indexes, percent }) => [`node ${node}`, asCount(indexes), `${percent} %`]);
  fill("building", [table(["", "Indexes", "Progress of the slowest index"], rows)]);
}

function drawStreams({ streams }) {
  document.getElementById("streams").parentElement.hidden = !streams.length;
  const rows = streams.map(({ stream, db, prefix, maxlen, figures, outboxBytes }) => {
    const [length, lag, ...losses] = figures ?? Array(4).fill(null);
    const shown = (count, tone) => element("span", count ? tone : "", count === null ? "–" : asCount(count));
    const counts = [shown(length, ""), shown(lag, 2 * lag > maxlen ? "warn" : ""), ...losses.map((count) => shown(count, "bad"))];
    return [element("code", "", stream), `${db}`, element("code", "", prefix), asCount(maxlen), ...counts, asBytes(outboxBytes)];
  });
  fill("streams", [table(["Stream", "Database", "Prefix", "MAXLEN", "Length", "Lag", "Trimmed unread", "Dropped", "In outboxes"], rows)]);
}

function slowCommand(slow, stages) {
  const words = slow.args.join(" ");
  const command = words.length > MAX_COMMAND_CHARS ? `${words.slice(0, MAX_COMMAND_CHARS)}…` : words;
  const origin = [new Date(slow.unixMs).toLocaleString(), `user ${slow.user}`, slow.name, slow.address, `node ${slow.node}`];
  if (slow.batch > 1) origin.push(`one of ${slow.batch} commands in the same batch`);
  const details = element("details", "",
    element("summary", "", element("small", "", new Date(slow.unixMs).toLocaleTimeString()), " ", element("b", "", asTime(slow.us)), " ", element("code", "", command)),
    element("p", "faint", origin.filter(Boolean).join(" · ")));
  if (slow.stagesUs.length) {
    const parts = slow.stagesUs.map((us, index) => {
      const part = coloured(element("span", ""), index);
      part.style.flexGrow = us;
      return part;
    });
    details.append(element("div", "bar", ...parts), legend(stages.map((name, at) => `${name} ${asTime(slow.stagesUs[at])}`)));
  }
  return details;
}

// The list stands still while somebody reads an entry.
function drawSlowLog({ slow, stages }) {
  if (document.querySelector("#slow [open]")) return;
  fill("slow", slow.map((command) => slowCommand(command, stages)), element("p", "faint", "No slow commands."));
}

// Role and lag are those of the Root. In a sharded cluster its lag says little: the state covers all Regions.
function drawMembers({ members, sharding }) {
  const row = ({ node, address, version, role, state, lag, clients, upSeconds, encryptedTo, unencryptedTo }) => {
    const links = unencryptedTo.length > 0 ? `not encrypted to node ${unencryptedTo.join(", ")}` : encryptedTo.length > 0 && "links encrypted";
    const notes = [version && `v${version}`, links, upSeconds !== null && `up ${upSeconds}\u00a0s`].filter(Boolean).join(" · ");
    const name = element("span", "", element("b", "", node), " ", address ?? "", " ", element("small", "", notes));
    return [name, role === "leader" ? element("b", "", role) : role, element("span", TONES[state] ?? "", state), ...(sharding ? [] : [lag]), clients];
  };
  fill("members", [table(["Node", ...(sharding ? ["Root Region role", "State"] : ["Role", "State", "Lag"]), "Clients"], members.map(row))]);
}

// What has happened between two sets of figures, as pairs of a tone and a sentence.
function changes(before, now) {
  const found = [];
  for (const { node, state, leads, upSeconds } of now.members) {
    const was = before.members.find((member) => member.node === node);
    const hasRestarted = upSeconds !== null && upSeconds < (was?.upSeconds ?? Infinity);
    const isBack = was && state !== "no answer" && (was.state === "no answer" || hasRestarted);
    if (!was) found.push(["good", `Node ${node} has joined.`]);
    if (isBack) found.push(["good", `Node ${node} is reachable again.`]);
    if (state === "no answer" && was?.state !== state) found.push(["bad", `Node ${node} is not responding.`]);
    if (isBack || state === "catching up" || was?.state === "catching up") awaited.add(node);
    if (state === "up to date" && awaited.delete(node)) found.push(["good", `Node ${node} has caught up.`]);
    if (leads && !was?.leads && !now.sharding) found.push(["", `Node ${node} is now the leader.`]);
    const isNew = ({ id, leader }) => leader === node && before.sharding?.regions.find((region) => region.id === id)?.leader !== node;
    const ids = now.sharding?.regions.filter(isNew).map(({ id }) => id) ?? [];
    if (ids.length) found.push(["", `Node ${node} is now the leader of Region${ids.length > 1 ? "s" : ""} ${ids.join(", ")}.`]);
  }
  const gone = before.members.filter(({ node }) => !now.members.some((member) => member.node === node));
  // A loss is the cause of the elections beside it.
  return [...found.filter(([tone]) => tone), ...found.filter(([tone]) => !tone), ...gone.map(({ node }) => ["", `Node ${node} was removed.`])];
}

function drawChanges(figures) {
  const own = figures.members.find(({ node }) => node === figures.node);
  if ((own?.upSeconds ?? Infinity) < LINKING_SECONDS) return;
  const list = document.getElementById("changes");
  const time = new Date().toLocaleTimeString();
  const lines = (shown ? changes(shown, figures) : []).map(([tone, text]) => element("p", tone, element("span", "faint", time), " ", text));
  list.replaceChildren(...[...list.children, ...lines].slice(-Math.max(MAX_CHANGES, lines.length)));
  list.parentElement.hidden = !list.children.length;
  shown = figures;
}

// Problems that have the same advice stand together.
function drawFindings({ findings }) {
  const article = (advice) => element("article", "",
    ...findings.filter((found) => found.advice === advice).map(({ tone, problem }) => element("p", tone, problem)),
    element("p", "faint", advice));
  fill("findings", [...new Set(findings.map(({ advice }) => advice))].map(article), element("p", "good", "No problem was found."));
}

// The golden angle keeps the colours of neighbouring ids apart.
function inColourOf(region, made) {
  made.style.setProperty("--series", `oklch(0.74 0.12 ${(110 + region * 137.5) % 360})`);
  return made;
}

function slotBlock([first, last], region, className) {
  const slots = last - first + 1;
  const block = element("span", className, slots >= LEAST_LABELLED_SLOTS && !className ? region : "");
  Object.assign(block.style, { left: `${(100 * first) / SLOTS}%`, width: `${(100 * slots) / SLOTS}%` });
  block.title = `slots ${first}-${last}, ${className} in Region ${region}`;
  return inColourOf(region, block);
}

// A lane for each node shows the slots that it leads. Slots on their way there are hatched.
function slotLanes({ regions, moves }, members) {
  const blocks = ({ id, ranges }) => [
    ...ranges.map((range) => slotBlock(range, id, "")),
    ...moves.filter((move) => move.target === id).flatMap((move) => move.ranges.map((range) => slotBlock(range, id, "arriving"))),
  ];
  const nodes = new Set([...members.map(({ node }) => node), ...regions.filter(({ slots }) => slots).map(({ leader }) => leader)]);
  const lanes = [...nodes].flatMap((node) => [
    element("span", node ? "" : "bad", node ? `node ${node}` : "no leader"),
    element("div", "lane", ...regions.filter(({ leader }) => leader === node).flatMap(blocks)),
  ]);
  const axis = element("p", "axis faint", element("span", "", "slot 0"), element("span", "", SLOTS - 1));
  return element("div", "lanes", ...lanes, element("span", ""), axis);
}

function copyMark(text, state, leads) {
  return Object.assign(element("span", `copy ${leads ? "leads" : TONES[state]}`, text), { title: leads ? "leader" : state });
}

function regionRow({ id, leader, copies, slots, keys, memory, disk }) {
  const marks = copies.map(({ node, state }) => copyMark(node, state, node === leader));
  return [
    element("p", "legend", inColourOf(id, element("span", "", id === 1 ? "1 (Root)" : id))),
    element("p", "copies", ...marks, leader ? "" : element("span", "bad", "no leader")),
    slots, keys && asCount(keys), memory && asBytes(memory), disk && asBytes(disk),
  ];
}

function drawSharding({ sharding, members }) {
  document.getElementById("sharding").parentElement.hidden = !sharding;
  if (!sharding) return;
  const progress = ({ text, percent }) => element("p", "", text, Object.assign(element("progress", ""), { max: 100, value: percent }));
  const trouble = ({ leader, copies }) => (leader ? copies.filter(({ state }) => state !== "up to date").length : members.length + 1);
  const regions = [...sharding.regions];
  if (regions.length > MAX_REGIONS_IN_ORDER) regions.sort((one, other) => trouble(other) - trouble(one));
  const isMoving = sharding.percent !== null;
  fill("balance", [isMoving ? "" : element("span", regions.some(trouble) ? "warn" : "", sharding.text)]);
  fill("regions", [
    element("p", "copies", copyMark("leader", "", true), copyMark("follower", "up to date"), copyMark("catching up", "catching up"), copyMark("missing", "no answer")),
    table(["Region", "Replicas on nodes", "Slots", "Keys", "Memory", "Disk"], regions.map(regionRow)),
  ]);
  fill("slots", [
    isMoving ? progress(sharding) : element("p", "faint", "Slots by leader node, coloured by Region"),
    slotLanes(sharding, members),
    ...sharding.moves.map((move) => inColourOf(move.target, progress(move))),
  ]);
}

function drawHeadline({ tone, text }) {
  const headline = document.getElementById("headline");
  Object.assign(headline, { className: `wide ${tone}`, hidden: false });
  // A screen reader repeats it at each assignment.
  if (headline.textContent !== text) headline.textContent = text;
}

// The playground's link adds what its clients have counted.
function drawPlayground(writes) {
  const className = `wide ${writes?.includes("lost 0,") ? "good" : "bad"}`;
  Object.assign(document.getElementById("playground"), { className, hidden: !writes, textContent: `Playground writes: ${writes}` });
}

function draw(figures) {
  drawHeadline(figures.headline);
  drawTotals(figures);
  drawFindings(figures);
  drawChanges(figures);
  drawMembers(figures);
  drawSharding(figures);
  drawCharts(figures);
  drawHeaviest("clients", figures);
  drawHeaviest("keys", figures);
  drawCrossing(figures);
  drawBuilding(figures);
  drawStreams(figures);
  document.querySelectorAll(".window").forEach((label) => label.replaceChildren(`sampled, last ${Math.round(figures.hotMs / 1000)} s`));
  drawSlowLog(figures);
}

function showState(text, isStale) {
  fill("state", [element("span", isStale ? "bad" : "faint", text)]);
  document.querySelector("main").classList.toggle("stale", isStale);
}

async function refresh() {
  try {
    // fetch refuses an address with a password in it, which the page's own may have.
    const response = await fetch(new URL("page.json", location.origin + location.pathname), { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) return showState(await response.text(), true);
    const figures = await response.json();
    draw(figures);
    drawPlayground(response.headers.get("Playground-Writes"));
    showState(`Reported by node ${figures.node} at ${new Date().toLocaleTimeString()}`, false);
  } catch (error) {
    showState(`This node is not responding (${error.message}). Try another node.`, true);
    if (!shown) return;
    const others = shown.members.length > 1 ? " The other nodes may still be available: check their status pages." : "";
    drawHeadline({ tone: "bad", text: `Node ${shown.node}, which serves this page, is not responding.${others}` });
    drawChanges({ ...shown, members: shown.members.map((it) => (it.node === shown.node ? { ...it, state: "no answer" } : it)) });
  }
}

async function keepFresh() {
  if (!document.hidden && !document.getElementById("pause").checked) await refresh();
  setTimeout(keepFresh, REFRESH_MS);
}

keepFresh();
