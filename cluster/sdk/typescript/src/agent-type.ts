// Apart from the worker, so that the client's declarations need none of Node's types.

/** An agent that takes `Input`, returns `Output`, and streams `Chunk`. Pass it to `serve`, or to a call for its types. */
export interface Agent<Input = never, Output = unknown, Chunk = unknown> {
  readonly name: string;
  /** Only for the compiler. */
  readonly "~types"?: { input: (input: Input) => void; output: Output; chunk: Chunk };
}
