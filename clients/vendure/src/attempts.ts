/**
 * Gives back the units that a transaction took without committing.
 *
 * A transaction takes the order's lock, records an attempt outside itself, and only then calls
 * Holdfast. It deletes the attempt together with its own changes. So an attempt that exists while
 * the lock is free belongs to no order: its transaction rolled back, or its server died.
 */

import { Injectable } from "@nestjs/common";
import { ID } from "@vendure/core";
import { Client, Hold, HoldfastError } from "holdfast-client";
import { EntityManager, In } from "typeorm";

import { Database } from "./database";
import { isRefused, must } from "./holdfast";
import { Outage } from "./outage";
import { enqueue } from "./outbox";
import { Cart, HoldfastClaim, HoldfastOutbox } from "./tables";

export const ENDED = ["hold-expired", "hold-released", "not-found"];

export type ClaimFilter = (claim: HoldfastClaim) => boolean;

@Injectable()
export class Attempts {
  constructor(
    private readonly database: Database,
    private readonly outage: Outage,
  ) {}

  record(orderId: string, cart: Cart, variantIds: ID[]): Promise<void> {
    return enqueue(this.database.outside, { kind: "attempt", cart }, variantIds, orderId);
  }

  /** Deletes the attempts of these carts, if `db` commits. */
  async forget(db: EntityManager, orderId: string, keys: (string | undefined)[]): Promise<void> {
    const rows = await db.findBy(HoldfastOutbox, { orderId, kind: "attempt" });
    const own = rows.filter(({ work }) => work.kind === "attempt" && keys.includes(work.cart.key));
    if (own.length > 0) await db.delete(HoldfastOutbox, { id: In(own.map(({ id }) => id)) });
  }

  /** Turns an order's held claims, or some of them, into attempts, which `undo` then ends. */
  async abandon(db: EntityManager, orderId: string, isChosen: ClaimFilter = () => true) {
    const claims = (await db.findBy(HoldfastClaim, { orderId, state: "held" })).filter(isChosen);
    for (const { cart, variantId } of claims) {
      if (!cart) continue;
      await enqueue(db, { kind: "attempt", cart, isAbandoned: true }, [variantId], orderId);
    }
    await db.remove(claims);
  }

  /** Deletes the attempt of a refused placement, even if the request rolls back. */
  discard(orderId: string, { key }: Cart): Promise<void> {
    return this.forget(this.database.outside, orderId, [key]);
  }

  /**
   * Frees the units that other orders have given up, without waiting for the outbox. This needs no
   * lock, because no order takes an abandoned cart back.
   */
  async freeAbandoned(db: EntityManager, variantIds: string[]): Promise<void> {
    const rows = await db.findBy(HoldfastOutbox, { variantId: In(variantIds), kind: "attempt" });
    const ids = rows.map(({ work }) => work.kind === "attempt" && work.isAbandoned && work.cart.id);
    for (const id of new Set(ids)) if (id) await this.end(id);
  }

  /** Ends the cart of each of an order's attempts. The caller has the order's lock. */
  async undo(db: EntityManager, orderId: string): Promise<void> {
    const rows = await db.findBy(HoldfastOutbox, { orderId, kind: "attempt" });
    if (rows.length === 0) return;
    const carts = new Map<string, Cart>();
    for (const { work } of rows) {
      if (work.kind === "attempt" && !carts.get(work.cart.key)?.id) {
        carts.set(work.cart.key, work.cart);
      }
    }
    // The claims go first: after an unanswered release, the order must not keep the cart.
    const held = await db.findBy(HoldfastClaim, { orderId, state: "held" });
    await db.remove(held.filter(({ cart }) => cart && carts.has(cart.key)));
    for (const cart of carts.values()) {
      const id = cart.id ?? (await this.void(cart));
      if (id) await this.end(id);
    }
    await this.forget(db, orderId, [...carts.keys()]);
    const variantIds = rows.flatMap(({ variantId }) => variantId ?? []);
    await enqueue(db, { kind: "moved" }, variantIds);
  }

  private end(id: string): Promise<void> {
    return endHold((call) => this.outage.guard(call), id);
  }

  /** Stops a placement that may still be in transit. Returns its hold, if it made one. */
  private async void({ key, item, buyer }: Cart): Promise<string | undefined> {
    try {
      const path = `/v1/receipts/${key}/void`;
      const receipt = await this.outage.guard((client) =>
        client.request("POST", path, { item, buyer }, key),
      );
      if (receipt.hold || receipt.state === "voided") return (receipt.hold as Hold | undefined)?.id;
      throw new HoldfastError("outcome-unknown", "the answer to a void is not Holdfast's", {});
    } catch (error) {
      if (error instanceof HoldfastError && error.reason === "not-found") return undefined;
      throw error;
    }
  }
}

type Caller = <T>(call: (client: Client) => Promise<T>) => Promise<T>;

/** Frees the units of a hold or cart. The release comes first, because it stops a late confirm. */
export async function endHold(send: Caller, id: string): Promise<void> {
  let result = await send((client) => client.release(id, { key: `release-${id}` }));
  if (isRefused(result, "hold-confirmed")) {
    result = await send((client) => client.returnUnits(id, { key: `undo-${id}`, lines: true }));
  }
  if (!isRefused(result, ...ENDED)) must(result);
}
