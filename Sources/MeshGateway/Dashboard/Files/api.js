// The HTTP API: requests, polling and event streams.

// A silent event stream has a comment every 15 s.
const TIMEOUT_MS = 40_000;
/** The view of a run has at most this many steps of each name and state. */
export const STEPS_MAX = 100;

export const credentials = {
  get token() { return sessionStorage.getItem("token"); },
  set token(value) {
    sessionStorage.removeItem("login");
    value ? sessionStorage.setItem("token", value) : sessionStorage.removeItem("token");
  },
  /** What else the identity provider has sent. Null with a key. */
  get login() { return JSON.parse(sessionStorage.getItem("login")); },
  set login(value) { sessionStorage.setItem("login", JSON.stringify(value)); },
  /** The one that the person has chosen, for as long as the token offers it. */
  get namespace() {
    const { namespace, namespaces } = this.login ?? {};
    return namespaces?.includes(namespace) ? namespace : null;
  },
  set namespace(namespace) { this.login = { ...this.login, namespace }; },
  /** Replaces a token that is about to expire, or that the node has refused. login.js sets it. */
  renew: async (_isRefused) => {},
};

/** `status` is 0 if the node did not answer. */
export class ApiError extends Error {
  constructor(status, { message, hint, code, details }, retryAfter = 0) {
    super(message);
    Object.assign(this, { status, hint, code, details, retryAfter });
  }

  get isTransient() { return this.status === 0 || this.status === 429 || this.status >= 500; }
}

const unreachable = () => new ApiError(0, {
  message: "This node does not answer",
  hint: "If it stays down, open the dashboard of another node.",
});

/** A template tag that encodes each value as one path segment or query value. */
export const url = (parts, ...values) => String.raw(parts, ...values.map((value) => encodeURIComponent(value ?? "")));

/** Keeps the digits of integers that a double would round. */
export const parse = (text) => JSON.parse(text, (_, value, context) =>
  Number.isInteger(value) && !Number.isSafeInteger(value) && context ? JSON.rawJSON(context.source) : value);

export const randomID = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** `path?query`, without empty values. A list repeats its name. */
export function withQuery(path, values) {
  const query = String(new URLSearchParams(Object.entries(values).flatMap(([name, list]) =>
    [list].flat().filter((value) => value || value === 0).map((value) => [name, value]))));
  return query ? `${path}?${query}` : path;
}

/** Puts a page's state into its address, without showing the page anew. */
export const remember = (values) => history.replaceState(null, "", withQuery(location.hash.split("?")[0], values));

/** The response, or an `ApiError`. A `body` is sent as JSON, unless it is a Blob or FormData. */
export async function send(path, options = {}) {
  const { method, body, headers, signal, isAnonymous, isRepeated } = options;
  if (!isAnonymous) await credentials.renew(false);
  const { token, namespace } = isAnonymous ? {} : credentials;
  const isJSON = body && !(body instanceof Blob || body instanceof FormData);
  const response = await fetch(path, {
    method: method ?? (body ? "POST" : "GET"),
    body: isJSON ? JSON.stringify(body) : body,
    headers: {
      ...(token && { Authorization: `Bearer ${token}` }), ...(namespace && { "Meshnode-Namespace": namespace }),
      ...(isJSON && { "Content-Type": "application/json" }), ...headers,
    },
    credentials: "omit",
    cache: "no-store",
    signal,
  });
  if (response.ok) return response;
  const detail = (await response.json().catch(() => null))?.error;
  const error = new ApiError(
    response.status, detail?.message ? detail : { message: `The node answered with status ${response.status}` },
    Number(response.headers.get("Retry-After")) || 0);
  if (error.status !== 401 || isAnonymous) throw error;
  if (!isRepeated && credentials.login?.refresh_token) {
    if (token === credentials.token) await credentials.renew(true);
    if (credentials.login) return send(path, { ...options, isRepeated: true });
  }
  if (token === credentials.token) dispatchEvent(new CustomEvent("refused", { detail: error }));
  throw error;
}

/** The JSON of a GET, or of a POST if there is a `body`, or of `method`. Null for an empty answer. */
export async function api(path, options = {}) {
  const signal = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), options.signal].filter(Boolean));
  try {
    return parse(await (await send(path, { ...options, signal })).text() || "null");
  } catch (error) {
    throw error instanceof ApiError ? error : unreachable();
  }
}

/** For `.catch`: null for what does not exist, or what this key may not see. */
export function absent(error) {
  if (error.status === 403 || error.status === 404) return null;
  throw error;
}

export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Calls `action` repeatedly while the tab is visible, until `signal` aborts or an error is permanent. `report` gets
 * each error, and null after each success. Returns a function that makes the next call at once.
 */
export function poll(signal, milliseconds, action, report = () => {}) {
  let wake;
  (async () => {
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const woken = new Promise((resolve) => { wake = resolve; });
      let pause = milliseconds;
      try {
        if (isFirst || !document.hidden) {
          const began = performance.now();
          await action();
          // An open page must not keep the node busy with a large run.
          pause = Math.max(pause, Math.min(15_000, 5 * (performance.now() - began)));
          if (!signal.aborted) report(null);
        }
      } catch (error) {
        if (signal.aborted) return;
        report(error);
        if (!error.isTransient) return;
        pause = Math.max(pause, error.retryAfter * 1000);
      }
      await Promise.race([woken, sleep(pause)]);
    }
  })();
  return () => wake?.();
}

/**
 * Up to `limit` runs. The API may return short or empty pages, so this reads several.
 * The runs are brief unless `steps` is given: they have no steps, and only the start of each value.
 */
export async function listRuns({ after, steps, ...filter }, limit, signal) {
  const [runs, detail] = [[], steps === undefined ? { brief: true } : { steps }];
  for (let page = 0; page < 20 && runs.length < limit; page++) {
    const list = await api(withQuery("/v1/runs", { ...filter, ...detail, after, limit: limit - runs.length }), { signal });
    runs.push(...list.runs);
    after = list.next;
    if (!after) break;
  }
  return { runs, next: after };
}

export const hasEnded = (status) => ["completed", "failed", "canceled"].includes(status);

/** Calls `receive(name, event)` for each event of a run, and resumes after a broken connection. */
export const follow = (id, signal, receive, report) => listen(url`/v1/runs/${id}/events`, signal, (fields) => {
  const event = parse(fields.data);
  receive(fields.event, event);
  return event.run === id && hasEnded(fields.event);
}, report);

/** Calls `receive` with the fields of each event of a stream, until it returns true. Resumes after a broken connection. */
export async function listen(path, signal, receive, report) {
  let cursor;
  while (!signal.aborted) {
    let pause = 1000;
    const connection = new AbortController();
    const deadline = () => setTimeout(() => connection.abort(), TIMEOUT_MS);
    let timer = deadline();
    try {
      const response = await send(path, {
        signal: AbortSignal.any([signal, connection.signal]), headers: cursor && { "Last-Event-ID": cursor },
      });
      report(null);
      for await (const fields of serverSentEvents(response.body)) {
        clearTimeout(timer);
        timer = deadline();
        cursor = fields.id ?? cursor;
        if (fields.data && receive(fields)) return;
      }
    } catch (caught) {
      if (signal.aborted) return;
      const error = caught instanceof ApiError ? caught : unreachable();
      report(error);
      if (!error.isTransient) return;
      pause = Math.max(pause, error.retryAfter * 1000);
    } finally {
      clearTimeout(timer);
      connection.abort();
    }
    await sleep(pause);
  }
}

// EventSource cannot send an Authorization header.
export async function* serverSentEvents(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let piece; !(piece = await reader.read()).done;) {
    const blocks = (rest + piece.value).split("\n\n");
    rest = blocks.pop();
    for (const block of blocks) {
      yield Object.fromEntries(block.split("\n").map((line) => {
        const colon = line.indexOf(":");
        return [line.slice(0, colon), line.slice(colon + 2)];
      }));
    }
  }
}
