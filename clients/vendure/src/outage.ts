/**
 * Keeps an outage of Holdfast from stopping the whole shop. A waiting checkout occupies one of
 * Vendure's few database connections, so after a timeout only one checkout at a time may wait.
 */

import { Injectable } from "@nestjs/common";
import { HoldfastError } from "holdfast-client";

import { isDefinite } from "./holdfast";

/** After so long without a failure, all checkouts may try again. */
const SUSPICION_MS = 5_000;

@Injectable()
export class Outage {
  private suspectUntil = 0;
  private isProbing = false;

  /** Runs a task that calls Holdfast, or rejects at once. */
  async guard<T>(task: () => Promise<T>): Promise<T> {
    if (this.isProbing) {
      throw new HoldfastError("unavailable", "another checkout is waiting for Holdfast", {});
    }
    const isProbe = (this.isProbing = performance.now() < this.suspectUntil);
    let isDown = false;
    try {
      return await task();
    } catch (error) {
      isDown = error instanceof HoldfastError && !isDefinite(error);
      throw error;
    } finally {
      this.suspectUntil = isDown ? performance.now() + SUSPICION_MS : 0;
      if (isProbe) this.isProbing = false;
    }
  }
}
