// Finds the nodes to talk to, by the same rules as the command line.

/** Where the mesh is. Without these options, the environment or a running `meshnode dev` says so. */
export interface NodeOptions {
  /** The URLs of one or more nodes, or `unix:PATH`. The default is `MESHNODE_NODE`. */
  url?: string | readonly string[];
  /** An API key, a JWT or the admin token. The default is `MESHNODE_API_KEY`, or else `MESHNODE_ADMIN_TOKEN`. */
  token?: string;
  /** The data directory of a node on this machine, instead of `url` and `token`. The default is `MESHNODE_DATA`. */
  data?: string;
  /** A PEM file with the only certificates to trust. The default is `MESHNODE_CA_FILE`. */
  caFile?: string;
  /** Chooses a namespace for a JWT that grants several. The default is `MESHNODE_NAMESPACE`. */
  namespace?: string;
}

export interface NodeAddress {
  /** `unix:PATH`, or `http://HOST:PORT` or `https://HOST:PORT` with the path of a reverse proxy if there is one. */
  url: string;
  token?: string;
  /** The only certificates to trust. Only an `https` node has them. */
  ca?: string;
  namespace?: string | undefined;
}

/** The hint for a mesh that cannot be found or reached. */
export const NO_NODE_HINT = "start a node with `meshnode dev`, or set MESHNODE_NODE or MESHNODE_DATA";

export const connectionHint = (reason: string): string =>
  /certificate/i.test(reason) ? "check the host name, and set MESHNODE_CA_FILE to the file of its CA" : NO_NODE_HINT;

const DEV_NODES = ["alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta", "theta", "iota"];

const environment = (): Record<string, string | undefined> => (typeof process === "undefined" ? {} : process.env);
// A static import would keep this module out of browsers.
const files = () => process.getBuiltinModule("node:fs");

/**
 * Options beat the environment, and URLs beat a data directory. The list is empty while no local node runs, and a
 * restarted node may have another port, so callers look again after a failure. Throws `TypeError` for a malformed URL.
 */
export function findNodes(options: NodeOptions = {}): NodeAddress[] {
  const file = options.caFile ?? environment().MESHNODE_CA_FILE;
  const namespace = (options.namespace ?? environment().MESHNODE_NAMESPACE) || undefined;
  if (/[^ -~]/.test(namespace ?? ""))
    throw new TypeError(`${JSON.stringify(namespace)} is not the name of a namespace`);
  const nodes = namedNodes(options).map((node) => (namespace ? { ...node, namespace } : node));
  if (nodes.some(({ token }) => /[^ -~]/.test(token ?? ""))) {
    throw new TypeError("the token has a line break or another character that a header cannot carry");
  }
  return nodes.map((node) => (file && node.url.startsWith("https:") ? { ...node, ca: pemIn(file) } : node));
}

function pemIn(file: string): string {
  if (typeof process === "undefined") throw new TypeError("a browser trusts its own certificates; leave out caFile");
  const text = files().existsSync(file) ? files().readFileSync(file, "utf8") : "";
  if (text.includes("-----BEGIN")) return text;
  throw new TypeError(`the CA file ${file} is missing, or is no PEM file`);
}

function namedNodes(options: NodeOptions): NodeAddress[] {
  const variables = environment();
  const urls = options.url ?? (options.data === undefined ? variables.MESHNODE_NODE || undefined : undefined);
  const data = options.data ?? (variables.MESHNODE_DATA || undefined);
  if (urls === undefined) {
    if (typeof process === "undefined") throw new TypeError('a browser must name a node: { url: "https://HOST" }');
    if (data === undefined && options.token === undefined && variables.MESHNODE_API_KEY) {
      throw new TypeError("a key is given, but no node; set MESHNODE_NODE, or remove the key to be a local admin");
    }
    const directories = data === undefined ? defaultDirectories() : [data, ...devSiblings(data)];
    return directories.flatMap(nodeIn).map((node) => ({ url: node.url, token: options.token ?? node.token }));
  }
  const names = (typeof urls === "string" ? urls.split(",") : urls).map((name) => name.trim()).filter(Boolean);
  if (names.length === 0) throw new TypeError("`url` names no node; write it as http://HOST:PORT");
  const tokens = (options.token ?? (variables.MESHNODE_API_KEY || variables.MESHNODE_ADMIN_TOKEN || "")).split(",");
  if (tokens.length !== 1 && tokens.length !== names.length) {
    throw new TypeError(
      `there are ${tokens.length} tokens for ${names.length} nodes; give one for all, or one for each`,
    );
  }
  return names.map((name, place) => {
    const url = parseUrl(name);
    // A directory's token is only for its own node. It must not go to whatever listens elsewhere.
    const own = () =>
      nodeIn(data ?? systemDirectory()).find((node) => node.url === url.replace("localhost", "127.0.0.1"));
    return { url, token: tokens[place % tokens.length]?.trim() || own()?.token };
  });
}

function parseUrl(name: string): string {
  if (name.startsWith("unix:")) {
    if (typeof process !== "undefined" && name !== "unix:") return name;
    throw new TypeError(`'${name}' needs the path of a socket, and cannot be used in a browser`);
  }
  const text = name.includes("://") ? name : `http://${name}`;
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) {
    const shown = name.replace(/[^/]*@/, "");
    throw new TypeError(`'${shown}' is not the URL of a node; write it as http://HOST:PORT or https://HOST:PORT`);
  }
  // `URL` drops an explicit port 80.
  if (url.protocol === "http:" && !/^[^/]*\/\/[^/]*:\d+(\/|$)/.test(text)) url.port = "7950";
  return url.href.replace(/\/+$/, "");
}

/** The node that runs in a directory, if any. */
function nodeIn(directory: string): NodeAddress[] {
  try {
    const { http, pid } = JSON.parse(files().readFileSync(`${directory}/addresses.json`, "utf8"));
    process.kill(pid, 0); // Throws if the file is left from a killed node.
    if (!http) return [{ url: `unix:${directory}/api.sock` }];
    const url = parseUrl(http).replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//[::1]:");
    return [{ url, token: files().readFileSync(`${directory}/admin.token`, "utf8").trim() }];
  } catch {
    return [];
  }
}

function systemDirectory(): string {
  const isRoot = typeof process !== "undefined" && process.geteuid?.() === 0;
  return isRoot ? "/var/lib/meshnode" : `${environment().HOME ?? "/tmp"}/.local/share/meshnode`;
}

/** The system's node, or the current project's `meshnode dev`, or else the one that was started last. */
function defaultDirectories(): string[] {
  const { existsSync, lstatSync, readdirSync } = files();
  const running = `${environment().HOME}/.local/share/meshnode-dev/running`;
  if (existsSync(`${systemDirectory()}/api.sock`) || !existsSync(running)) return [systemDirectory()];
  const parts = process.cwd().split("/");
  const enclosing = parts.map((_, place) => projectKey(parts.slice(0, parts.length - place).join("/")));
  const started = (key: string) => lstatSync(`${running}/${key}`).mtimeMs;
  const keys = [...enclosing, ...readdirSync(running).sort((one, other) => started(other) - started(one))];
  const meshes = keys.map((key) => DEV_NODES.map((name) => `${running}/${key}/${name}`));
  return meshes.find((mesh) => mesh.some((directory) => nodeIn(directory).length > 0)) ?? [];
}

/** The other nodes of the dev mesh that a data directory belongs to. */
function devSiblings(directory: string): string[] {
  const own = directory.split("/").findLast(Boolean) ?? "";
  if (!DEV_NODES.includes(own) || !files().existsSync(`${directory}/../lock`)) return [];
  return DEV_NODES.filter((name) => name !== own).map((name) => `${directory}/../${name}`);
}

function projectKey(project: string): string {
  const name = (project.split("/").at(-1) ?? "").replace(/[^A-Za-z0-9]/g, "").slice(0, 12);
  return `${name}-${(sipHash(new TextEncoder().encode(project)) >> 32n).toString(16).padStart(8, "0")}`;
}

/** SipHash-2-4. With a key of zero, it names the directories of `meshnode dev`. */
export function sipHash(bytes: Uint8Array, low = 0n, high = 0n): bigint {
  let [a, b, c, d] = [0x736f6d6570736575n, 0x646f72616e646f6dn, 0x6c7967656e657261n, 0x7465646279746573n];
  [a, b, c, d] = [a ^ low, b ^ high, c ^ low, d ^ high];
  const rotate = (word: bigint, bits: bigint) => BigInt.asUintN(64, (word << bits) | (word >> (64n - bits)));
  const mix = (left: bigint, right: bigint, bits: bigint): [bigint, bigint] => {
    const sum = BigInt.asUintN(64, left + right);
    return [sum, rotate(right, bits) ^ sum];
  };
  const rounds = (count: number) => {
    for (let round = 0; round < count; round++) {
      [a, b] = mix(a, b, 13n);
      [c, d] = mix(c, d, 16n);
      [a, d] = mix(rotate(a, 32n), d, 21n);
      [c, b] = mix(c, b, 17n);
      c = rotate(c, 32n);
    }
  };
  const padded = new Uint8Array((bytes.length | 7) + 1);
  padded.set(bytes);
  padded[padded.length - 1] = bytes.length;
  for (let start = 0; start < padded.length; start += 8) {
    const word = new DataView(padded.buffer).getBigUint64(start, true);
    d ^= word;
    rounds(2);
    a ^= word;
  }
  c ^= 0xffn;
  rounds(4);
  return a ^ b ^ c ^ d;
}
