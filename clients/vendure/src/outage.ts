/**
 * Keeps an outage of Holdfast from stopping the whole shop. A waiting checkout occupies one of
 * Vendure's few database connections, so only a few may go on waiting when the pool runs dry.
 */

import { Injectable } from "@nestjs/common";
import { Client, HoldfastError } from "holdfast-client";

import { Database } from "./database";
import { Holdfast, isDefinite, isUnanswered } from "./holdfast";
import { endsWithin } from "./pause";

const TICK_MS = 100;
/** A call is stalled after so many ticks. Unlike a clock, ticks slow down with a busy process. */
const PATIENCE_TICKS = 10;
/** The part of Vendure's connections that stalled calls may keep. */
const STALLED_SHARE = 0.3;
/** For so long after a failed call, only one stalled call goes on waiting. */
const SUSPICION_MS = 5_000;

@Injectable()
export class Outage {
  private suspectUntil = 0;
  private stalled = 0;

  constructor(
    private readonly database: Database,
    private readonly holdfast: Holdfast,
  ) {}

  /** True if the latest call to end has failed, a moment ago. */
  get isSuspected(): boolean {
    return performance.now() < this.suspectUntil;
  }

  /** True if a request must stop waiting, and leave its connection to others. */
  get mustYield(): boolean {
    return this.isFull && this.database.shopPool.waiting > 0;
  }

  /** Makes one call. If this rejects early, the call goes on and its outcome is unknown. */
  async guard<T>(call: (client: Client) => Promise<T>): Promise<T> {
    if (this.mustYield) throw crowdedOut();
    const answer = call(this.holdfast.client);
    answer.then(
      (result) => this.note(isUnanswered(result)),
      (error) => this.note(error instanceof HoldfastError && !isDefinite(error)),
    );
    for (let tick = 1; !(await endsWithin(TICK_MS, answer)); tick++) {
      if (this.mustYield) throw crowdedOut();
      if (tick < PATIENCE_TICKS) continue;
      if (!this.isFull) {
        this.stalled++;
        return answer.finally(() => this.stalled--);
      }
      if (this.isSuspected) throw crowdedOut();
    }
    return answer;
  }

  /** Waits for work of many calls, for as long as the shard of `item` answers. */
  async watch(item: string, work: Promise<void>): Promise<void> {
    while (!(await endsWithin(TICK_MS, work))) {
      await this.guard(() => this.holdfast.figures(item)).catch((error) => {
        if (!isDefinite(error)) throw error;
      });
    }
    return work;
  }

  private get isFull(): boolean {
    const share = this.isSuspected ? 0 : Math.floor(this.database.shopPool.size * STALLED_SHARE);
    return this.stalled >= Math.max(share, 1);
  }

  private note(hasFailed: boolean): void {
    this.suspectUntil = hasFailed ? performance.now() + SUSPICION_MS : 0;
  }
}

function crowdedOut(): HoldfastError {
  return new HoldfastError("unavailable", "another checkout is waiting for Holdfast", {});
}
