// A chart of stacked columns. It is made of plain elements, so it fits any width without being measured.

import { h } from "./dom.js";

const LINES = 4;

export const swatch = (index) => h("span.swatch", { class: `series-${index}` });

/** A round distance between lines, such that `LINES` of them reach `highest`. */
function spacing(highest) {
  const unit = 10 ** Math.floor(Math.log10(highest / LINES));
  return unit * [1, 2, 2.5, 5, 10].find((factor) => unit * factor * LINES >= highest * (1 - 1e-9));
}

/**
 * `series` are names. A column is `{label, title, href, values}`, with a value for each series. `text` writes a value,
 * and `axisText` one of the axis.
 */
export function columnChart({ name, series, columns, text, axisText }) {
  const total = ({ values }) => values.reduce((sum, value) => sum + value, 0);
  const step = spacing(Math.max(...columns.map(total)) || LINES);
  const every = Math.ceil(columns.length / 8);

  function column(each, index) {
    const parts = each.values.map((value, number) => ({ value, number })).filter(({ value }) => value > 0);
    const position = (index + 0.5) / columns.length;
    return h("a.column", { href: parts.length > 0 && each.href, "aria-label": `${each.title}: ${text(total(each))}` },
      parts.map(({ value, number }) =>
        h("span.part", { class: `series-${number}`, style: { height: `${(100 * value) / (step * LINES)}%` } })),
      h("span.readout", { class: position > 0.5 && "before" }, h("strong", each.title),
        parts.map(({ value, number }) => h("span.entry", swatch(number), h("span.clip", series[number]), text(value))),
        h("span.entry.muted", h("span.clip", "Total"), text(total(each)))),
      index % every === 0 && h("span.tick", { class: index % (2 * every) > 0 && "wide" }, each.label));
  }

  return h("figure.chart", { "aria-label": name },
    h("div.scale", { "aria-hidden": "true" }, Array.from({ length: LINES + 1 }, (_, line) => h("span", axisText(step * (LINES - line))))),
    h("div.columns", { class: columns.length > 60 && "dense" }, columns.map(column)),
    h("figcaption.row", series.map((title, index) => h("span.entry", swatch(index), h("span.clip", title)))));
}
