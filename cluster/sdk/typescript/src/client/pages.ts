// Listings for which the node scans every partition on each page.

const FIRST_LIMIT = 50;
const GROWTH = 4;
const PAGE_CHARACTERS = 4 << 20;

/** Which page to read. The first one has neither field. */
export type Place = { after?: string; limit?: string };

/** The items of all pages. The first page is small, since the caller may stop early, and the later ones grow. */
export async function* listed<Field extends string, Item>(
  field: Field,
  limitMax: number,
  read: (place: Place) => Promise<Record<Field, Item[]> & { next: string | null }>,
): AsyncGenerator<Item> {
  let [limit, place]: [number, Place] = [FIRST_LIMIT, {}];
  while (true) {
    const page = await read(place);
    const items: Item[] = page[field];
    // The caller may change the items that it gets.
    if (page.next !== null && items.length > 0) {
      const fitting = Math.floor((PAGE_CHARACTERS * items.length) / JSON.stringify(items).length);
      limit = Math.max(FIRST_LIMIT, Math.min(GROWTH * limit, limitMax, fitting));
    }
    yield* items;
    if (page.next === null) return;
    place = { after: page.next, limit: String(limit) };
  }
}
