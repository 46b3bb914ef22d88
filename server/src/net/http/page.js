// Draws page.json. Keys and arguments come from clients, so they only ever become text nodes.
"use strict";

const REFRESH_MS = 2000;
const TIMEOUT_MS = 4000;
const COLOURS = 5;
const SHORTEST_CHART_SECONDS = 60;
const MAX_COMMAND_CHARS = 200;
const SLOTS = 16384;
const LEAST_LABELLED_SLOTS = 600;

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
  const processes = histories.map((history) => [`node ${history.node}:`, history.resident]);
  fill("memory", chart([...processes, [`data on node ${node}:`, histories.find((history) => history.node === node).used]], asBytes));
}

function drawHeaviest(id, figures) {
  const by = (measure, format) => table([`by ${measure}`, "per second", "share"], figures[id][measure].map((load) => [
    element("code", "", load.name),
    format((1000 * load[measure]) / Math.max(1000, figures.hotMs)),
    `${Math.round((100 * load[measure]) / figures.total[measure])} %`,
  ]));
  fill(id, figures[id].requests.length ? [by("requests", asCount), by("bytes", asBytes)] : [], element("p", "faint", "No requests."));
}

function slowCommand(slow, stages) {
  const words = slow.args.join(" ");
  const command = words.length > MAX_COMMAND_CHARS ? `${words.slice(0, MAX_COMMAND_CHARS)}…` : words;
  const origin = [new Date(slow.unixMs).toLocaleString(), `user ${slow.user}`, slow.name, slow.address, `node ${slow.node}`];
  if (slow.batch > 1) origin.push(`one of ${slow.batch} commands that ran together`);
  const article = element("article", "",
    element("p", "", element("b", "", asTime(slow.us)), " ", element("code", "", command)),
    element("p", "faint", origin.filter(Boolean).join(" · ")));
  if (slow.stagesUs.length) {
    const parts = slow.stagesUs.map((us, index) => {
      const part = coloured(element("span", ""), index);
      part.style.flexGrow = us;
      return part;
    });
    article.append(element("div", "bar", ...parts), legend(stages.map((name, at) => `${name} ${asTime(slow.stagesUs[at])}`)));
  }
  return article;
}

function memberRow({ node, address, version, role, lag, clients }) {
  const name = element("span", "", element("b", "", node), " ", address ?? "", " ", element("small", "", version ? `v${version}` : ""));
  return [name, element("span", { leader: "good", "no answer": "bad" }[role] ?? "", role), lag, clients];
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
  const nodes = new Set([...members.map(({ node }) => node), ...regions.map(({ leader }) => leader)]);
  const lanes = [...nodes].flatMap((node) => [
    element("span", node ? "" : "bad", node ? `node ${node}` : "no leader"),
    element("div", "lane", ...regions.filter(({ leader }) => leader === node).flatMap(blocks)),
  ]);
  const axis = element("p", "axis faint", element("span", "", "slot 0"), element("span", "", SLOTS - 1));
  return element("div", "lanes", ...lanes, element("span", ""), axis);
}

function drawSharding({ sharding, members }) {
  document.getElementById("sharding").parentElement.hidden = !sharding;
  if (!sharding) return;
  const progress = ({ text, percent }) => element("p", "", text, Object.assign(element("progress", ""), { max: 100, value: percent }));
  const row = ({ id, leader, slots, keys, memory, disk }) => [
    element("p", "legend", inColourOf(id, element("span", "", `Region ${id}`))),
    leader ? `node ${leader}` : element("span", "bad", "none"),
    slots, keys && asCount(keys), memory && asBytes(memory), disk && asBytes(disk),
  ];
  fill("sharding", [
    sharding.percent === null ? element("p", "good", sharding.text) : progress(sharding),
    slotLanes(sharding, members),
    ...sharding.moves.map((move) => inColourOf(move.target, progress(move))),
    table(["", "leader", "slots", "keys", "memory", "disk"], sharding.regions.map(row)),
  ]);
}

function draw(figures) {
  const finding = ({ problem, advice }) => element("article", "", element("p", "bad", problem), element("p", "faint", advice));
  fill("findings", figures.findings.map(finding), element("p", "good", "No problem was found."));
  fill("members", [table(["node", "role", "lag", "clients"], figures.members.map(memberRow))]);
  drawSharding(figures);
  drawCharts(figures);
  drawHeaviest("clients", figures);
  drawHeaviest("keys", figures);
  document.querySelectorAll(".window").forEach((label) => label.replaceChildren(`sampled, last ${Math.round(figures.hotMs / 1000)} s`));
  fill("slow", figures.slow.map((slow) => slowCommand(slow, figures.stages)), element("p", "faint", "No command was slow."));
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
    showState(`as node ${figures.node} sees it at ${new Date().toLocaleTimeString()}`, false);
  } catch (error) {
    showState(`This node does not answer (${error.message}). Try another one.`, true);
  }
}

async function keepFresh() {
  if (!document.hidden && !document.getElementById("pause").checked) await refresh();
  setTimeout(keepFresh, REFRESH_MS);
}

keepFresh();
