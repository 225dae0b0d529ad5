/**
 * How many milliseconds a node's clock is ahead of this one, from the `Date` of a response that has just come. That
 * header has whole seconds, so the result is 0 if the clocks may agree, and otherwise the least possible value.
 */
export function clockOffset(headers: Pick<Headers, "get">, requestedAt: number): number {
  const date = Date.parse(headers.get("Date") ?? "");
  const [least, most] = [date - Date.now(), date + 1000 - requestedAt];
  return least > 0 || most < 0 ? least : 0;
}
