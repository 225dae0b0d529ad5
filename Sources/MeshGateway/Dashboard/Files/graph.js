// Draws a flow's graph in columns from left to right, or for a narrow place from top to bottom.

import { absent, api, url } from "./api.js";
import { h, svg } from "./dom.js";
import * as format from "./format.js";
import { stateName, tone } from "./widgets.js";

const [HEIGHT, ROW, GAP, MARGIN, LETTER] = [34, 56, 26, 16, 7.3];
const caption = (node) => format.clip(node.label, node.step ? 24 : 18);
const widthOf = (node) => caption(node).length * LETTER + (node.step ? 38 : 22);
const edgeCaption = (edge) => format.clip(edge.label, 14);

/** Gives each node a column after those that lead to it, and a free row near them. Edges that go back are loops. */
function layout({ nodes, edges }) {
  const boxes = nodes.map((node) => ({ column: 0, width: widthOf(node) }));
  const columns = [];
  const isFree = (column, row) => !columns[column]?.rows.has(row);
  const take = (column, row) => (columns[column] ??= { rows: new Set(), width: 0, gap: GAP }).rows.add(row);
  boxes.forEach((box, index) => {
    const incoming = edges.filter((edge) => edge.to === index && edge.from < index);
    box.column = Math.max(0, ...incoming.map((edge) => boxes[edge.from].column + 1));
    box.row = incoming.length ? Math.min(...incoming.map((edge) => boxes[edge.from].row)) : 0;
    while (!isFree(box.column, box.row)) box.row++;
    take(box.column, box.row);
    const column = columns[box.column];
    column.width = Math.max(column.width, box.width);
    column.gap = Math.max(column.gap, ...incoming.map((edge) => (edge.label ? edgeCaption(edge).length * 6 + 34 : 0)));
  });
  // An edge that skips columns runs along a row that is free in all of them.
  const lanes = edges.map(({ from, to }) => {
    const skipped = [...columns.keys()].slice(boxes[from].column + 1, boxes[to].column);
    let row = boxes[from].row;
    while (to > from && !skipped.every((column) => isFree(column, row))) row++;
    if (to > from) for (const column of skipped) take(column, row);
    return row;
  });
  let x = MARGIN - GAP;
  for (const column of columns) {
    column.x = x + column.gap;
    x = column.x + column.width;
  }
  const top = MARGIN + HEIGHT / 2 + (edges.some((edge) => edge.to <= edge.from) ? 30 : 0);
  for (const box of boxes) Object.assign(box, { ...columns[box.column], y: top + box.row * ROW });
  const rows = Math.max(...columns.flatMap((column) => [...column.rows]));
  return {
    boxes, columns, laneRows: lanes, lanes: lanes.map((row) => top + row * ROW),
    width: x + MARGIN, height: top + rows * ROW + HEIGHT / 2 + MARGIN,
  };
}

function arrow(edge, lane, { boxes, columns }, isTaken) {
  const [from, to] = [boxes[edge.from], boxes[edge.to]];
  let path, head, label;
  if (edge.to <= edge.from) {
    const [start, end, y] = [from.x + from.width + 8, to.x + to.width / 2, MARGIN + 8];
    path = `M${start - 8} ${from.y - 8}q8 0 8-8V${y + 8}q0-8-8-8H${end + 8}q-8 0-8 8V${to.y - HEIGHT / 2 - 5}`;
    head = `M${end} ${to.y - HEIGHT / 2}l-4-7h8z`;
    label = { x: (start + end) / 2, y: y - 5, "text-anchor": "middle" };
  } else {
    const turn = (x, y1, y2) => `C${x + 12} ${y1} ${x + 8} ${y2} ${x + 20} ${y2}`;
    const [start, last] = [from.x + from.width, columns[to.column - 1]];
    path = `M${start} ${from.y}` + (to.column > from.column + 1
      ? `${turn(start, from.y, lane)}H${last.x + last.width}${turn(last.x + last.width, lane, to.y)}`
      : turn(start, from.y, to.y)) + `H${to.x - 5}`;
    head = `M${to.x} ${to.y}l-7-4v8z`;
    label = to.column > from.column + 1 ? { x: start + 22, y: lane - 6 } : { x: to.x - 10, y: to.y - 6, "text-anchor": "end" };
  }
  return svg("g.edge", { class: isTaken && "taken" },
    svg("path", { d: path }), svg("path.head", { d: head }), edge.label && svg("text", label, edgeCaption(edge)));
}

function vertex(node, { x, y, width }, state) {
  const description = `${node.label}${state ? `: ${stateName(state.status)}` : ""}`;
  return svg("g.vertex", {
    class: `${node.step ? "task" : "control"} ${state ? `reached ${tone(state.status)}` : ""}`,
    transform: `translate(${x} ${y})`, role: "img", "aria-label": description,
  },
  svg("title", description),
  svg("rect", { y: -HEIGHT / 2, width, height: HEIGHT, rx: node.step ? 7 : HEIGHT / 2 }),
  node.step && svg("circle", { cx: 14, r: 4 }),
  svg("text", { x: width / 2 + (node.step ? 8 : 0), y: 4 }, caption(node)),
  state?.count > 1 && svg("text.times", { x: width - 10, y: -HEIGHT / 2 - 4 }, `×${state.count}`));
}

const layouts = new WeakMap();

/** `states` has the progress of a run, by node. */
export function drawGraph(graph, states = new Map()) {
  if (!layouts.has(graph)) layouts.set(graph, layout(graph));
  const plan = layouts.get(graph);
  const isTaken = ({ from, to }) => to > from && states.has(to) && ["completed", "failed", "timed out"].includes(states.get(from)?.status);
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": "Graph of the flow" },
    svg("svg.graph", {
      viewBox: `0 0 ${plan.width} ${plan.height}`, style: { maxWidth: `${plan.width}px`, minWidth: `${plan.width * 0.7}px` },
    },
    graph.edges.map((edge, index) => arrow(edge, plan.lanes[index], plan, isTaken(edge))),
    graph.nodes.map((node, index) => vertex(node, plan.boxes[index], states.get(index)))));
}

/** The same plan with rows and columns exchanged. */
export function drawGraphDownward(graph) {
  const { boxes, laneRows } = layout(graph);
  const [STEP, half] = [HEIGHT + 38, HEIGHT / 2];
  const widths = graph.nodes.map(widthOf);
  const tracks = Array.from({ length: Math.max(...laneRows, ...boxes.map((box) => box.row)) + 1 }, (_, row) =>
    Math.max(70, ...widths.filter((_, index) => boxes[index].row === row)) + 20);
  const left = MARGIN + (graph.edges.some((edge) => edge.to <= edge.from) ? 30 : 0);
  const middle = (row) => tracks.slice(0, row).reduce((sum, width) => sum + width, left) + tracks[row] / 2;
  const places = boxes.map(({ row, column }, index) =>
    ({ center: middle(row), x: middle(row) - widths[index] / 2, y: MARGIN + half + column * STEP, width: widths[index] }));
  const arrows = graph.edges.map((edge, index) => {
    const [from, to] = [places[edge.from], places[edge.to]];
    const part = (path, head, label) => svg("g.edge", svg("path", { d: path }), svg("path.head", { d: head }),
      edge.label && svg("text", label, edgeCaption(edge)));
    if (edge.to <= edge.from) {
      return part(`M${from.x} ${from.y + 6}H${MARGIN + 8}q-8 0-8-8V${to.y + 8}q0-8 8-8H${to.x - 5}`, `M${to.x} ${to.y}l-7-4v8z`,
        { x: MARGIN + 5, y: from.y - half - 12 });
    }
    const turn = (y, x1, x2) => `C${x1} ${y + 16} ${x2} ${y + 4} ${x2} ${y + 22}`;
    const [start, end, isLong] = [from.y + half, to.y - half, to.y - from.y > STEP];
    const lane = isLong ? middle(laneRows[index]) : to.center;
    const rest = isLong ? `V${end - STEP + HEIGHT}${turn(end - STEP + HEIGHT, lane, to.center)}` : "";
    return part(`M${from.center} ${start}${turn(start, from.center, lane)}${rest}V${end - 5}`, `M${to.center} ${end}l-4-7h8z`,
      { x: lane + 8, y: start + 30 });
  });
  const [width, height] = [middle(tracks.length - 1) + tracks.at(-1) / 2 + MARGIN, Math.max(...places.map(({ y }) => y)) + half + MARGIN];
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": "Graph of the flow" },
    svg("svg.graph", { viewBox: `0 0 ${width} ${height}`, style: { maxWidth: `${width}px`, minWidth: `${width * 0.7}px` } },
      arrows, graph.nodes.map((node, index) => vertex(node, places[index]))));
}

/** The graph of an agent's contract, or null if it is no flow. */
export async function graphOf(agent, signal) {
  if (!["Flow", "Workflow"].includes(agent?.kind)) return null;
  return api(url`/v1/agents/${agent.name}/graph`, { signal }).catch(absent);
}
