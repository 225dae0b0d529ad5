// Makes `instanceof` true for a step's error whose class the agent does not list.
//
// A record has only the names of an error's classes, and a replay has no way to find a class by its name. But
// `instanceof` asks the class on its right, and a subclass inherits that method from `Error`. So the error meets its class
// there, and gets its prototype back.

const ordinary = Function.prototype[Symbol.hasInstance];
/** The names of each such error's classes, its own first. */
const lost = new WeakMap<object, string[]>();

/** The class that an error had before it was rebuilt as one of its bases. */
export const lostClassOf = (error: unknown): string | undefined => lost.get(error as object)?.[0];

/** An outer step may pass on the error of an inner one. */
export const recordedClassesOf = (error: object): string[] => lost.get(error) ?? classesOf(error);

/** The names of the classes of an object, its own first. */
function classesOf(error: object): string[] {
  const prototype = Object.getPrototypeOf(error);
  return prototype && prototype !== Object.prototype ? [prototype.constructor.name, ...classesOf(prototype)] : [];
}

/** A constructor function may share only the prototype of `Error`. It then inherits no static method. */
export const canRegainClass = (error: Error): boolean =>
  error.constructor === Error || Object.prototype.isPrototypeOf.call(Error, error.constructor);

/** `error` was rebuilt as a base of the first of these classes. */
export function noteLostClasses(error: Error, classes: string[]): void {
  if (Error[Symbol.hasInstance] === ordinary) {
    Object.defineProperty(Error, Symbol.hasInstance, { value: hasInstance, configurable: true, writable: true });
  }
  lost.set(error, classes);
}

function hasInstance(this: { prototype: object }, value: object): boolean {
  if (ordinary.call(this, value)) return true;
  const recorded = lost.get(value);
  if (!recorded) return false;
  const asked = classesOf(Object.create(this.prototype));
  // A class with the same names, but from another module, does not replace the one that the error has got.
  const isNearer = Object.prototype.isPrototypeOf.call(Object.getPrototypeOf(value), this.prototype);
  if (!isNearer || recorded.slice(-asked.length).join() !== asked.join()) return false;
  // A frozen error keeps its prototype.
  if (Reflect.setPrototypeOf(value, this.prototype) && asked.length === recorded.length) lost.delete(value);
  return true;
}
