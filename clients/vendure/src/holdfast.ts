/** The connection to Holdfast, the names of items, and the errors of calls. */

import { Injectable } from "@nestjs/common";
import { ID, Logger } from "@vendure/core";
import { Client, HoldfastError, Refused, Stock, Unknown } from "holdfast-client";

import { Settings } from "./options";

export const LOG = "HoldfastPlugin";

/** The figures of an item that has been counted. */
export type Figures = Stock & { on_hand: number; allowance: number };

@Injectable()
export class Holdfast {
  readonly client: Client;

  constructor(readonly settings: Settings) {
    this.client = new Client(settings.nodes, settings.client);
  }

  item(variantId: ID, locationId: ID): string {
    return `${this.settings.prefix}${variantId}/${locationId}`;
  }

  /** Returns the variant of one of this shop's items. */
  variantOf(item: string): string | undefined {
    const { prefix } = this.settings;
    const ids = item.startsWith(prefix) ? item.slice(prefix.length).split("/") : [];
    return ids.length === 2 ? ids[0] : undefined;
  }

  /** Reads figures that include every acknowledged change. */
  async figures(item: string): Promise<Figures> {
    return (await this.client.availability(item, { linearizable: true })) as unknown as Figures;
  }
}

/** Returns a success. Throws a `HoldfastError` for a refusal or an unknown outcome. */
export function must<T extends { outcome: string }>(
  result: T | Refused | Unknown,
): Exclude<T, Refused | Unknown> {
  if (result.outcome !== "refused" && result.outcome !== "unknown") {
    return result as Exclude<T, Refused | Unknown>;
  }
  const failed = result as Refused | Unknown;
  throw failed.outcome === "refused"
    ? new HoldfastError(failed.reason, failed.detail, failed.problem)
    : new HoldfastError("outcome-unknown", failed.detail, {});
}

export function isRefused(result: { outcome: string }, ...reasons: string[]): result is Refused {
  return result.outcome === "refused" && reasons.includes((result as Refused).reason);
}

/** A reason like `http-404` stands for the answer of a gateway. */
const UNREACHABLE = /^(unavailable|outcome-unknown|too-many-requests|http-\d+)$/;

/** Returns whether Holdfast has given a definite no, which concerns only this call. */
export function isDefinite(error: unknown): boolean {
  return error instanceof HoldfastError && !UNREACHABLE.test(error.reason);
}

/** Returns whether the result of a call stands for a missing answer. */
export function isUnanswered(result: unknown): boolean {
  const { outcome, reason = "" } = (result ?? {}) as { outcome?: string; reason?: string };
  return outcome === "unknown" || (outcome === "refused" && UNREACHABLE.test(reason));
}

/** Logs an error with its remedy, and returns that text. */
export function report(task: string, error: unknown): string {
  const text = `Could not ${task}: ${error instanceof Error ? error.message : String(error)}`;
  const whole = error instanceof HoldfastError ? `${text} (${remedy(error)})` : text;
  Logger.error(whole, LOG);
  return whole;
}

function remedy(error: HoldfastError): string {
  if (!isDefinite(error)) return 'check the option "nodes", and run `holdfast status`';
  if (error.problem.status === 401 || error.problem.status === 403) {
    return 'the option "token" needs the scopes read, sell and configure';
  }
  if (error.reason === "not-found") {
    return 'check "tenant" and "prefix"; after a loss of data, see "Starting again" in the README';
  }
  return `a node explains this at /problems/${error.reason}`;
}
