/** The plugin's options, their defaults and their limits. */

import type { ClientOptions } from "holdfast-client";

export interface HoldfastOptions extends ClientOptions {
  /** The URLs of the Holdfast nodes, as a list or separated by commas. */
  nodes: string | readonly string[];
  /** Begins the name of every item. Each Vendure database needs its own. Default: `vendure/`. */
  prefix?: string;
  /** How long an order keeps its units while it awaits its payment. Default: 15 minutes. */
  holdMs?: number;
  /** The time that a hold must have left when a payment begins. Default: 5 minutes. */
  paymentMs?: number;
}

/** Checked options. */
export class Settings {
  readonly nodes: HoldfastOptions["nodes"];
  readonly client: ClientOptions;
  readonly prefix: string;
  readonly holdMs: number;
  readonly paymentMs: number;

  constructor(options: HoldfastOptions) {
    const { nodes, prefix = "vendure/", holdMs, paymentMs, ...client } = options;
    const unknown = Object.keys(client).find((name) => !CLIENT_OPTIONS.includes(name));
    if (unknown) throw wrong(`there is no option "${unknown}"`);
    if (!nodes?.length) throw wrong('set "nodes" to the URLs of the Holdfast nodes');
    if (!/^[!-~]{1,50}$/.test(prefix)) {
      throw wrong('"prefix" needs 1 to 50 ASCII characters, without spaces');
    }
    this.nodes = nodes;
    this.client = client;
    this.prefix = prefix;
    this.holdMs = duration("holdMs", holdMs ?? 900_000);
    this.paymentMs = duration("paymentMs", paymentMs ?? 300_000);
  }
}

const CLIENT_OPTIONS = ["token", "tenant", "timeoutMs", "attemptTimeoutMs"];
/** An item's default `max_ttl_ms`. */
export const HOLD_MS_MAX = 3_600_000;

function duration(name: string, value: number): number {
  if (Number.isInteger(value) && value >= 1_000 && value <= HOLD_MS_MAX) return value;
  throw wrong(`"${name}" must be a whole number from 1000 to ${HOLD_MS_MAX}, not ${value}`);
}

function wrong(advice: string): RangeError {
  return new RangeError(`HoldfastPlugin.init: ${advice}`);
}
