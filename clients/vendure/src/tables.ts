/** The plugin's tables. Vendure's ids are stored as text, so every id strategy works. */

import { Column, Entity, Index, PrimaryColumn, PrimaryGeneratedColumn } from "typeorm";

export type LevelKey = Pick<HoldfastItem, "variantId" | "locationId">;

/** A stock level that Holdfast has taken over. */
@Entity("holdfast_item")
export class HoldfastItem {
  @PrimaryColumn() variantId!: string;
  @PrimaryColumn() locationId!: string;
  /** The allowance that Holdfast has acknowledged. */
  @Column() allowance!: number;
}

/**
 * A stock level as far as the plugin knows its changes. `createBaselines` makes this table, so that
 * an upgrade needs no migration.
 */
@Entity("holdfast_baseline", { synchronize: false })
export class HoldfastBaseline {
  @PrimaryColumn({ name: "variantId" }) variantId!: string;
  @PrimaryColumn({ name: "locationId" }) locationId!: string;
  @Column({ name: "stockOnHand" }) stockOnHand!: number;
  @Column({ name: "stockAllocated" }) stockAllocated!: number;
  /** Units that another system has allocated without an order. They lower the allowance. */
  @Column() reserved!: number;
}

/**
 * The units of one order line at one location, and their hold. A claim changes in Vendure's
 * transaction, and the outbox then brings its hold to `open + shipped` sold units.
 */
@Entity("holdfast_claim")
@Index(["variantId"], { where: "parked > 0" })
export class HoldfastClaim {
  @PrimaryGeneratedColumn() id!: number;
  @Index() @Column() orderId!: string;
  @Index() @Column() lineId!: string;
  @Column() variantId!: string;
  @Column() locationId!: string;
  /** Null if all the units had shipped before the takeover, or if they await one. */
  @Column("varchar", { nullable: true }) holdId!: string | null;
  /** Null if the takeover made the claim. */
  @Column("jsonb", { nullable: true }) cart!: Cart | null;
  /** `allocated` is a sale for which Vendure has made its Allocation. */
  @Column("varchar") state!: "held" | "sold" | "allocated";
  /** Units that have never left the shelf. */
  @Column() open!: number;
  /** Units in a fulfilment. */
  @Column({ default: 0 }) fulfilled!: number;
  /** Units of a cancelled fulfilment: back on the shelf for this order, but shipped in Holdfast. */
  @Column({ default: 0 }) parked!: number;
  /** The hold's running total, which never falls. */
  @Column({ default: 0 }) shipped!: number;
}

/** A placement. Without an answer it has no `id`, and the other members can void it. */
export interface Cart {
  key: string;
  item: string;
  buyer: string;
  id?: string;
  /** `mayPay` has found it held, so more than one payment may rely on it. */
  isShared?: true;
}

/** The job of an outbox row. Every job is safe to repeat. */
export type Work =
  /** Adds units to the shelf, or removes them. */
  | { kind: "delta"; locationId: string; delta: number; key: string; reason: string }
  /** Ships and returns until the hold has these figures. */
  | { kind: "hold"; holdId: string; shipped: number; sold: number }
  /** Refreshes the stock levels, after a change in Vendure or elsewhere. */
  | { kind: "moved" | "compare" }
  /** Releases or returns a cart, unless the transaction that asked for it commits. */
  | { kind: "attempt"; cart: Cart; isAbandoned?: true }
  /** Finishes an order that was paid while its units could not be confirmed. */
  | { kind: "complete" | "refund"; channelId: string };

/** Work that is still to do. */
@Entity("holdfast_outbox")
export class HoldfastOutbox {
  @PrimaryGeneratedColumn({ type: "bigint" }) id!: string;
  @Column("varchar") kind!: Work["kind"];
  @Index() @Column("varchar", { nullable: true }) variantId!: string | null;
  /** If this is set, the row is done under the order's lock, otherwise under the variant's. */
  @Index() @Column("varchar", { nullable: true }) orderId!: string | null;
  @Column("jsonb") work!: Work;
  @Index() @Column("timestamptz", { default: () => "now()" }) dueAt!: Date;
  @Column({ default: 0 }) tries!: number;
  @Column("text", { nullable: true }) error!: string | null;
}

/** The tables that the shop's migration creates. */
export const TABLES = [HoldfastItem, HoldfastClaim, HoldfastOutbox];
