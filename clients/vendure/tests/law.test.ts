/**
 * With the plugin, no flow ends worse than without it. Two shops get the same random actions, and
 * must have the same stock, orders and money after each. The plugin may differ in two ways: it
 * refuses units that other buyers hold, and it refunds a payment for units that are gone.
 * Mollie's plugin cannot cancel an authorization, so there a note must ask for that.
 *
 * Some baskets have a free gift as their second line. Their payments overlap with a bulk update,
 * which names the gift first.
 *
 * The actions leave out three cases that Vendure alone miscounts: lowering a fulfilled line, a line
 * at two locations, and changing an order whose location was deleted. Other tests cover these.
 */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";

import { Admin, Buyer } from "../example/api";
import type { MollieStatus } from "../example/mollie";
import { succeeds } from "../example/processes";
import { sum } from "../src/claims";
import { alone, Fixture, PRICE, repeated, the } from "./fixture";

const SEED = Number(process.env.SEED ?? 1);
const STEPS = 100;
const GIFTS = STEPS;

/** The news in a webhook. `succeeded` comes from Stripe. */
type Status = MollieStatus | "succeeded";
type Actions = Record<string, () => Promise<unknown>>;

interface Side {
  it: Fixture;
  variant: string;
  location: string;
  gift: string;
}

/** One buyer's order in both shops. Each pair has the shop with the plugin first. */
interface Visit {
  buyers: Buyer[];
  units: number;
  stage: "basket" | "card" | "intent" | "mollie" | "authorized" | "paid" | "fulfilled" | "over";
  hasGift: boolean;
  isHeld?: boolean;
  intents?: string[];
  parcels?: string[];
}

class Sequence {
  readonly log: string[] = [];
  private readonly visits: Visit[] = [];
  private draws = 0;
  private reserved = 0;

  constructor(
    private readonly seed: number,
    private readonly sides: [Side, Side],
  ) {}

  async step(): Promise<void> {
    const open = this.visits.filter(({ stage }) => stage !== "over");
    const draw = this.below(10);
    const visit = draw > 3 ? open[this.below(open.length)] : undefined;
    const others: Actions = draw < 2 ? this.stockActions() : { arrive: () => this.arrive() };
    const actions = Object.entries(visit ? this.actionsOf(visit) : others);
    const [name, act] = actions[this.below(actions.length)] ?? assert.fail();
    this.log.push(visit ? `${name} ${this.visits.indexOf(visit)}` : name);
    await act();
    await this.compare(visit ? [visit] : []);
  }

  async transfer(): Promise<void> {
    this.log.push("transfer");
    await this.expire();
    await this.both(({ it, location }) => it.shop.admin.deleteLocation(location, "1"));
    for (const side of this.sides) side.location = "1";
    for (const visit of this.visits) {
      if (["authorized", "paid", "fulfilled"].includes(visit.stage)) visit.stage = "over";
    }
  }

  async finish(): Promise<void> {
    await this.expire();
    const { stockOnHand, stockAllocated } = await this.level();
    const { variant, gift } = this.sides[0];
    await the.agree(variant, stockOnHand, stockAllocated, { reserved: this.reserved });
    const gifts = await alone.shop.admin.level(this.sides[1].gift);
    await the.agree(gift, gifts.stockOnHand, gifts.stockAllocated);
    await this.compare(this.visits);
  }

  private stockActions(): Actions {
    const write = (way: Parameters<Fixture["write"]>[0], units: number) =>
      this.both(({ it, variant, location }) => it.write(way, variant, units, location));
    const units = this.below(7) - 2;
    // Holdfast keeps a hold when the shelf shrinks below it, and Vendure alone has no such promise.
    const change = (task: () => Promise<unknown>) => async () => {
      await task();
      if ((await this.free()) < 0) await this.expire();
    };
    return {
      expire: () => this.expire(),
      service: change(() => write("service", units)),
      sql: change(() => write("sql", units)),
      reserve: change(() => {
        this.reserved = 1 - this.reserved;
        return write("reservation", this.reserved ? 1 : -1);
      }),
      count: change(async () => {
        const count = Math.max((await this.level()).stockOnHand + units, 0);
        await this.both((side) => side.it.shop.admin.setStock(side.variant, side.location, count));
      }),
    };
  }

  private actionsOf(visit: Visit): Actions {
    type Task<T> = (admin: Admin, buyer: Buyer, n: number) => Promise<T>;
    const become = <T>(stage: Visit["stage"], task: Task<T>) => {
      Object.assign(visit, { stage, isHeld: false });
      return this.both(({ it }, n) => task(it.shop.admin, visit.buyers[n]!, n));
    };
    const cancel = () => become("over", (admin, { order }) => admin.cancel(order));
    const back = () => become("basket", (_, buyer) => buyer.moveTo("AddingItems"));
    const fulfil = async () => {
      if ((await this.level()).stockOnHand < visit.units) return;
      visit.parcels = await become("fulfilled", (admin, it) => admin.fulfil(it.order, visit.units));
    };
    const lower = () =>
      become(--visit.units > 0 ? "paid" : "over", (admin, it) => admin.cancel(it.order, 1));
    const recall = async () => {
      // Vendure alone does not allocate a recalled parcel again if the variant is oversold.
      if ((await this.free()) < 0) return;
      await become("paid", (admin, _, n) => admin.cancelFulfilment(visit.parcels![n]!));
      await this.compare([visit]);
      await fulfil();
      visit.stage = "over";
    };
    const pay = () =>
      this.advance(visit, "paid", (it, n) =>
        this.duringUpdate(visit, n, async () => assert(!(await it.pay()).errorCode)),
      );
    const capture = () => become("paid", (admin, buyer, n) => this.deliver(visit, n, "paid"));
    switch (visit.stage) {
      case "basket":
        return {
          enter: () => this.enter(visit),
          intent: () => this.createIntent(visit, "intent"),
          mollie: () => this.createIntent(visit, "mollie"),
        };
      case "card":
        return this.below(3) > 0 ? { pay } : { back, cancel };
      case "intent":
        return { webhook: () => this.webhook(visit, "succeeded") };
      case "mollie":
        return {
          paid: () => this.webhook(visit, "paid"),
          authorized: () => this.webhook(visit, "authorized"),
        };
      case "authorized":
        return { capture };
      case "paid":
        return this.below(2) > 0 ? { fulfil } : { lower, cancel };
      default:
        return { recall, cancel };
    }
  }

  private async arrive(): Promise<void> {
    const units = 1 + this.below(3);
    const hasGift = this.below(2) > 0;
    const fill = ({ it, variant, gift }: Side) =>
      it.buyer({ [variant]: units, ...(hasGift && { [gift]: 1 }) }).catch(() => undefined);
    const [ours, theirs] = await this.both(fill);
    assert.equal(!ours, !theirs);
    if (ours && theirs)
      this.visits.push({ buyers: [ours, theirs], units, hasGift, stage: "basket" });
  }

  private enter(visit: Visit): Promise<void> {
    const move = async (it: Buyer) => assert(!(await it.moveTo("ArrangingPayment")).errorCode);
    return this.advance(visit, "card", move);
  }

  private createIntent(visit: Visit, stage: "intent" | "mollie"): Promise<void> {
    const intents: string[] = (visit.intents = []);
    const create = (it: Buyer) =>
      stage === "mollie" ? it.createMolliePayment() : it.createIntent();
    return this.advance(visit, stage, async (it) => intents.push(await create(it)));
  }

  /** The plugin must agree exactly if the units are there. Only then does the other shop follow. */
  private async advance(
    visit: Visit,
    stage: Visit["stage"],
    act: (it: Buyer, n: number) => Promise<unknown>,
  ) {
    const hasUnits = await this.hasUnits(visit);
    assert.equal(await succeeds(act(visit.buyers[0]!, 0)), hasUnits);
    if (!hasUnits) return;
    await act(visit.buyers[1]!, 1);
    Object.assign(visit, { stage, isHeld: stage !== "paid" });
  }

  private async webhook(visit: Visit, status: Status): Promise<void> {
    const hasUnits = await this.hasUnits(visit);
    await this.both(async ({ it: { shop } }, n) => {
      // Vendure alone would sell a rival's units, or keep the money without a record.
      if (!hasUnits && n === 1) {
        await shop.admin.cancel(visit.buyers[n]!.order);
        if (status !== "authorized") return;
      }
      await this.duringUpdate(visit, n, () => this.deliver(visit, n, status));
    });
    const stage = status === "authorized" ? status : "paid";
    Object.assign(visit, { stage: hasUnits ? stage : "over", isHeld: false });
    const { order } = visit.buyers[0]!;
    if (hasUnits) assert.equal(the.shop.balance(order), visit.units * PRICE);
    else if (status === "authorized") assert.match(await the.lastNote(order), /^Cancel or refund/);
    else await the.refunds(order);
  }

  private async deliver({ intents }: Visit, n: number, status: Status): Promise<void> {
    const [{ shop }, id] = [this.sides[n]!.it, intents![n]!];
    if (status === "succeeded") assert.equal(await shop.stripe.succeed(id, shop.url(0)), 200);
    else assert.equal(await shop.mollie.report(id, status), 201);
  }

  /** The update repeats the present counts, so its turn does not change the result. */
  private async duringUpdate({ hasGift }: Visit, n: number, pay: () => Promise<void>) {
    if (!hasGift) return pay();
    const { it, variant, location, gift } = this.sides[n]!;
    const { stockOnHand } = await this.level();
    const counts = [
      { id: gift, stockOnHand: GIFTS },
      { id: variant, stockLevels: [{ stockLocationId: location, stockOnHand }] },
    ];
    await it.overlap(gift, [() => it.shop.admin.updateVariants(counts), pay]);
  }

  private async expire(): Promise<void> {
    const [{ variant, location }] = this.sides;
    await the.endHolds(variant, location);
    for (const visit of this.visits) visit.isHeld = false;
  }

  private async compare(visits: Visit[]): Promise<void> {
    const [ours, theirs] = await this.both(async ({ it: { shop }, variant }, n) => {
      const orders = visits.map(async ({ buyers }) => {
        const order = await shop.admin.order(buyers[n]!.order.id);
        return { state: order.state, money: shop.balance(order) };
      });
      return { orders: await Promise.all(orders), stock: await shop.admin.level(variant) };
    });
    assert.deepEqual(ours, theirs);
  }

  private async hasUnits({ isHeld, units }: Visit): Promise<boolean> {
    return isHeld === true || units <= (await this.free());
  }

  /** Returns the units that Vendure alone offers, less those of buyers who are paying. */
  private async free(): Promise<number> {
    const { stockOnHand, stockAllocated } = await this.level();
    return stockOnHand - stockAllocated - sum(this.visits, (it) => (it.isHeld ? it.units : 0));
  }

  private level() {
    return alone.shop.admin.level(this.sides[1].variant);
  }

  private both<T>(task: (side: Side, n: number) => Promise<T>): Promise<T[]> {
    return Promise.all(this.sides.map(task));
  }

  private below(limit: number): number {
    const hash = createHash("sha256").update(`${this.seed} ${this.draws++}`).digest();
    return hash.readUInt32BE() % limit;
  }
}

async function stockUp(it: Fixture): Promise<Side> {
  const { admin } = it.shop;
  const [variant, location] = [await admin.createVariant(0), await admin.createLocation()];
  await admin.setStock(variant, location, 7);
  const gift = await admin.createVariant(GIFTS, { price: 0 });
  if (it === the) await the.agree(variant, 7, 0, { location });
  return { it, variant, location, gift };
}

repeated(`no flow ends worse than without the plugin, from seed ${SEED} on`, async (round) => {
  const seed = SEED + round;
  const sequence = new Sequence(seed, await Promise.all([stockUp(the), stockUp(alone)]));
  try {
    for (let step = 0; step < STEPS; step++) {
      if (step === (seed * 17) % STEPS) await sequence.transfer();
      await sequence.step();
    }
    await sequence.finish();
  } catch (cause) {
    throw new Error(`SEED=${seed}: ${sequence.log.join(", ")}`, { cause });
  }
});
