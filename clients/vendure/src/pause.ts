/** A pause that ends early when the plugin stops. */

import { setTimeout } from "node:timers/promises";

export function pause(ms: number, signal: AbortSignal): Promise<void> {
  return setTimeout(ms, undefined, { signal }).catch(() => undefined);
}
