// Makes the state of an ended turn read-only, so that a later write throws instead of being lost.

import { isPlainObject } from "../values.ts";

export const LATE_WRITE_FIX =
  "a turn's state is read-only once its method has returned, so await the code that changes it, and take each part from ctx.state in every turn";

export class LateWrite extends TypeError {}

export function refuseLateWrite(): never {
  throw new LateWrite(`the state cannot be changed: ${LATE_WRITE_FIX}`);
}

/** Whether this may be the engine's error for a write to a sealed state. */
export const isLateWrite = (error: unknown): boolean =>
  error instanceof TypeError && /read only property|not extensible|Cannot (delete|remove|add)/.test(error.message);

/** The methods with which a date, a map and a set change, since freezing does not stop them. */
const MUTATORS = [Date, Map, Set].map((kind) => {
  const names = Object.getOwnPropertyNames(kind.prototype).filter((name) => /^(set|add|delete|clear)/.test(name));
  return { kind, methods: Object.fromEntries(names.map((name) => [name, { value: refuseLateWrite }])) };
});

/** Returns the instances of other classes, which it leaves alone: one may be a timer or a socket that is in use. */
export function seal(value: unknown, instances: object[] = []): object[] {
  if (typeof value !== "object" || value === null || Object.isFrozen(value)) return instances;
  if (Array.isArray(value)) {
    for (const item of Object.freeze(value)) seal(item, instances);
  } else if (isPlainObject(value)) {
    Object.freeze(value);
    for (const key in value) seal(value[key], instances);
  } else {
    const methods = MUTATORS.find(({ kind }) => value instanceof kind)?.methods;
    if (methods) Object.freeze(Object.defineProperties(value, methods));
    else if (!ArrayBuffer.isView(value)) instances.push(value);
    if (value instanceof Map || value instanceof Set) for (const part of value.values()) seal(part, instances);
  }
  return instances;
}

/** For those that have proved to be data. An instance inside one stays as it is, since it may be a shared cache. */
export function sealInstances(instances: object[]): void {
  for (const instance of instances) seal(Object.values(Object.freeze(instance)));
}
