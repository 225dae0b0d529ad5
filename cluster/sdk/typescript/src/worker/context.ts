/** What an agent's function takes its steps with. */
export interface Context {
  readonly agent: string;
}
