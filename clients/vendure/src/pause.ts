/** Pauses that can end early. */

import { setTimeout } from "node:timers/promises";

export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return setTimeout(ms, undefined, { signal }).catch(() => undefined);
}

/** Returns whether `work` succeeds or fails within `ms`. */
export function endsWithin(ms: number, work: Promise<unknown>): Promise<boolean> {
  return Promise.race([Promise.allSettled([work]).then(() => true), setTimeout(ms, false)]);
}
