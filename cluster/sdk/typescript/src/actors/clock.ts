// Shows whether a library's schema depends on the time or on chance. Standard Schema has no way to ask it.

export interface Observed<T> {
  result: T;
  usesClock: boolean;
  usesChance: boolean;
}

/**
 * Calls `action` with a clock that is behind by `ageMs`. The globals are back before any other code can run, and a
 * reference that `action` has kept tells the true time afterwards. Frozen globals stay as they are.
 */
export function observe<T>(action: () => T, ageMs = 0): Observed<T> {
  const [RealDate, { random }] = [Date, Math];
  let behind = ageMs;
  const uses = { usesClock: false, usesChance: false };
  const now = () => {
    uses.usesClock = true;
    return RealDate.now() - behind;
  };
  const date = new Proxy(RealDate, {
    construct: (target, given, kind) => Reflect.construct(target, given.length > 0 ? given : [now()], kind),
    get: (target, name) => (name === "now" ? now : Reflect.get(target, name)),
  });
  const chance = () => {
    uses.usesChance = true;
    return random();
  };
  const install = (clock: DateConstructor, draw: () => number) => {
    Reflect.set(globalThis, "Date", clock);
    Reflect.set(Math, "random", draw);
  };
  install(date, chance);
  try {
    return { result: action(), ...uses };
  } finally {
    install(RealDate, random);
    behind = 0;
  }
}
