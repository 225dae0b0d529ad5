// The paths of actors: their spelling, their types, and links to them.

import { url } from "./api.js";
import { h } from "./dom.js";

const isPlaceholder = (segment) => segment.startsWith("{");
const percent = (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`;

/** Any text as one segment, spelled as the node spells it. */
const segmentOf = (text) => encodeURIComponent(text.toWellFormed()).replace(/[!'()*]/g, percent);

/** The node's spelling of a path that may be partly encoded. */
export const spelled = (path) =>
  path.replace(/%([\dA-Fa-f]{2})|[^\w.~/-]/gu, (match, hex) => {
    if (!hex) return segmentOf(match);
    const byte = Number.parseInt(hex, 16);
    return byte < 128 ? segmentOf(String.fromCharCode(byte)) : match.toUpperCase();
  });

/** A browser resolves the segments `.` and `..`, so a request would reach another actor or another route. */
export const isReachable = (path) => !/\/\.\.?(\/|$)/.test(path);

export const placeholders = (pattern) => [...pattern.matchAll(/\{(\w+)\}/g)].map(([, name]) => name);
export const filled = (pattern, values) => pattern.replace(/\{(\w+)\}/g, (_, name) => segmentOf(values.get(name)));
export const prefixOf = (pattern) => pattern.split("{")[0];

/** Of several patterns that match, the node takes the one that begins with the most literals, then the one with the most. */
export function typeOf(path, types) {
  const segments = path.split("/");
  const matches = types.flatMap((type) => {
    const parts = type.path.split("/");
    const fits = parts.length === segments.length && parts.every((part, index) => isPlaceholder(part) || part === segments[index]);
    const [leading, open] = [[...parts, "{"].findIndex(isPlaceholder), parts.filter(isPlaceholder).length];
    return fits ? [{ type, leading, open }] : [];
  });
  return matches.sort((a, b) => b.leading - a.leading || a.open - b.open || (a.type.name < b.type.name ? -1 : 1))[0]?.type;
}

export const actorAddress = (path) => url`#/actors/${path}`;

/** Only admins may look into an actor, so others get the path as text. */
export const actorLink = (path, mayOpen) => (mayOpen ? h("a.mono.breaks", { href: actorAddress(path) }, path) : h("code", path));
