// Shows whether a library's schema depends on the time or on chance. Standard Schema has no way to ask it.

export interface Observed<T> {
  result: T;
  usesClock: boolean;
  usesChance: boolean;
}

/** Calls `action` with a clock that is behind by `ageMs`. The globals are back before any other code can run. */
export function observe<T>(action: () => T, ageMs = 0): Observed<T> {
  const [RealDate, { random }] = [Date, Math];
  const uses = { usesClock: false, usesChance: false };
  const now = () => {
    uses.usesClock = true;
    return RealDate.now() - ageMs;
  };
  globalThis.Date = new Proxy(RealDate, {
    construct: (target, given, kind) => Reflect.construct(target, given.length > 0 ? given : [now()], kind),
    get: (target, name) => (name === "now" ? now : Reflect.get(target, name)),
  });
  Math.random = () => {
    uses.usesChance = true;
    return random();
  };
  try {
    return { result: action(), ...uses };
  } finally {
    [globalThis.Date, Math.random] = [RealDate, random];
  }
}
