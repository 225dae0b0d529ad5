// Reports a blocked event loop, which stops every actor of a worker. A timer notices it afterwards, by firing late.

const TICK_MS = 250;
const BLOCKED_MS = 1000;

const running = new Set<{ name: string }>();
/** For each watcher, the methods that have ended since its last tick. */
const watchers = new Set<Set<string>>();

/** Notes that a method begins. Call the result when it ends. */
export function noteMethod(name: string): () => void {
  const entry = { name };
  running.add(entry);
  return () => {
    running.delete(entry);
    for (const ended of watchers) ended.add(name);
  };
}

/** Returns a function that ends the watch. */
export function watchEventLoop(log: (message: string) => void): () => void {
  const ended = new Set<string>();
  let last = performance.now();
  const timer = setInterval(() => {
    const lateMs = performance.now() - last - TICK_MS;
    if (lateMs >= BLOCKED_MS) {
      const names = [...ended, ...Array.from(running, ({ name }) => name)];
      const during = names.length > 0 ? `, during ${names.slice(-5).join(", ")}` : "";
      const fix = "no actor of this worker runs meanwhile, so use asynchronous I/O, and a worker thread to compute";
      log(`the event loop was blocked for ${(lateMs / 1000).toFixed(1)} s${during}; ${fix}`);
    }
    ended.clear();
    last = performance.now();
  }, TICK_MS);
  watchers.add(ended);
  return () => {
    clearInterval(timer);
    watchers.delete(ended);
  };
}
