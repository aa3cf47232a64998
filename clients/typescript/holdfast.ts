/**
 * A client for Holdfast in one file. Needs only `fetch`, as in Node.js 26 or Cloudflare Workers.
 *
 * A shop needs five calls of `Client`: `placeOrder`, `checkout`, `ship`, `change` and
 * `returnUnits`. `checkout` places an order, takes its payment and sells it.
 *
 * Every retry repeats the same idempotency key. A timeout is never reported as a refusal:
 * after an unanswered attempt, a placement voids its key before it says no.
 *
 * A value that cannot be sent as it is meant, such as `NaN`, rejects the call with a `TypeError` or
 * a `RangeError` before any request.
 */

/** The release of Holdfast that this file is from. */
export const VERSION: string = "0.2.0";

export type Json = Record<string, unknown>;

/**
 * Units set aside for a buyer. Times are RFC 3339 text.
 * `state` and `sold` describe the hold's own item: a `returned` cart may still have sold `lines`.
 */
export interface Hold {
  id: string;
  item: string;
  state: "waiting" | "held" | "sold" | "released" | "expired" | "returned";
  quantity: number;
  sold: number;
  region: string;
  placed_at: string;
  expires_at: string;
  expires_in_ms: number;
  extends_left: number;
  revision: number;
  buyer?: string;
  reference?: string;
  ahead?: number;
  units?: string[];
  adjacent?: boolean;
  lines?: Hold[];
  cart?: string;
  line_count?: number;
  wait_ms?: number;
  offered_at?: string;
  confirm_reference?: string;
  release_reason?: string;
  /** Absent until a unit has shipped. */
  shipped?: number;
  replaces?: string;
  included?: boolean;
  returning?: boolean;
  stayed_sold?: number[];
  /** The shipped units that were returned. `sold + came_back - shipped` are left to ship. */
  came_back?: number;
  /** The latest hold that took units of this one in a replacement or an exchange. */
  replaced_by?: string;
  /** This call of `Client.ship` left out lines, parts or an exchange that have units to ship. */
  lines_not_shipped?: boolean;
  /** An order has no item and no units of its own, only `lines`. */
  order?: boolean;
  /** The end of the time that an unpaid order's checkout has given for the payment. */
  pay_by?: string;
  pay_in_ms?: number;
  /** The id that a renewed order had when it expired. */
  renews?: string;
  gathering?: boolean;
  /** The return of the whole order or cart left out units of this line. */
  kept_units?: boolean;
  /** The number of a paid order's changes. */
  changes?: number;
  /** The change that added this line, from 1. */
  change?: number;
  /** Present only as `false`, for an item that needs no shipping. */
  ships?: boolean;
  /** In the `lines` of a paid order: the units to send now. */
  to_ship?: number;
  /** The units of a paid order that have shipped or are to ship. `Client.ship` compares it. */
  unit_count?: number;
  /**
   * In an order's `lines`: the units that the buyer pays for now. A bundle's part has 0, and units
   * that an exchange passed on still count. Absent if the node cannot tell, which does not mean 0.
   */
  billable?: number;
  /**
   * In the lists of orders and of unshipped holds: a line's units to ship that the shelf does not
   * cover, and 1 for an order that must wait.
   */
  short?: number;
  /** The number of lines that `lines` omits: they are forgotten, or their item was deleted. */
  missing_lines?: number;
  /** An order's paid units whose item was deleted before they shipped. */
  undeliverable?: { item: string; quantity: number }[];
  /** This return of a whole order may not have done what the caller meant. */
  warning?: string;
  /** For a released hold: the cancellation that has ended it. */
  cancelled?: Cancellation;
  /** The units that `Client.returnSales` has taken back, if any. */
  returned_in_bulk?: number;
  /** In `Client.listPaidOrders`: the time of the sale. */
  sold_at?: string;
  /** That time is unknown, so `sold_at` is the time of the placement. */
  undated?: boolean;
}

/** The cancelled item that has ended an unpaid hold or order. */
export interface Cancellation {
  item: string;
  /** The index of the requested line that has the item, or a bundle with it. */
  line?: number;
}

/**
 * An item's figures. Read them before a stock-take, and pass them to `Client.count` after it.
 * `on_hand`, `allowance` and `short` are absent until the item's first count or allowance.
 * An item with a deficit has `short` in any case.
 */
export interface Stock {
  item: string;
  state: "on-sale" | "sold-out" | "scheduled" | "over" | "paused" | "closed";
  available: number;
  held: number;
  sold: number;
  shipped: number;
  total: number;
  revision: number;
  on_hand?: number;
  allowance?: number;
  short?: number;
  /** The part that limits a bundle's `available`. */
  limited_by?: string;
  in_transit?: number;
  earmarked?: number;
  named_units?: boolean;
  on_request?: number;
  waiting?: number;
  waiting_holds?: number;
  paused_reason?: string;
  mark?: number;
  as_of?: string;
}

/** The part of a `Stock` that must be kept during a stock-take. */
export type StockRow = Pick<Stock, "item" | "shipped" | "revision">;

/** A count or an allowance was recorded. The shelf lacks `short` of the promised units. */
export interface Counted extends StockRow {
  outcome: "counted";
  on_hand: number;
  allowance: number;
  short: number;
  replayed: boolean;
}

/** An item's total was changed. `replayed` is true if an earlier attempt changed it. */
export interface Adjusted {
  outcome: "adjusted";
  item: string;
  total: number;
  revision: number;
  replayed: boolean;
}

/** One change of `Client.adjustTogether`. For a removal, `only_free` defaults to true. */
export interface Delta {
  item: string;
  delta: number;
  only_free?: boolean;
  /** The region whose quota rises with the total. */
  region?: string;
  /** Raises the floor of `region` over the added units. */
  protect?: boolean;
}

/** All totals were changed. `items` are in the order of the changes. */
export interface AdjustedTogether {
  outcome: "adjusted";
  items: (Pick<Stock, "item" | "total" | "available" | "revision"> & {
    /** The parts of a bundle, which do not follow its change. */
    parts_unchanged?: string[];
  })[];
  replayed: boolean;
}

/** The options of `Client.adjust`. */
export interface DeltaOptions {
  reason: string;
  /** The region whose quota changes with the total. */
  region?: string;
  only_free?: boolean;
  /** Raises the floor of `region` over the added units. */
  protect?: boolean;
}

/** One change of `Client.adjustMany`, with the arguments of its single call. */
export type StockChange = { key: string; reason?: string } & (
  | ({ item: string; delta: number } & DeltaOptions)
  | { row: StockRow; on_hand: number; allowance?: number }
  | { row: StockRow; allowance: number }
  | { row: StockRow; set_total: number }
);

/** A past change of an item's total. A count has `on_hand` and `shipped`. */
export interface Adjustment {
  at: string;
  reason: string;
  delta?: number;
  set_total?: number;
  region?: string;
  on_hand?: number;
  shipped?: number;
  allowance?: number;
}

/** A change of stock, such as a `sale` or a `count`. `units` is negative if units go. */
export interface StockCause {
  cause: string;
  detail?: string;
  units?: number;
  reason?: string;
}

/** A change of a bucket's stock, with the bucket's figures after the whole log entry. */
export interface Movement extends StockCause {
  at: string;
  region: string;
  bucket: number;
  after_shipment?: boolean;
  hold?: string;
  buyer?: string;
  reference?: string;
  replaces?: string;
  available?: number;
  held?: number;
  sold?: number;
  shipped?: number;
  on_hand?: number;
  allowance?: number;
  short?: number;
}

/** Movements, perhaps none. The last page has `since` and `complete` instead of `next_cursor`. */
export interface MovementPage {
  movements: Movement[];
  next_cursor?: string;
  /** No later movement is missing. */
  since?: string;
  /** The list reaches back to the item's creation. */
  complete?: boolean;
}

/** An item's rules. `Client.putItem` replaces all of them: an absent rule is switched off. */
export interface ItemDefinition {
  /** Required for a new item. Afterwards it must be unchanged or absent: see `Client.adjust`. */
  total?: number;
  buckets?: number;
  regions?: Record<string, { quota: number; floor?: number; buckets?: number }>;
  limit_per_buyer?: number;
  buyer_required?: boolean;
  /** Of an item's rules for holds, only `max_lifetime_ms` limits an order. */
  hold?: { ttl_ms?: number; max_ttl_ms?: number; max_lifetime_ms?: number; max_extends?: number };
  sale?: { opens_at?: string | Date; closes_at?: string | Date };
  metadata?: Record<string, string>;
  /** Makes the item a bundle of these parts. */
  includes?: readonly { item: string; quantity?: number }[];
  /** Lets `includes` change while bundles are held or sold, which keep their old parts. */
  sold_keep_parts?: boolean;
  /** Gives the item a waiting list; `{}` takes the defaults. */
  waiting?: { max?: number; longest_ms?: number };
  draw?: { source: string };
  /** Remembers sales longer than the cluster does. It is kept when absent, and 0 removes it. */
  sold_retention_ms?: number;
  /** Counts a sale against the limit only for so long. It is kept when absent; 0 removes it. */
  limit_period_ms?: number;
  /** `false` keeps new sales off the lists of things to ship. It is kept when absent. */
  ships?: boolean;
  /** Gives a buyer `limit_per_buyer` in each region. It is kept when absent. */
  limit_per_region?: boolean;
  /** `false` gives a shop's regions leaders on other shards. It is kept when absent. */
  local_regions?: boolean;
}

/** An item's definition and state. `Client.stock` reads its figures. */
export interface Item extends Omit<ItemDefinition, "buckets" | "sold_keep_parts"> {
  item: string;
  /** An item that is deleted and created again has a new number. */
  number: number;
  state: "open" | "paused" | "closed";
  paused_reason?: string;
  total: number;
  revision: number;
  created_at: string;
  default_region: string;
  regions: NonNullable<ItemDefinition["regions"]>;
  hold: NonNullable<ItemDefinition["hold"]>;
  sale?: { opens_at?: string; closes_at?: string };
  metadata: Record<string, string>;
  layout?: { home_shard: number; buckets: { id: number; shard: number; region_ordinal: number }[] };
  /** True once bucket 0 takes all new holds of a spread item. */
  collapsed?: boolean;
  /** True if the item is closed because its sale was called off. */
  cancelled?: boolean;
  /** Only the answer to a change has the figures of a shelf. */
  on_hand?: number;
  allowance?: number;
  shipped?: number;
  short?: number;
}

/** The units of one item that a hold, a line or a bundle's part has sold. */
export interface ItemSale {
  /** The id of the hold, line or part. */
  id: string;
  /** For a line or a part: the id of its order. */
  order?: string;
  /** The reference of the order, or of the single hold. */
  reference?: string;
  buyer?: string;
  sold_at: string;
  /** The time of the sale is unknown, so `sold_at` is that of the placement. */
  undated: boolean;
  /** This is a part of a bundle, such as one date of a season ticket. */
  included: boolean;
  /** The units that were paid for. */
  quantity: number;
  /** The units that are sold now. */
  sold: number;
  shipped: number;
  /** The running total of the units that `Client.returnSales` has taken back. */
  returned_in_bulk: number;
}

/** A range of times of sale. Text is RFC 3339. */
export interface SoldBetween {
  /** The first time within the range. */
  sold_from?: string | Date;
  /** The first time after the range. */
  sold_until?: string | Date;
}

/** One item's sales of some days. */
export interface SalesReportRow {
  item: string;
  sold: number;
  /** The units of `sold` that have come back since. */
  returned: number;
  /** The units of `sold` whose time of sale is unknown. They count at their placement. */
  undated: number;
}

/** A tenant's limits. `null` means no limit. */
export interface TenantLimits {
  calls_per_second: number | null;
  buyer_attempts_per_minute: number | null;
  holds: number | null;
  hide_positions: boolean;
}

/** A tenant, with the number of its `items` and the units that are held, sold and to ship. */
export interface Tenant {
  tenant: string;
  state: "open" | "deleting" | "deleted";
  items: number;
  held: number;
  sold: number;
  to_ship: number;
  limits: TenantLimits;
  /** In a shop, the holds that one shard remembers. */
  holds_max?: number;
}

/** A row of a section. It has either `numbers`, the first and the last, or `names`. */
export interface Row {
  row?: string;
  numbers?: readonly number[];
  step?: number;
  names?: readonly string[];
  category?: string;
  rank?: number;
  focus?: number | string;
  label?: string;
  on_request?: boolean;
}

/** Named units of an item. The units and their order cannot change later. */
export interface SectionDefinition {
  section: string;
  rows: readonly Row[];
  category?: string;
  /** Units that are off sale, without the section's name: `B.1`. */
  blocked?: readonly string[];
  resale?: boolean;
  on_request?: boolean;
}

/** A stored section. `units` is the number of its units. */
export interface Section extends SectionDefinition {
  revision: number;
  units: number;
}

export type UnitState = (typeof UNIT_STATES)[number];

/** A change. Apply it only if (`revision`, `step`) is greater than the pair that you have. */
export interface HoldfastEvent {
  id: string;
  /** Names the cluster, within which `id` is unique. */
  source?: string;
  specversion?: string;
  /** Such as `hold.confirmed`. Ignore the types that you do not know. */
  type: string;
  /** Only in the feed of all tenants. */
  tenant?: string;
  /** The item, or the id of an order. */
  subject: string;
  time: string;
  /** The state after the change. `isEvent` gives it its type. */
  data: Json;
  revision: number;
  step: number;
  /** For the types `hold.*`: the hold after the change. */
  hold?: Hold;
  /** In `hold.returned`: the units that came back with this event, and the return's options. */
  returned?: number;
  after_shipment?: boolean;
  restock?: boolean;
  /** In `hold.shipped`: the units that left with this event. */
  parcel?: number;
  /** In `stock.changed`: the changes other than by holds. */
  adjustments?: StockCause[];
}

/** The `data` of `hold.*`: the hold after the change. */
export type HoldEventData = Pick<Hold, keyof Hold> & Pick<HoldfastEvent, "step">;

/** The `data` of `stock.changed`: a bucket's figures. Only a tracked item has `shipped`. */
export type StockEventData = Pick<Item, "item" | "number"> &
  Pick<Movement, "bucket" | "region" | "shipped"> &
  Pick<Stock, "available" | "held" | "sold" | "on_hand" | "allowance" | "short"> &
  Pick<HoldfastEvent, "revision" | "step" | "adjustments">;

/** The `data` of `item.*`. A deleted item has its last `definition`. */
export type ItemEventData = Pick<Item, "item" | "number"> &
  Pick<HoldfastEvent, "revision" | "step"> & { definition: Item };

/** The `data` of each type of event that this client knows. */
export interface EventData {
  "hold.waiting": HoldEventData;
  "hold.gathering": HoldEventData;
  "hold.placed": HoldEventData;
  "hold.extended": HoldEventData;
  "hold.confirmed": HoldEventData;
  "hold.changed": HoldEventData;
  "hold.released": HoldEventData;
  "hold.expired": HoldEventData;
  "hold.returned": HoldEventData & Pick<HoldfastEvent, "returned" | "after_shipment" | "restock">;
  "hold.shipped": HoldEventData & Pick<HoldfastEvent, "parcel">;
  "stock.changed": StockEventData;
  "item.changed": ItemEventData;
  "item.deleted": ItemEventData;
}

/** An event of one of these types. A check of its `type` narrows its `data` further. */
export type EventOf<Type extends keyof EventData> = {
  [Each in Type]: Omit<HoldfastEvent, "type" | "data"> & { type: Each; data: EventData[Each] };
}[Type];

/**
 * Returns whether an event has one of these types, and narrows its `data`.
 * A comparison of `type` cannot do that, because a newer node may send any other type.
 */
export function isEvent<Type extends keyof EventData>(
  event: HoldfastEvent,
  ...types: [Type, ...Type[]]
): event is EventOf<Type> {
  return types.some((type) => type === event.type);
}

/** Handle `events`, then store `next`, even if there were none. */
export interface EventPage {
  events: HoldfastEvent[];
  next: string;
  more: boolean;
}

export interface EventOptions {
  /** A stored cursor, or `now`. Defaults to the oldest event kept. */
  after?: string | null | undefined;
  item?: string;
  /** Types or groups, such as `hold.confirmed` and `item`. */
  types?: readonly string[];
  /** `false` ends at the newest event. By default the feed waits for more, through any outage. */
  follow?: boolean;
  /** Ends the iteration at once, without an error. */
  signal?: AbortSignal;
}

/** Events in order. Every iteration begins at `cursor`. */
export interface EventFeed extends AsyncIterable<HoldfastEvent> {
  /** Store this after handling an event. As `after` it skips nothing, but may repeat a page. */
  readonly cursor: string | undefined;
  /** Yields whole pages. Empty ones keep the stored cursor of a quiet filter from expiring. */
  pages(): AsyncGenerator<EventPage>;
}

/**
 * The key has a hold. `replayed` is true if an earlier attempt made it.
 * A hold that is `sold`, or a cart or exchanged sale that is `returned`, has been confirmed.
 */
export interface Held {
  outcome: "held";
  hold: Hold;
  replayed: boolean;
}

/** The key's hold is in the waiting list. Charge nothing before it is held. */
export interface Waiting {
  outcome: "waiting";
  hold: Hold;
  replayed: boolean;
}

/** The hold was changed. `replayed` is true if an earlier attempt changed it. */
export interface Done {
  outcome: "done";
  hold: Hold;
  replayed: boolean;
}

/** A definite no. `reason` is a problem's slug, such as `sold-out`, or `unavailable`. */
export interface Refused {
  outcome: "refused";
  reason: string;
  detail: string;
  problem: Json;
  /** With `too-many-requests`: the time until the limit allows another attempt. */
  retry_after_s?: number;
}

/**
 * The call may still take effect. Repeat it with the same key and `again: true`.
 * `Client.change` needs only the key. After `Client.ship`, which needs neither, `key` is empty.
 */
export interface Unknown {
  outcome: "unknown";
  key: string;
  detail: string;
}

export type Changed = Done | Refused | Unknown;

export interface Keyed {
  /** 1 to 128 printable ASCII characters; anything else rejects with a `RangeError`. */
  key: string;
  /** Set this if an earlier call with the key has no known result. */
  again?: boolean;
}

/** The units to take from one item. Without `units`, a distinct item gives its best. */
export interface UnitSelection {
  /** Defaults to 1, or to the number of `units`. */
  quantity?: number;
  units?: readonly string[];
  category?: string;
  section?: string;
  row?: string;
  adjacent?: boolean;
}

/** A further item of a cart. */
export interface Line extends UnitSelection {
  item: string;
  region?: string;
  reference?: string;
}

/** Some of a hold's units: a number, or names on a distinct item. Defaults to all. */
export type Part = Pick<UnitSelection, "quantity" | "units">;

/** Sold units of a hold, by number or by name. */
export type SoldUnits = { hold: string } & Pick<ReturnOptions, "after_shipment" | "restock"> &
  ({ quantity: number } | { units: readonly string[] });

export interface PlaceOptions extends Keyed, UnitSelection {
  /** Makes the hold a cart, which is held, confirmed and released as one. Needs `buyer`. */
  lines?: readonly Line[];
  /** Releases this unsold hold in the same step, unless the placement is refused. */
  replaces?: string;
  /** Takes back these sold units in the same step. `quantity` then defaults to as many. */
  returns?: SoldUnits;
  /**
   * Required with `returns`. `true` sells the new hold at once; the outcome is `held`, also when
   * repeated. `false` only holds it, and its units go on sale if it expires.
   */
  confirm?: boolean;
  buyer?: string;
  region?: string;
  ttl_ms?: number;
  reference?: string;
}

/** A line of an order. With `from`, the first of these items with enough stock serves it. */
export type OrderLine =
  | Line
  | ({ from: readonly string[] } & Pick<Line, "quantity" | "region" | "reference">);

export interface OrderOptions extends Keyed, Pick<PlaceOptions, "confirm" | "ttl_ms"> {
  buyer: string;
  /** Your order number, for `Client.findOrders`. */
  reference?: string;
  /** The order that this one edits. It stands if this one is refused. */
  replaces?: string;
  /** Takes back these sold units, of any item, in the same step. */
  returns?: SoldUnits;
}

/** Sold units of an order's line, which is named by its item or by its id. */
export type ReturnedUnits = ({ item: string } | { hold: string }) &
  Pick<ReturnOptions, "after_shipment" | "restock"> &
  ({ quantity: number } | { units: readonly string[] });

/** The units that come back and the lines to add. One of the lists may be absent. */
export interface ChangeOptions extends Pick<Keyed, "key"> {
  returns?: readonly ReturnedUnits[];
  lines?: readonly OrderLine[];
}

/** The rules for all orders of a tenant. */
export type OrderBook = Pick<ItemDefinition, "hold" | "sold_retention_ms"> & {
  /** How long an order may keep its units while its payment is open. 0 removes the rule. */
  hold_for_payment_ms?: number;
};

/** The arguments of `placeOrder`, or with `item`, those of `place` or `placeOrWait`. */
export type Purchase =
  | ({ lines: readonly OrderLine[] } & Omit<OrderOptions, keyof Keyed | "confirm" | "returns">)
  | ({ item: string; wait_ms?: number } & Omit<PlaceOptions, keyof Keyed | "confirm" | "returns">);

export interface CheckoutOptions {
  /** The key of the placement and of its payment. */
  key: string;
  /** Gives whether the buyer has paid, or `undefined` while that is open. Must be idempotent. */
  charge: (key: string, hold: Hold) => boolean | undefined | Promise<boolean | undefined>;
  /** Cancels or refunds the key's payment, if there is one. Must be idempotent. */
  refund: (key: string) => unknown;
  /** The payment has arrived: `charge` is skipped, and an expired hold is sold if it can be. */
  paid?: boolean;
  /** Promises that the key is new. A refusal then ends the checkout, without a void or a refund. */
  firstTry?: boolean;
  /**
   * Gives the buyer of an order up to 60 days to pay; 0 means until the order's own deadline.
   * The time begins with the first such call, which also takes an expired order's units again.
   * Until it is over, an unpaid checkout is `pending`, even if the order expires.
   */
  pay_within_ms?: number;
}

/** The checkout has sold. Keep the payment, and store this `hold.id`: a renewal changes it. */
export interface Sold {
  outcome: "sold";
  hold: Hold;
}

/** The checkout has ended unsold. `reason` is `declined`, `overdue`, or that of a refusal. */
export interface NotSold {
  outcome: "not-sold";
  reason: string;
  detail: string;
  problem: Json;
}

/** The checkout has no result yet. Repeat it later, and refund nothing meanwhile. */
export interface Pending {
  outcome: "pending";
  /** `payment`, `waiting`, `outcome-unknown`, or that of a refusal. */
  reason: string;
  detail: string;
  /** Beside `pay_by`, the time until which the units are held. It may have passed. */
  expires_at?: string;
  /** The time until which the payment is awaited, if it has a deadline. */
  pay_by?: string;
}

export type CheckoutResult = Sold | NotSold | Pending;

export interface ReturnOptions extends Keyed, Part {
  /** `false` writes the units off. */
  restock?: boolean;
  /** `true` takes back a cart's lines too. */
  lines?: boolean;
  /** `true` takes back shipped units instead of unshipped ones. */
  after_shipment?: boolean;
}

export interface ClientOptions {
  token?: string;
  tenant?: string;
  /** Bounds a whole call. Defaults to 10,000. */
  timeoutMs?: number;
  /** Bounds one attempt. Defaults to 2,000. */
  attemptTimeoutMs?: number;
  /**
   * Bounds the requests in flight, apart from waits for events. Defaults to 128. Calls that
   * continue a purchase, such as confirms and voids, have as many again.
   * It has no effect in Cloudflare Workers, where no call waits for another.
   */
  inFlightMax?: number;
}

export interface Conditional {
  /** A revision or an ETag: the change applies only if the resource still has it. */
  ifMatch?: number | string;
}

export interface RequestOptions extends Conditional {
  key?: string;
}

/** A successful answer. Pass its `etag` as `ifMatch` to change only what was read. */
export interface HoldfastResponse {
  status: number;
  body: Json;
  etag: string | undefined;
  replayed: boolean;
}

/**
 * A call without an `outcome` failed. `reason` is a slug, `unavailable` or `outcome-unknown`. It is
 * like `http-404` if the answer to a read is not Holdfast's.
 */
export class HoldfastError extends Error {
  readonly reason: string;
  readonly problem: Json;
  readonly retry_after_s: number | undefined;

  constructor(reason: string, detail: string, problem: Json, retryAfterS?: number) {
    super(`${reason}: ${detail}`);
    this.name = "HoldfastError";
    this.reason = reason;
    this.problem = problem;
    this.retry_after_s = retryAfterS;
  }
}

/**
 * Whether this is workerd, the runtime of Cloudflare Workers. Each timer, connection and promise
 * there belongs to one incoming request. workerd drops them when that request ends, without running
 * a `finally`, and cancels a request that waits only for the work of another.
 *
 * Requests there may therefore share what the client knows, such as the current node, but no work:
 * no slot, no batch and no task in the background.
 */
const IS_WORKERD =
  (globalThis as { navigator?: { userAgent?: string } }).navigator?.userAgent ===
  "Cloudflare-Workers";
const BATCH_MAX = 500;
/** A larger operation travels alone, so that it cannot push a batch over a node's body limit. */
const BATCHED_CHARS_MAX = 2_000;
/** Each request in flight takes a connection. More of them only lengthen the queues in the node. */
const IN_FLIGHT_MAX = 128;
/**
 * A paused item keeps its requests for seconds. These shares of the requests in flight leave room
 * for the other items, both before and after a node reports the stall.
 */
const ONE_SUBJECT_SHARE = 1 / 2;
const ALL_STALLED_SHARE = 1 / 4;
/**
 * A batch ends with its earliest call. So a call stays out if it has less than this share of the
 * others' time: in a rush, some retry would otherwise make every batch time out.
 */
const TIMELY_SHARE = 0.75;
/**
 * A node answers a batch only with its slowest operation, so a batch of several subjects gets a
 * short deadline. The least one exceeds a bucket's default wait for stock.
 */
const MIXED_MS_MIN = 300;
/** The deadline grows by this for each subject. A full batch has the default attempt. */
const MS_PER_SUBJECT = 4;
/** On a slow cluster, the deadline grows by this multiple of the latency of recent changes. */
const LATENCY_FACTOR = 4;
/** The least of this many counts, because a paused shard also slows some changes that succeed. */
const LATENCIES_KEPT = 16;
/** A subject stays stalled for this long. It exceeds a default attempt and its backoff. */
const STALL_MS = 5_000;
/** One more stalled subject clears the table. */
const STALLS_MAX = 4_096;
const STALL_TYPES = [
  "/problems/item-paused",
  "/problems/deadline-passed",
  "/problems/outcome-unknown",
];
/** Waits for events are counted apart, because each keeps its connection for seconds. */
const LONG_POLLS_MAX = 256;
/** A longer timer would fire at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;
const STOCK_ITEMS_MAX = 100;
/** Many proxies refuse a request line above 8 KiB. */
const QUERY_CHARS_MAX = 7_000;
/** The longest deadline that a node accepts. */
const DEADLINE_MS_MAX = 30_000;
/** The node answers by the deadline; the answer then needs time to arrive. */
const GRACE_MS = 50;
/**
 * The most connections that one lane is opening to one node. A TLS handshake costs a node as much
 * as eight requests, and a slow node finds every connection busy.
 */
const DIALS_MAX = 4;
/** The longest wait for a turn to dial. It leaves a default attempt the time to dial. */
const DIAL_WAIT_MS_MAX = 800;
/** The most idle connections to one node that are left to urgent calls. Each costs a dial. */
const RESERVE_MAX = 4;
/**
 * The most stalled subjects whose urgent calls travel apart at one time. Each hold stalls by
 * itself, so one short pause would otherwise turn all confirms into single requests.
 */
const URGENT_APART_MAX = 8;
/** The longest time for which an urgent batch keeps later ones waiting. */
const LINGER_MS = 200;
/** The client's own connections stay open for this long, so that they outlast a card payment. */
const IDLE_MS = 30_000;
/** A hidden pool reports no connection, so a dial counts until its answer, or for this long. */
const HIDDEN_DIAL_MS = 20;
/** The pool of Node.js closes a connection that has been idle for this long. */
const HIDDEN_IDLE_MS = 4_000;
/** The tokens of a full retry budget: four calls can retry at full pace through a whole timeout. */
const TOKENS_MAX = 100;
const TOKENS_PER_SECOND = 10;
/** As in gRPC, a busy client may repeat a tenth of its calls. */
const TOKENS_PER_VERDICT = 0.1;
/** The least pause of a retry without a token. It is the `Retry-After` of an overloaded node. */
const SLOWED_PAUSE_MS = 1_000;
/** That pause shrinks to this as the call's end nears. It is the mean pause of a long outage. */
const LAST_PAUSE_MS = 250;
/** The least pause after a reset, a timeout or a failed dial. */
const SILENT_PAUSE_MS = 50;
/** The pause before the repeat of a change that has answered 202. */
const REPEAT_PAUSE_MS = 50;
/** An attempt waits this share of its time before a probe, and the probe as long for its answer. */
const PATIENCE_SHARE = 0.3;
/** A waiting attempt checks this often whether its node has vanished. */
const WATCH_MS = 100;
/** A silent failure after this time counts as a timeout. A quicker one is cheap to meet again. */
const TIMEOUT_MS_MIN = 500;
/** The rotation skips a node for this long after a timeout. It exceeds a default attempt. */
const SUSPECT_MS = 3_000;
/** A follower of events leaves a node that stays silent for longer than this and an attempt. */
const EVENT_WAIT_MS = 10_000;
/** In the order of their codes in a seat map. */
const UNIT_STATES = ["free", "held", "sold", "blocked"] as const;
const KEY_IS_USED = ["key-voided", "idempotency-key-reused"];
/** These refusals hold for every copy of a request, including one that is still in transit. */
const FINAL = [...KEY_IS_USED, "hold-confirmed", "hold-released", "hold-shipped", "paid-twice"];
/** So does `not-replaceable`, except for a hold that can still get its units or be sold. */
const MAY_BECOME_REPLACEABLE = ["waiting", "not-sold"];
/** These statuses judge the request, unlike those of an outage, a pause, a limit or a token. */
const LASTING = [404, 409, 410, 413, 422];
const ENDED = ["hold-expired", "hold-released", "hold-returned"];
/** After these refusals, the key's payment may belong to a sale, perhaps one with other terms. */
const MAY_HAVE_SALE = ["idempotency-key-reused", "hold-confirmed", "hold-expired"];
const PAY_WITHIN_MS_MAX = 60 * 86_400_000;
const BEFORE_ALL_SALES = "1970-01-01T00:00:00Z";
/** Error codes which prove that no request was sent. */
const NOT_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "UND_ERR_CONNECT_TIMEOUT"];
/** So does any error of these system calls. */
const BEFORE_SENDING = ["connect", "getaddrinfo"];
/** The process or the machine has no free file descriptor, which is not the node's fault. */
const NO_DESCRIPTOR = ["EMFILE", "ENFILE"];
/** The codes of a failed TLS handshake, before which no request is sent. */
const TLS_REFUSED = /CERT|^UNABLE_TO_VERIFY_|^ERR_SSL_WRONG_VERSION_NUMBER$/;
const FOREIGN = "the answer is not from Holdfast's API; check the URL and any gateway";
const UNFINISHED = "the change has begun, but is not complete";
const UNSENT = "not sent: earlier requests of this client are still unanswered";
const CROWDED = "earlier connections to this node are still being opened";
const VANISHED = "the node does not answer a probe";
/** The calls under these paths concern a hold, an order or a key that exists already. */
const URGENT_PATH = /^\/v1\/(?:holds|orders|receipts)\//;
/** A `POST` to these paths may be a new placement. */
const PLACEMENT_PATH = /^\/v1\/(?:orders|items\/[^/]+\/holds|holds:batch)$/;
const HOLDS_BATCH = "/v1/holds:batch";
const SUBJECT_IN_PATH = /^\/v1\/(?:items|holds)\/([^/?]+)/;
const STOCK_BATCH = "/v1/adjustments:batch";
/** Each name is a member that a node has in every success of these routes, here without /v1/. */
const MARKS = Object.entries({
  extends_left: "POST (orders|sales|items/[^/]+/(holds|sales))|(GET|POST) holds/.+",
  item: "[A-Z]+ items/[^/]+|POST items/[^/]+/(adjustments|pause|resume|close|cancel)",
  state: "(GET|POST) receipts/.+",
  items: "GET (items|stock|sales-report)|POST adjustments",
  holds: "GET holds",
  orders: "GET orders",
  events: "GET events",
  hold: "(GET|PUT) order-book",
  available: "GET items/[^/]+/availability",
  adjustments: "GET items/[^/]+/adjustments",
  movements: "GET items/[^/]+/movements",
  sections: "GET items/[^/]+/(sections|units)",
  rows: "(GET|PUT) items/[^/]+/sections/.+",
  sales: "GET items/[^/]+/sales|POST items/[^/]+/returns",
  tenants: "GET /admin/v1/tenants",
  pending_nodes: "DELETE /admin/v1/tenants/[^/]+|POST /admin/v1/tenants/[^/]+/free",
}).map(([name, routes]) => ({ name, routes: new RegExp(`^(${routes})$`) }));
const LONG_POLL = /^(\/v1\/events\?(?:.*&)?wait_ms=)(\d{1,5})(&.*|)$/;

const SELECTION = ["quantity", "units", "category", "section", "row", "adjacent"];
const GIVEN_BACK = ["replaces", "returns"];
const PLACEMENT = [...SELECTION, ...GIVEN_BACK, "buyer", "region", "ttl_ms", "reference", "lines"];
const SALE = [...PLACEMENT, "wait_ms"];
const ORDER = [...GIVEN_BACK, "buyer", "ttl_ms", "reference"];
const INTEGERS = ["quantity", "ttl_ms", "wait_ms", "allowance", "set_total"];
const LINE = [...SELECTION, "item", "region", "reference", "buyer"];
const EVENT_EFFECTS = ["returned", "after_shipment", "restock", "parcel", "adjustments"];
const CHANGES = {
  confirm: ["quantity", "units", "reacquire", "reference"],
  extend: ["ttl_ms"],
  release: ["reason"],
  return: ["quantity", "units"],
};
/** The flags of `returns` and of a return, with their defaults. */
const EXCHANGE_FLAGS = { restock: true, after_shipment: false };
const RETURN_FLAGS = { ...EXCHANGE_FLAGS, lines: false };

/** The result of one attempt. `retry` means that nothing was taken, unless `isForeign`. */
interface Attempt {
  kind: "ok" | "refused" | "retry" | "unanswered";
  detail: string;
  body: Json;
  slug: string;
  replayed: boolean;
  backOff: boolean;
  status: number;
  etag?: string | undefined;
  retryAfterS?: number | undefined;
  /** The index of the node that was tried; absent if the request never left the queue. */
  node?: number;
  /** The answer may be that of a gateway, which may have passed the request on. */
  isForeign?: boolean;
  /** The time between a batch and its answer. */
  elapsedMs?: number;
  /** No answer came: the dial failed, the connection broke, or the time ran out. */
  isSilent?: boolean;
}

/**
 * The items or the hold that a call names: sorted path segments, joined by `/`. It is empty if they
 * are not known. A pause can stall all calls with the same subject.
 */
type Subject = string;

/**
 * An urgent call continues a purchase. Each lane has its own batches, slots and turns to dial, so
 * that a confirm never waits behind new placements.
 */
const LANES = ["urgent", "ordinary"] as const;
type Lane = (typeof LANES)[number];

/** The times and the rank of one attempt. */
interface Turn {
  /** The end of the call. */
  deadline: number;
  /** A request that is still queued at this time is not sent: its answer might come too late. */
  sendBy: number;
  /** The attempt settles an earlier one, and so goes before the new calls of its lane. */
  goesFirst: boolean;
  /** The nodes that cannot serve the call. */
  avoid: ReadonlySet<number>;
  /** The call may be sent again after an unanswered attempt. */
  isRepeatable: boolean;
}

/** An attempt that may leave its node early: see `Client.#hasVanished`. */
interface Watch {
  node: number;
  sentAt: number;
  /** The time of the first probe. */
  probeAt: number;
  /** The end of the attempt. */
  until: number;
}

/** The last attempt of a call, and whether any attempt went unanswered. */
interface Attempts {
  last: Attempt;
  doubt: boolean;
}

interface Call {
  method: string;
  path: string;
  body?: Json | undefined;
  key?: string | undefined;
  ifMatch?: string | undefined;
  /** The change may be repeated although it has no key. */
  repeatable?: boolean;
  signal?: AbortSignal | undefined;
  /** The call finds out what an earlier request did. */
  resolvesDoubt?: boolean;
  /** The time until which the node may hold its answer back. */
  waitEnds?: number;
  /** The subject, if the path does not name all of it. */
  subject?: Subject;
  /** The deadline for the node, if it is less than the attempt's time. */
  answerWithinMs?: number;
  /** The call is urgent although its path does not say so, like a placement that is paid. */
  isMarkedUrgent?: boolean;
}

/** One checked placement. */
interface Placement extends Call {
  key: string;
  body: Json;
  /** Says where the key is kept, and is the body of its void. */
  scope: Json;
  /** Names the call in a batch. */
  operation: Json | undefined;
}

/** One checked adjustment or count. */
interface StockCall extends Call {
  key: string;
  body: Json;
  /** The same change as a member of a batch. */
  entry: Json;
}

/** One attempt to place or to ship, waiting to be sent alone or in a batch. */
interface Queued {
  operation: Json;
  call: Call;
  turn: Turn;
  subject: Subject;
  resolve: (result: Attempt | Promise<Attempt>) => void;
}

function attempt(kind: Attempt["kind"], detail: string, more: Partial<Attempt> = {}): Attempt {
  return { kind, detail, body: {}, slug: "", replayed: false, backOff: false, status: 0, ...more };
}

function asObject(value: unknown): Json | undefined {
  return typeof value === "object" && value !== null ? (value as Json) : undefined;
}

function asText(value: unknown): string {
  return typeof value === "string" ? value : "";
}

/** Returns whether a body is a node's answer to the call. Every release sends these members. */
function isOwn({ method, path }: Call, status: number, json: unknown): json is Json {
  const body = asObject(json);
  if (!body) return false;
  if (status >= 200 && status < 300) {
    const route = `${method} ${path.replace(/^\/v1\/|\?.*/g, "")}`;
    const mark = MARKS.find(({ routes }) => routes.test(route));
    return !mark || mark.name in body;
  }
  return (
    asText(body.type).startsWith("/problems/") &&
    body.status === status &&
    typeof body.retry_same_key === "boolean" &&
    // A node that got a mangled path has looked at neither the key nor the id.
    body.reason !== "unknown-path"
  );
}

function answered(call: Call, { status, headers }: Response, json: unknown): Attempt {
  const replayed = headers.get("idempotent-replayed") === "true";
  if (isOwn(call, status, json)) return classify(status, json, replayed, headers);
  // Only the status counts, and only for whether another attempt may help.
  let last = classify(status, {}, false, headers);
  if (last.kind === "ok") {
    // A body that is no JSON object may be a node's that was cut short.
    const slug = `http-${status}`;
    last = asObject(json) ? attempt("refused", "", { slug }) : attempt("unanswered", "");
  }
  // The single calls that follow a rejected batch get their own answers.
  const fallsBack = call.path === STOCK_BATCH && last.kind === "refused";
  return { ...last, detail: `HTTP status ${status}: ${FOREIGN}`, isForeign: !fallsBack };
}

function classify(status: number, body: Json, replayed: boolean, headers?: Headers): Attempt {
  if (status >= 200 && status < 300) {
    return attempt("ok", "", { body, replayed, status, etag: headers?.get("etag") ?? undefined });
  }
  const slug = asText(body.type).split("/problems/")[1] ?? "";
  const detail = `${status} ${slug}: ${asText(body.detail)}`;
  // Only Holdfast's own 503 promises that nothing was taken; a proxy's does not.
  if (status >= 500 && !(status === 503 && slug)) return attempt("unanswered", detail, { body });
  const staysPaused =
    slug === "item-paused" && (body.reason === "operator" || body.reason === "invariant");
  // A cart that lost a line has been released, which uses up its key.
  const spent = "line" in body && body.retry_same_key === false;
  if (status === 429) {
    const wait = headers?.get("retry-after") ?? "";
    const retryAfterS = /^\d{1,9}$/.test(wait) ? Number(wait) : undefined;
    const limit = { body, slug: "too-many-requests", backOff: true, retryAfterS };
    return attempt(spent ? "refused" : "retry", detail, limit);
  }
  if ([421, 425, 503].includes(status) && !staysPaused && !spent) {
    return attempt("retry", detail, { body, backOff: slug === "overloaded" });
  }
  return attempt("refused", detail, { body, slug: slug || `http-${status}` });
}

function refusal({ slug, detail, body, retryAfterS }: Attempt): Refused {
  const wait = retryAfterS === undefined ? {} : { retry_after_s: retryAfterS };
  return { outcome: "refused", reason: slug || "unavailable", detail, problem: body, ...wait };
}

/** Returns whether the node has answered that a shard did not decide the call. */
function isStalled({ kind, body }: Attempt): boolean {
  return (kind === "retry" || kind === "unanswered") && STALL_TYPES.includes(asText(body.type));
}

/** Returns whether the answer shows that the node has reached the call's shards. */
function isDecided({ kind, body }: Attempt): boolean {
  return kind === "ok" || body.status === 409;
}

/** Returns whether the next attempt should go to another node. */
function isFailure(result: Attempt): boolean {
  return result.kind === "retry" || result.kind === "unanswered" || lacksToken(result);
}

/** Returns whether a call continues a purchase. Its retries need no token. */
function isUrgent({ isMarkedUrgent, body, path }: Call): boolean {
  return isMarkedUrgent === true || body?.reacquire === true || URGENT_PATH.test(path);
}

function laneOf(call: Call): Lane {
  return isUrgent(call) ? "urgent" : "ordinary";
}

function mayPlace({ method, path }: Call): boolean {
  return method === "POST" && PLACEMENT_PATH.test(path);
}

function subjectOf({ subject, path }: Call): Subject {
  return subject ?? SUBJECT_IN_PATH.exec(path)?.[1] ?? "";
}

/** Returns every item from which a placement may take units. */
function itemsOf({ scope, body }: Placement): Subject {
  const lines = (body.lines ?? []) as Json[];
  const names = [scope, ...lines].flatMap((part) => part.from ?? part.item ?? []);
  // `encodeURIComponent` throws for a lone surrogate, which is refused elsewhere.
  const wellFormed = names.map(asText).filter((name) => name.isWellFormed());
  const segments = wellFormed.map(encodeURIComponent);
  return [...new Set(segments)].sort().join("/");
}

function batchResult(call: Call, whole: Attempt, at: number, name: string): Attempt {
  const own = asObject(asObject(whole.body.results)?.[at]) ?? {};
  const [status, body] = [Number(own.status), own.problem ?? own[name]];
  if (isOwn(call, status, body)) return classify(status, body, own.replayed === true);
  const detail = `HTTP status ${whole.status}: ${FOREIGN}`;
  return attempt("refused", detail, { slug: `http-${whole.status}`, isForeign: true });
}

/** Returns the successful attempt of an adjustment or a count, or else its outcome. */
function stockResult(key: string, attempts: Attempts): Attempt | Refused | Unknown {
  const { last, doubt } = attempts;
  if (last.status === 202) return { outcome: "unknown", key, detail: "202: not finished yet" };
  if (last.kind === "ok") return last;
  // A revision never comes back.
  const final = isFinal(last) || last.slug === "revision-mismatch";
  if (doubt && !final) return { outcome: "unknown", key, detail: last.detail };
  return refusal(last);
}

function counted(last: Attempt | Refused | Unknown): Counted | Refused | Unknown {
  if ("outcome" in last) return last;
  const { item, revision, on_hand, allowance, shipped, short } = last.body as unknown as Counted;
  const { replayed } = last;
  return { outcome: "counted", item, revision, on_hand, allowance, shipped, short, replayed };
}

function adjusted(last: Attempt | Refused | Unknown): Adjusted | Refused | Unknown {
  if ("outcome" in last) return last;
  const { item, total, revision } = last.body as unknown as Item;
  return { outcome: "adjusted", item, total, revision, replayed: last.replayed };
}

function failure(method: string, { last, doubt }: Attempts): HoldfastError {
  const reason = doubt && method !== "GET" ? "outcome-unknown" : refusal(last).reason;
  return new HoldfastError(reason, last.detail, last.body, last.retryAfterS);
}

/** Returns whether a refusal also holds for a copy that is still in transit. */
function isFinal({ slug, body }: Attempt): boolean {
  if (slug === "not-replaceable") return !MAY_BECOME_REPLACEABLE.includes(asText(body.reason));
  return FINAL.includes(slug) || body.final === true;
}

/** Returns whether the cluster's record of the key keeps every copy from acting. */
function endsKey({ slug, body }: Attempt): boolean {
  return KEY_IS_USED.includes(slug) || body.final === true;
}

/** Returns the call with `final`, which makes the cluster remember a no under its key. */
function madeFinal(call: Call): Call {
  return { ...call, body: { ...call.body, final: true } };
}

/** Returns whether a 429 names a limit that another node would apply too. */
function limitsEveryNode({ body }: Attempt): boolean {
  return "type" in body && body.reason !== "tenant" && body.reason !== "in-flight";
}

/** Returns whether a node lacks the token. One that has lost its disk lacks every token. */
function lacksToken({ slug, body }: Attempt): boolean {
  return slug === "unauthenticated" && body.reason === "unknown";
}

/** Returns whether the cause of a failed `fetch` proves that no request was sent. */
function provesUnsent(cause: Json): boolean {
  // A name with several addresses gives an error for each.
  if (Array.isArray(cause.errors) && cause.errors.length > 0) {
    return cause.errors.every((each) => provesUnsent(asObject(each) ?? {}));
  }
  const [code, syscall] = [asText(cause.code), asText(cause.syscall)];
  return NOT_SENT.includes(code) || BEFORE_SENDING.includes(syscall) || TLS_REFUSED.test(code);
}

/** Returns whether a sale has ended after an exchange. It still counts as paid. */
function isExchanged({ state, replaced_by }: Hold): boolean {
  return state === "returned" && replaced_by !== undefined;
}

/** Returns whether a sale may be one line of a lost cart, which stays paid after its return. */
function isRestoredAlone({ confirm_reference, lines = [] }: Hold): boolean {
  return confirm_reference === "holdfast --sales" && lines.every((it) => it.included);
}

/**
 * Returns whether a returned cart may have a sold line. A held line is about to be sold, and a
 * forgotten one may never have come back. Only an order's return covers all its lines.
 */
function mayBeSold({ lines, line_count = 0, order }: Hold): boolean {
  if (!lines || (lines.length < line_count && !order)) return true;
  return lines.some((it) => it.state === "sold" || it.state === "held" || isExchanged(it));
}

function wrong(name: string, rule: string, value: unknown): string {
  const shown = asObject(value) ? Object.prototype.toString.call(value) : String(value);
  const type = value === undefined ? "" : `${typeof value} `;
  return `${name} must be ${rule}, not ${type}${shown.slice(0, 40)}`;
}

function checkText(name: string, value: unknown): string {
  if (typeof value !== "string") throw new TypeError(wrong(name, "a string", value));
  return value;
}

function checkInteger(name: string, value: unknown): number {
  if (typeof value !== "number") throw new TypeError(wrong(name, "a number", value));
  if (!Number.isSafeInteger(value)) throw new RangeError(wrong(name, "a safe integer", value));
  return value;
}

function checkFlag(name: string, value: unknown): boolean {
  if (typeof value !== "boolean") throw new TypeError(wrong(name, "true or false", value));
  return value;
}

function checkTimeout(name: string, value: unknown): number {
  if (typeof value !== "number") throw new TypeError(wrong(name, "a number", value));
  if (!(value > 0)) throw new RangeError(wrong(name, "above 0", value));
  return value;
}

function checkTime(name: string, value: unknown): string {
  if (typeof value === "string") return value;
  // `instanceof` would refuse the `Date` of another realm.
  if (Object.prototype.toString.call(value) !== "[object Date]") {
    throw new TypeError(wrong(name, "a Date or RFC 3339 text", value));
  }
  const time = value as Date;
  if (Number.isNaN(time.getTime())) throw new RangeError(`${name} is an invalid Date`);
  return time.toISOString();
}

function checkObject(name: string, value: unknown): Json {
  // JSON shows a `Map`, a `Set` or a promise as `{}`.
  if (Object.prototype.toString.call(value) === "[object Object]") return value as Json;
  throw new TypeError(wrong(name, "a plain object", value));
}

/** Returns whether `given` is `known` abbreviated, with one typing error, or two letters longer. */
function resembles(given: string, known: string): boolean {
  const letters = (name: string): string[] => [...name.toLowerCase().replaceAll("_", "")];
  const [a, b] = [letters(given), letters(known)];
  let shared = 0;
  for (; a.length > 0 && a[0] === b[0]; shared++) [a, b].forEach((rest) => rest.shift());
  for (; a.length > 0 && a.at(-1) === b.at(-1); shared++) [a, b].forEach((rest) => rest.pop());
  const isTypo = a.length <= 2 && (b.length === 0 || a.join() === b.toReversed().join());
  return shared >= 3 && (a.length === 0 || isTypo || (a.length === 1 && b.length === 1));
}

/** Throws for an option that is not `known`. */
function rejectUnknown(name: string, options: unknown, known: readonly string[]): Json {
  const given = checkObject(name, options);
  const unknown = Object.keys(given).find((it) => !known.includes(it) && given[it] !== undefined);
  if (unknown === undefined) return given;
  throw new TypeError(`${name} has no member "${unknown}", only ${known.join(", ")}`);
}

/** Throws for a misspelling of an absent option. Other members pass, as those of a wider object. */
function rejectMisspelt(options: unknown, known: readonly string[]): Json {
  const given = checkObject("options", options);
  for (const name of Object.keys(given)) {
    if (known.includes(name) || given[name] === undefined) continue;
    const meant = known.find((it) => given[it] === undefined && resembles(name, it));
    if (meant) throw new TypeError(`options has no member "${name}": write "${meant}"`);
  }
  return given;
}

/** Returns a checked copy of one member of a request about a hold. */
function member(name: string, value: unknown, prefix: string): unknown {
  const label = prefix + name;
  if (INTEGERS.includes(name)) return checkInteger(label, value);
  if (["adjacent", "reacquire", "only_free"].includes(name)) return checkFlag(label, value);
  if (name === "returns") return soldUnits(label, value);
  if (["units", "from"].includes(name)) return checkEach(label, value, checkText);
  if (name === "lines") return checkEach(label, value, line);
  return checkText(label, value);
}

function checkEach<T>(name: string, value: unknown, check: (name: string, it: unknown) => T): T[] {
  if (!Array.isArray(value)) throw new TypeError(wrong(name, "an array", value));
  return Array.from(value, (each: unknown, at) => check(`${name}[${at}]`, each));
}

/** Returns checked copies of the named members that are neither `undefined` nor `null`. */
function members(given: Json, names: readonly string[], prefix = ""): Json {
  const checked: Json = {};
  for (const name of names) {
    if (given[name] != null) checked[name] = member(name, given[name], prefix);
  }
  return checked;
}

/** Like `members`, for the units of one item: one unit, unless the members say otherwise. */
function selection(given: Json, names: readonly string[], prefix = ""): Json {
  const checked = members(given, names, prefix);
  const quantity = asObject(checked.returns)?.quantity ?? 1;
  return "units" in checked ? checked : { quantity, ...checked };
}

function line(name: string, value: unknown): Json {
  const given = rejectUnknown(name, value, LINE);
  checkText(`${name}.item`, given.item);
  return selection(given, LINE, `${name}.`);
}

function orderLine(name: string, value: unknown): Json {
  if (checkObject(name, value).from === undefined) return line(name, value);
  const names = ["from", "quantity", "region", "reference"];
  return selection(rejectUnknown(name, value, names), names, `${name}.`);
}

/** An exchange has no default for `confirm`, so `false` is sent too. */
function confirmFlag(given: Json): Json {
  if (given.confirm === undefined) return {};
  const confirm = checkFlag("confirm", given.confirm);
  return confirm || given.returns ? { confirm } : {};
}

function orderBody(lines: unknown, options: unknown): Json {
  const given = rejectUnknown("options", options, [...ORDER, "confirm", "key", "again"]);
  checkText("buyer", given.buyer);
  const terms = { ...members(given, ORDER), ...confirmFlag(given) };
  return { ...terms, lines: checkEach("lines", lines, orderLine) };
}

function holdPlacement(item: string, options: PlaceOptions, waitMs?: number): Placement {
  const given = rejectMisspelt(options, [...PLACEMENT, "key", "again"]);
  const body = selection(given, PLACEMENT);
  // A wider object may have another member of this name, such as a method.
  if (body.returns || given.confirm === true) {
    Object.assign(body, confirmFlag(given));
  }
  const isCart = Array.isArray(body.lines) && body.lines.length > 0;
  if (!isCart) delete body.lines;
  if (waitMs !== undefined) body.wait_ms = waitMs;
  const path = itemPath(item, "/holds");
  const scope = { item: checkId("item", item), buyer: body.buyer, region: body.region };
  // A cart would delay the other calls of its batch.
  const operation = isCart ? undefined : { op: "place", item: scope.item };
  return { method: "POST", path, body, key: checkHeader("key", options.key), scope, operation };
}

function orderPlacement(lines: readonly OrderLine[], options: OrderOptions): Placement {
  const [body, key] = [orderBody(lines, options), checkHeader("key", options.key)];
  const scope = { order: true, buyer: body.buyer };
  return { method: "POST", path: "/v1/orders", body, key, scope, operation: { op: "order" } };
}

function purchasePlacement(purchase: Purchase, { key, pay_within_ms }: CheckoutOptions): Placement {
  if ("item" in purchase) {
    if (pay_within_ms != null) {
      throw new TypeError("pay_within_ms needs an order: use `lines` without `item`");
    }
    const { item, wait_ms, ...terms } = purchase;
    if (wait_ms == null) return holdPlacement(item, { ...terms, key });
    checkText("buyer", terms.buyer);
    return holdPlacement(item, { ...terms, key }, checkInteger("wait_ms", wait_ms));
  }
  const { lines, ...terms } = purchase;
  const order = orderPlacement(lines, { ...terms, key });
  if (pay_within_ms == null) return order;
  if (checkInteger("pay_within_ms", pay_within_ms) < 0 || pay_within_ms > PAY_WITHIN_MS_MAX) {
    throw new RangeError(wrong("pay_within_ms", "0 to 60 days", pay_within_ms));
  }
  return { ...order, body: { ...order.body, pay_within_ms } };
}

function voidOf(placement: Placement): Call {
  const { key, scope } = placement;
  const path = `/v1/receipts/${segment("key", key)}/void`;
  const subject = itemsOf(placement);
  return { method: "POST", path, body: scope, key, resolvesDoubt: true, subject };
}

function jointDelta(name: string, value: unknown): Json {
  const given = rejectUnknown(name, value, ["item", "delta", "only_free", "region", "protect"]);
  const item = checkId(`${name}.item`, given.item);
  const delta = checkInteger(`${name}.delta`, given.delta);
  const flags = changedFlags(given, { protect: false }, `${name}.`);
  return { item, delta, ...members(given, ["only_free", "region"], `${name}.`), ...flags };
}

function soldUnits(name: string, value: unknown, owners = ["hold"]): Json {
  const names = [...owners, "quantity", "units"];
  const given = rejectUnknown(name, value, [...names, ...Object.keys(EXCHANGE_FLAGS)]);
  const checked = members(given, names, `${name}.`);
  if (owners.filter((it) => it in checked).length === 1 && Object.keys(checked).length === 2) {
    return { ...checked, ...changedFlags(given, EXCHANGE_FLAGS, `${name}.`) };
  }
  const owner = owners.map((it) => `"${it}"`).join(" or ");
  throw new TypeError(`${name} must have ${owner} and either "quantity" or "units"`);
}

/** Returns the flags that differ from their defaults. */
function changedFlags(given: Json, defaults: Record<string, boolean>, prefix = ""): Json {
  const flags = Object.entries(defaults).filter(([name, usual]) => {
    return given[name] !== undefined && checkFlag(prefix + name, given[name]) !== usual;
  });
  return Object.fromEntries(flags.map(([name, usual]) => [name, !usual]));
}

function stockCall(encodedItem: string, body: Json, key: unknown, revision?: number): StockCall {
  const path = `/v1/items/${encodedItem}/adjustments`;
  const ifMatch = revision === undefined ? undefined : entityTag(revision);
  const entry = { item: decodeURIComponent(encodedItem), key, revision, ...body };
  return { method: "POST", path, body, key: checkHeader("key", key), ifMatch, entry };
}

function deltaBody(delta: unknown, given: Json, prefix = ""): Json {
  return {
    delta: checkInteger(`${prefix}delta`, delta),
    ...members(given, ["reason", "region"], prefix),
    ...changedFlags(given, { only_free: false, protect: false }, prefix),
  };
}

function stockChange(name: string, change: unknown): StockCall {
  if (!("row" in checkObject(name, change))) {
    const known = ["key", "item", "delta", "reason", "region", "only_free", "protect"];
    const given = rejectUnknown(name, change, known);
    const body = deltaBody(given.delta, given, `${name}.`);
    return stockCall(segment(`${name}.item`, given.item), body, given.key);
  }
  const names = ["allowance", "set_total", "reason"];
  const given = rejectUnknown(name, change, ["key", "row", "on_hand", ...names]);
  const [row, body] = [checkObject(`${name}.row`, given.row), members(given, names, `${name}.`)];
  if ("on_hand" in given) {
    body.on_hand = checkInteger(`${name}.on_hand`, given.on_hand);
    body.shipped = checkInteger(`${name}.row.shipped`, row.shipped);
  }
  const revision = checkInteger(`${name}.row.revision`, row.revision);
  return stockCall(segment(`${name}.row.item`, row.item), body, given.key, revision);
}

/** Refuses, as a node would, two faults that come from a buyer's input rather than from code. */
function earlyRefusal(body: Json, prefix = ""): Attempt | undefined {
  for (const [name, value] of Object.entries(body)) {
    const texts = ["units", "from"].includes(name) ? (value as string[]) : [asText(value)];
    const lacksUnits = name === "units" && texts.length === 0;
    if (!lacksUnits && texts.every((text) => text.isWellFormed())) continue;
    const rule = texts.length
      ? "must be Unicode text, without a lone surrogate"
      : "must list at least one unit";
    return invalid(prefix + name, rule);
  }
  const inner = ["lines", "returns"].flatMap((name) => {
    const value = asObject(body[name]);
    if (!Array.isArray(value)) return value && earlyRefusal(value, `${name}.`);
    return value.map((each: Json, at) => earlyRefusal(each, `${name}.${at}.`));
  });
  return inner.find(Boolean);
}

function invalid(field: string, rule: string): Attempt {
  const problem = { type: "/problems/validation", status: 422, detail: `\`${field}\` ${rule}.` };
  return classify(422, { ...problem, errors: [{ field, rule }] }, false);
}

/** Returns a copy of a body. Throws for every value that JSON would change or leave out. */
function checkBody(body: unknown): Json {
  function check(this: unknown, name: string, value: unknown): unknown {
    const label = name ? `the body's "${name}"` : "body";
    const given = (this as Json)[name];
    const isLost =
      ["function", "symbol", "bigint"].includes(typeof value) ||
      (value === undefined && Array.isArray(this)) ||
      (value === null && given !== null);
    if (isLost) throw new TypeError(wrong(label, "a JSON value", given));
    if (typeof value === "number" && !(Math.abs(value) <= Number.MAX_SAFE_INTEGER)) {
      throw new RangeError(wrong(label, "a number below 2^53", value));
    }
    if (!name.isWellFormed() || !asText(value).isWellFormed()) {
      throw new RangeError(`${label} has a lone surrogate`);
    }
    return name && (!asObject(value) || Array.isArray(value)) ? value : checkObject(label, value);
  }
  return JSON.parse(JSON.stringify(body, check)) as Json;
}

/** Returns the text of an id, which may be an integer. */
function checkId(name: string, value: unknown): string {
  if (typeof value === "bigint" || Number.isSafeInteger(value)) return String(value);
  return checkText(name, value);
}

function segment(name: string, value: unknown): string {
  const text = checkId(name, value);
  // `fetch` resolves the dots like directory names, however they are encoded.
  if (["", ".", ".."].includes(text) || !text.isWellFormed()) {
    throw new RangeError(`${name} cannot be part of a path: ${JSON.stringify(text)}`);
  }
  return encodeURIComponent(text);
}

function itemPath(item: string, rest = ""): string {
  return `/v1/items/${segment("item", item)}${rest}`;
}

function tenantPath(tenant: string, rest: string): string {
  return `/admin/v1/tenants/${segment("tenant", tenant)}${rest}`;
}

/** Returns the query of a deletion. */
function erasureQuery(given: Json): string {
  return changedFlags(given, { erase_sales: false }).erase_sales ? "?erase_sales=true" : "";
}

function queryOf(parameters: Json): string {
  const pairs = Object.entries(parameters).map(([name, value]) => {
    const text = checkId(name, value);
    if (!text.isWellFormed()) throw new RangeError(`${name} has a lone surrogate`);
    return [name, text].map(encodeURIComponent).join("=");
  });
  return pairs.join("&");
}

/** Returns checked copies of the options of a list, which are all texts. */
function filters(options: unknown, names: readonly string[]): Json {
  return members(rejectUnknown("options", options, names), names);
}

/** Returns a filter that always has `sold_from`, which selects the paid orders. */
function soldBetween({ sold_from, sold_until }: Json): Json {
  const filter: Json = { sold_from: checkTime("sold_from", sold_from ?? BEFORE_ALL_SALES) };
  if (sold_until != null) filter.sold_until = checkTime("sold_until", sold_until);
  return filter;
}

function eventFilter({ item, types }: Json): Json {
  const filter = item == null ? {} : { item: checkId("item", item) };
  if (types == null) return filter;
  if (!Array.isArray(types)) throw new TypeError(wrong("types", "an array", types));
  if (types.length === 0) throw new RangeError("types must not be empty: leave it out for all");
  const names = Array.from(types, (type: unknown, at) => checkText(`types[${at}]`, type));
  return { ...filter, type: names.join() };
}

function typedEvent(event: HoldfastEvent): HoldfastEvent {
  const { type, data } = event;
  const { revision, step } = data as { revision: number; step: number };
  const hold = type.startsWith("hold.") ? { hold: data as unknown as Hold } : {};
  const effects = Object.entries(data).filter(([name]) => EVENT_EFFECTS.includes(name));
  return { ...event, revision, step, ...hold, ...Object.fromEntries(effects) };
}

/** Returns the ids of a section's units, in the order of its seat map. */
function unitIds({ section, rows }: Section): string[] {
  return rows.flatMap(({ row, names, numbers: [first = 0, last = 0] = [], step = 1 }) => {
    const length = Math.floor(Math.abs(last - first) / step) + 1;
    const stride = last < first ? -step : step;
    const places = names ?? Array.from({ length }, (_, at) => first + at * stride);
    return places.map((place) => (row ? `${section}.${row}.${place}` : `${section}.${place}`));
  });
}

/** Returns the queries that together name each item once. */
function stockQueries(items: unknown): string[] {
  if (!Array.isArray(items)) throw new TypeError(wrong("items", "an array", items));
  const pairs = Array.from(items, (item: unknown, at) => {
    const name = checkId(`items[${at}]`, item);
    if (name && name.isWellFormed()) return `item=${encodeURIComponent(name)}`;
    throw new RangeError(`items[${at}] is not a name: ${JSON.stringify(name)}`);
  });
  const queries: string[][] = [];
  let size = 0;
  for (const pair of new Set(pairs)) {
    const last = queries.at(-1);
    size += pair.length + 1;
    if (last && last.length < STOCK_ITEMS_MAX && size <= QUERY_CHARS_MAX) {
      last.push(pair);
    } else {
      queries.push([pair]);
      size = pair.length + 1;
    }
  }
  return queries.map((query) => query.join("&"));
}

/** Throws for a path that `fetch` would turn into another. */
function checkPath(path: string): string {
  const [route = ""] = checkText("path", path).split("?");
  const isRewritten = /^(?!\/)|\/\/|\\|\/(\.|%2e){1,2}(\/|$)/i.test(route);
  if (!isRewritten && !/[#\p{Control}\p{Surrogate}]| $/u.test(path)) return path;
  const rule = "like /v1/items/mug, with each name percent-encoded and none empty, . or ..";
  throw new RangeError(wrong("path", rule, path));
}

function checkHeader(name: string, value: unknown): string {
  if (typeof value === "string" && /^[!-~]([ -~]{0,126}[!-~])?$/.test(value)) return value;
  throw new RangeError(`${name} needs 1 to 128 printable ASCII characters, no space at an end`);
}

function entityTag(value: unknown): string {
  if (typeof value === "string") return checkHeader("ifMatch", value);
  if (typeof value !== "number") {
    throw new TypeError(wrong("ifMatch", "an ETag or a revision", value));
  }
  return `"${checkInteger("ifMatch", value)}"`;
}

function condition(options: Json): string | undefined {
  // An undefined revision must not make the change unconditional.
  return "ifMatch" in options ? entityTag(options.ifMatch) : undefined;
}

/** Runs `task` after `ms`, or as soon as `signal` aborts. Returns a function that cancels it. */
function schedule(task: () => void, ms: number, signal?: AbortSignal): () => void {
  const timer = setTimeout(run, signal?.aborted || ms < 0 ? 0 : Math.min(ms, TIMER_MS_MAX));
  signal?.addEventListener("abort", run);
  function cancel(): void {
    clearTimeout(timer);
    signal?.removeEventListener("abort", run);
  }
  function run(): void {
    cancel();
    task();
  }
  return cancel;
}

function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => schedule(resolve, ms, signal));
}

/**
 * Runs `task` after the requests that have already arrived, without a timer where possible.
 * In workerd it runs before any other request does.
 */
function soon(task: () => void): void {
  if (IS_WORKERD) return queueMicrotask(task);
  const { setImmediate } = globalThis as { setImmediate?: (task: () => void) => unknown };
  (setImmediate ?? queueMicrotask)(task);
}

/** A queue whose members may also leave early. Every step takes constant time. */
class WaitingLine<T> {
  readonly members = new Set<T>();
  // The iterator of a set sees later members, as long as it never reaches the end.
  readonly #front = this.members.values();

  shift(): T | undefined {
    if (this.members.size === 0) return undefined;
    const first = this.#front.next().value as T;
    this.members.delete(first);
    return first;
  }
}

/**
 * A bound on the requests in flight. Further ones wait in order, those in doubt first.
 * In workerd there is no bound, because a request that ends early would keep its slots for ever.
 */
class Slots {
  readonly count: number;
  #free: number;
  readonly #first = new WaitingLine<() => boolean>();
  readonly #others = new WaitingLine<() => boolean>();

  constructor(count: number) {
    this.count = count;
    this.#free = count;
  }

  get isIdle(): boolean {
    return this.#free === this.count;
  }

  /** Resolves to whether a slot was taken before `sendBy`, and before `signal` aborted. */
  take({ sendBy, goesFirst }: Turn, signal?: AbortSignal): boolean | Promise<boolean> {
    if (IS_WORKERD) return true;
    if (this.#free > 0) {
      this.#free--;
      return true;
    }
    const { members } = goesFirst ? this.#first : this.#others;
    return new Promise((resolve) => {
      const leave = (): void => {
        members.delete(offer);
        resolve(false);
      };
      const cancel = schedule(leave, sendBy - performance.now(), signal);
      const offer = (): boolean => {
        cancel();
        // In a busy process the timer is late.
        const isInTime = performance.now() < sendBy;
        resolve(isInTime);
        return isInTime;
      };
      members.add(offer);
    });
  }

  release(): void {
    if (IS_WORKERD) return;
    for (let offer; (offer = this.#first.shift() ?? this.#others.shift()); ) {
      if (offer()) return;
    }
    this.#free++;
  }
}

/** The bounds on one lane's requests in flight: on all of them, and on each subject's. */
class LaneSlots {
  readonly requests: Slots;
  readonly #stalledShare: Slots;
  /** The slots of each subject that has a request in flight. */
  readonly #shares = new Map<Subject, Slots>();

  constructor(count: number) {
    this.requests = new Slots(count);
    this.#stalledShare = new Slots(Math.ceil(count * ALL_STALLED_SHARE));
  }

  shareOf(subject: Subject, isStalled: boolean): Slots {
    if (isStalled) return this.#stalledShare;
    const share =
      this.#shares.get(subject) ?? new Slots(Math.ceil(this.requests.count * ONE_SUBJECT_SHARE));
    this.#shares.set(subject, share);
    return share;
  }

  releaseShare(subject: Subject, share: Slots): void {
    share.release();
    if (this.#shares.get(subject)?.isIdle) this.#shares.delete(subject);
  }
}

/** The end of a subject's stall, and the index of the node that its calls try next. */
interface Stall {
  ends: number;
  node: number;
  /** The index of the node that has last reported the stall. */
  reporter: number;
}

/**
 * The subjects that a shard has lately left undecided. Their calls travel apart.
 * A success ends no stall, because the other buckets of a paused item go on selling.
 */
class Stalls {
  readonly #bySubject = new Map<Subject, Stall>();

  add(subject: Subject, node: number, reporter: number): Stall {
    if (this.#bySubject.size >= STALLS_MAX) this.#bySubject.clear();
    const stall = { ends: performance.now() + STALL_MS, node, reporter };
    this.#bySubject.set(subject, stall);
    return stall;
  }

  /** Returns the stall of the subject, or of an item in it that has stalled by itself. */
  find(subject: Subject): Stall | undefined {
    if (this.#bySubject.size === 0) return undefined;
    for (const part of [subject, ...subject.split("/")]) {
      const stall = this.#bySubject.get(part);
      if (stall && performance.now() < stall.ends) return stall;
      this.#bySubject.delete(part);
    }
    return undefined;
  }
}

/**
 * The tokens for retries, which bound the load that a client adds to a failing cluster.
 *
 * A retry without a token is slowed down, where gRPC would give up. The client cannot tell an
 * overload from a failover, and a call that gave up early would lose a sale that a later attempt
 * makes. For the same reason time refills the budget too: a quiet shop earns few tokens.
 */
class RetryBudget {
  #tokens = TOKENS_MAX;
  #refilledAt = performance.now();

  earn(): void {
    this.#tokens = Math.min(this.#tokens + TOKENS_PER_VERDICT, TOKENS_MAX);
  }

  /** Takes a token, unless fewer than `reserve` would be left. */
  take(reserve = 0): boolean {
    const now = performance.now();
    const refill = ((now - this.#refilledAt) / 1_000) * TOKENS_PER_SECOND;
    this.#refilledAt = now;
    this.#tokens = Math.min(this.#tokens + refill, TOKENS_MAX);
    if (this.#tokens - 1 < reserve) return false;
    this.#tokens--;
    return true;
  }

  /** Takes a token for work that only saves time. Half of the budget is kept for retries. */
  takeSpare(): boolean {
    return this.take(TOKENS_MAX / 2);
  }
}

/**
 * The number of idle connections to each node that only urgent calls may take.
 *
 * An overloaded node closes the connection of each placement that it sheds, and accepts few new
 * ones. The size is the most purchases that have been under way at one time, up to `RESERVE_MAX`.
 * A client with one call at a time therefore needs two connections, and one that never buys, one.
 */
class Reserve {
  size = 0;
  #attempts = 0;

  /** Makes an attempt, and counts it while it is under way if it is part of a purchase. */
  counting(call: Call, send: () => Promise<Attempt>): Promise<Attempt> {
    if (this.size === RESERVE_MAX || !(mayPlace(call) || isUrgent(call))) return send();
    this.#attempts++;
    this.size = Math.max(this.size, this.#attempts);
    return send().finally(() => this.#attempts--);
  }
}

/** The part of a dispatcher that `fetch` uses in Node.js. It comes from the library undici. */
interface Dispatcher {
  readonly isMockActive?: boolean | undefined;
  dispatch(options: object, handler: object): boolean;
}

/** A dispatcher with a single connection. In undici its name is `Client`. */
interface SingleDispatcher extends Dispatcher {
  readonly stats: { connected: boolean };
  once(event: "connect", listener: () => void): unknown;
  destroy(): Promise<void>;
}

/** Returns the process's dispatcher for a version of undici's interface, if `fetch` has one. */
function globalDispatcher(version: 1 | 2): Dispatcher | undefined {
  const key = Symbol.for(`undici.globalDispatcher.${version}`);
  return (globalThis as Record<symbol, Dispatcher | undefined>)[key];
}

/** Returns a member that undici keeps under a symbol of this name. */
function hiddenMember(owner: object, name: string): unknown {
  const key = Object.getOwnPropertySymbols(owner).find((it) => it.description === name);
  return key && (owner as Record<symbol, unknown>)[key];
}

/**
 * Returns a dispatcher for one connection that has an agent's options, such as its certificates.
 *
 * An agent's pool cannot keep a reserve: it gives a request the first free place, and dials there
 * even if a later place has an open connection. Only a plain `Agent` may be passed by. A proxy, a
 * mock, an interceptor, a factory or a limit on connections must see every request.
 *
 * `signal` ends the dial. It would otherwise outlast its request, and load the node for nothing.
 */
function singleDispatcher(
  agent: Dispatcher,
  origin: string,
  signal: AbortSignal,
): SingleDispatcher | undefined {
  const prototype = Object.getPrototypeOf(agent) as Dispatcher | null;
  if (prototype?.constructor.name !== "Agent" || agent.dispatch !== prototype.dispatch) {
    return undefined;
  }
  const factory = hiddenMember(agent, "factory");
  const options = asObject(hiddenMember(agent, "options"));
  if (typeof factory !== "function" || factory.name !== "defaultFactory") return undefined;
  if (!options || options.connections || options.clientTtl) return undefined;
  const create = factory as (origin: string, options: Json) => SingleDispatcher;
  const connect =
    typeof options.connect === "function"
      ? options.connect
      : { signal, ...asObject(options.connect) };
  const single = { connect, connections: 1, allowH2: false };
  return create(origin, { keepAliveTimeout: IDLE_MS, ...options, ...single });
}

/** The state of a connection that the client owns. */
interface OwnConnection {
  /** The process's dispatcher at the time of the dial. */
  agent: Dispatcher;
  dispatcher: SingleDispatcher;
  dial: AbortController;
  hasConnected: boolean;
}

/**
 * One connection to a node, from the start of its dial. It is the client's own if
 * `singleDispatcher` allows that. Otherwise it stands for one in the hidden pool of `fetch`.
 */
class Connection {
  readonly #url: string;
  #own: OwnConnection | undefined;
  #answeredAt = -Infinity;
  #onDialled: ((hasFailed: boolean) => void) | undefined;
  readonly #dialTimer: ReturnType<typeof setTimeout>;

  constructor(url: string, onDialled?: (hasFailed: boolean) => void) {
    this.#url = url;
    this.#onDialled = onDialled;
    this.#dialTimer = setTimeout(() => this.endDial(), HIDDEN_DIAL_MS);
  }

  get isOwn(): boolean {
    return this.#own !== undefined;
  }

  /** Whether it is known that the connection has never been open, and so has carried nothing. */
  get isUnused(): boolean {
    return this.#own?.hasConnected === false;
  }

  get isOpen(): boolean {
    if (this.#own) return this.#own.dispatcher.stats.connected;
    return performance.now() - this.#answeredAt < HIDDEN_IDLE_MS;
  }

  /** Sends one request, and follows no redirection. */
  fetch(path: string, request: RequestInit): Promise<Response> {
    this.#answeredAt = -Infinity;
    // Node.js creates its dispatcher at the first use of `fetch` or of a class such as `Headers`.
    const headers = new Headers(request.headers);
    const agent = globalDispatcher(2);
    const transport: object = agent ? { dispatcher: this.#dispatcher(agent) } : {};
    return fetch(this.#url + path, { ...request, ...transport, headers, redirect: "manual" });
  }

  noteAnswer({ headers }: Response): void {
    if (headers.get("connection") === "close") this.close();
    else this.#answeredAt = performance.now();
  }

  /** Reports the end of the dial, once. */
  endDial(): void {
    const report = this.#onDialled;
    this.#onDialled = undefined;
    clearTimeout(this.#dialTimer);
    report?.(this.isUnused);
  }

  close(): void {
    this.#answeredAt = -Infinity;
    if (!this.#own) return;
    this.endDial();
    void this.#own.dispatcher.destroy();
    if (this.isUnused) this.#own.dial.abort();
    this.#own = undefined;
  }

  /**
   * Returns a dispatcher that uses HTTP/1.1, on the client's own connection if possible.
   *
   * Only an abort rids a hidden pool of a connection that was silently lost. Over HTTP/2 it would
   * end one stream, and every retry would take the same connection.
   */
  #dispatcher(agent: Dispatcher): Dispatcher {
    // `fetch` offers HTTP/2 only over TLS.
    const protocol = /^https:/i.test(this.#url) ? { allowH2: false } : {};
    return {
      isMockActive: agent.isMockActive,
      dispatch: (options, handler) => {
        // A program may have replaced `fetch` with that of undici 7, which speaks version 1.
        const chosen =
          "onRequestStart" in handler ? this.#ownDispatcher(agent, options) : globalDispatcher(1);
        return (chosen ?? agent).dispatch({ ...options, ...protocol }, handler);
      },
    };
  }

  #ownDispatcher(agent: Dispatcher, options: object): Dispatcher | undefined {
    if (this.#own?.agent === agent) return this.#own.dispatcher;
    this.close();
    const dial = new AbortController();
    const dispatcher = singleDispatcher(agent, asText(asObject(options)?.origin), dial.signal);
    if (!dispatcher) return undefined;
    const own = { agent, dispatcher, dial, hasConnected: false };
    this.#own = own;
    clearTimeout(this.#dialTimer);
    dispatcher.once("connect", () => {
      own.hasConnected = true;
      this.endDial();
    });
    return dispatcher;
  }
}

/** The idle connections to one node, its dials, and the requests that wait for either. */
class Pool {
  readonly #url: string;
  readonly #reserve: Reserve;
  /** The oldest comes first. */
  readonly #idle: Connection[] = [];
  /** The connections that urgent calls have taken from the idle ones. */
  readonly #lent = new Set<Connection>();
  readonly #dials = { urgent: 0, ordinary: 0 };
  #dialFailedAt = -Infinity;
  readonly #waiting = {
    urgent: new WaitingLine<(connection: Connection) => void>(),
    ordinary: new WaitingLine<(connection: Connection) => void>(),
  };

  constructor(url: string, reserve: Reserve) {
    this.#url = url;
    this.#reserve = reserve;
  }

  get hasIdle(): boolean {
    return this.#idle.length > 0;
  }

  /** Whether an urgent call finds a connection now, or when another has ended. */
  get servesUrgentCalls(): boolean {
    return this.hasIdle || this.#lent.size > 0;
  }

  /** Takes an idle connection. The newest ones are reserved, so the reserve stays fresh. */
  reuse(lane: Lane): Connection | undefined {
    const withheld = lane === "ordinary" && this.#idle.at(-1)?.isOwn ? this.#reserve.size : 0;
    while (this.#idle.length > withheld) {
      const [connection] = this.#idle.splice(-1 - withheld, 1);
      if (connection?.isOpen) {
        if (lane === "urgent" && connection.isOwn) this.#lent.add(connection);
        return connection;
      }
      connection?.close();
    }
    return undefined;
  }

  /** Takes an idle connection or a turn to dial, if there is one now. */
  take(lane: Lane): Connection | undefined {
    const idle = this.reuse(lane);
    if (idle) return idle;
    // In workerd a request that ends early would keep its turn for ever.
    if (IS_WORKERD) return new Connection(this.#url);
    if (!this.#mayDial(lane)) return undefined;
    this.#dials[lane]++;
    return new Connection(this.#url, (hasFailed) => {
      this.#dials[lane]--;
      this.#dialFailedAt = hasFailed ? performance.now() : -Infinity;
      this.#serveWaiting();
    });
  }

  /** Waits for an idle connection or for a turn to dial, whichever comes first. */
  wait(lane: Lane, until: number, signal: AbortSignal): Promise<Connection | undefined> {
    const { members } = this.#waiting[lane];
    return new Promise((resolve) => {
      const end = (connection?: Connection): void => {
        cancel();
        members.delete(end);
        resolve(connection);
      };
      const cancel = schedule(end, Math.min(until - performance.now(), DIAL_WAIT_MS_MAX), signal);
      members.add(end);
    });
  }

  giveBack(connection: Connection): void {
    this.#lent.delete(connection);
    if (connection.isOpen) this.#idle.push(connection);
    else connection.close();
    connection.endDial();
    this.#serveWaiting();
  }

  /** While dials fail, an urgent call is served sooner by the connection of another one. */
  #mayDial(lane: Lane): boolean {
    const isFailing = performance.now() - this.#dialFailedAt < SUSPECT_MS;
    if (lane === "urgent" && this.#lent.size > 0 && isFailing) return false;
    return this.#dials[lane] < DIALS_MAX;
  }

  #serveWaiting(): void {
    for (const lane of LANES) {
      const line = this.#waiting[lane];
      while (line.members.size > 0) {
        const connection = this.take(lane);
        if (!connection) break;
        line.shift()?.(connection);
      }
    }
  }
}

/** One node: its last signs of life and of death, and the connections to it. */
class NodeLink {
  readonly url: string;
  readonly pool: Pool;
  answeredAt = -Infinity;
  timedOutAt = -Infinity;
  probedAt = -Infinity;
  /** The node left a probe unanswered, and another node answered one. */
  vanishedAt = -Infinity;
  /** The start of the last request that the node decided on a connection that stayed open. */
  servedAt = -Infinity;
  /** The last failure that an urgent call would meet too. */
  failedAt = -Infinity;

  constructor(url: string, reserve: Reserve) {
    this.url = url;
    this.pool = new Pool(url, reserve);
  }

  get isSuspect(): boolean {
    return this.timedOutAt > Math.max(this.answeredAt, performance.now() - SUSPECT_MS);
  }

  /** Whether the client has a working connection to the node, idle or in use. */
  get isServing(): boolean {
    return this.servedAt > Math.max(this.failedAt, performance.now() - IDLE_MS);
  }

  noteAnswer(connection: Connection, response: Response): void {
    this.answeredAt = performance.now();
    connection.noteAnswer(response);
  }

  /**
   * Notes that a request got no answer. After a timeout, each idle connection could cost another
   * one. An ordinary call leaves the reserve, because it may only have waited for an overloaded
   * node to accept its connection.
   */
  noteSilence(lane: Lane, sentAt: number, until: number): void {
    const now = performance.now();
    if (this.answeredAt > sentAt || now < Math.min(sentAt + TIMEOUT_MS_MIN, until)) return;
    this.timedOutAt = now;
    if (lane === "urgent") this.failedAt = now;
    // Probes would count against the limits of one request, for the connections of others.
    if (IS_WORKERD) return;
    for (let idle; (idle = this.pool.reuse(lane)); ) {
      if (idle.isOwn) {
        idle.close();
        this.pool.giveBack(idle);
      } else {
        // Only the abort of a request closes a connection in a hidden pool.
        void this.#answersProbe(idle, now + TIMEOUT_MS_MIN);
      }
    }
  }

  /** Resolves to whether the node answers a probe by `until`. */
  async probe(until: number, signal: AbortSignal): Promise<boolean> {
    const sentAt = performance.now();
    // An overloaded node accepts few connections, so a probe may borrow a reserved one.
    const connection = this.pool.reuse("urgent") ?? new Connection(this.url);
    // An abort would close that connection, so its probe outlives the attempt.
    const ending = connection.isOwn ? undefined : signal;
    if (await this.#answersProbe(connection, until, ending)) return true;
    if (!signal.aborted) this.noteSilence("urgent", sentAt, until);
    return false;
  }

  async #answersProbe(
    connection: Connection,
    until: number,
    signal?: AbortSignal,
  ): Promise<boolean> {
    const controller = new AbortController();
    const cancel = schedule(() => controller.abort(), until - performance.now(), signal);
    try {
      const response = await connection.fetch("/livez", { signal: controller.signal });
      await response.arrayBuffer();
      this.noteAnswer(connection, response);
      return true;
    } catch {
      connection.close();
      return false;
    } finally {
      cancel();
      this.pool.giveBack(connection);
    }
  }
}

/** A connection to one cluster. Use one for the whole process. */
export class Client {
  readonly #nodes: NodeLink[];
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #timeoutMs: number;
  readonly #attemptTimeoutMs: number;
  readonly #slots: Record<Lane, LaneSlots>;
  readonly #longPolls = new Slots(LONG_POLLS_MAX);
  readonly #stalls = new Stalls();
  readonly #budget = new RetryBudget();
  readonly #reserve = new Reserve();
  /** The times that the latest decided changes of items and holds have taken. */
  readonly #latenciesMs: number[] = [];
  /** The urgent attempts that wait for the next batch. */
  readonly #gathering: Queued[] = [];
  /** The urgent batches that have neither ended nor been under way for `LINGER_MS`. */
  #lingering = 0;
  /** The batches in flight of stalled urgent calls. */
  #urgentApart = 0;
  #current = 0;
  #queue: Queued[] = [];

  /** Throws a `RangeError` or a `TypeError` for a malformed address or option. */
  constructor(nodes: string | readonly string[], options: ClientOptions = {}) {
    rejectMisspelt(options, ["token", "tenant", "timeoutMs", "attemptTimeoutMs", "inFlightMax"]);
    const urls = typeof nodes === "string" ? nodes.split(",") : nodes;
    this.#nodes = urls.map((url) => new NodeLink(url.trim().replace(/\/$/, ""), this.#reserve));
    const all = (scheme: RegExp): boolean =>
      this.#nodes.every(({ url }) => scheme.test(url) && URL.canParse(url) && !/[?#@]/.test(url));
    if (urls.length === 0 || !(all(/^http:\/\/./i) || all(/^https:\/\/./i))) {
      throw new RangeError("nodes must all be http://host:port or all be https://host:port");
    }
    if (options.token !== undefined) {
      this.#headers.authorization = `Bearer ${checkHeader("token", asText(options.token).trim())}`;
    }
    if (options.tenant !== undefined) {
      this.#headers["holdfast-tenant"] = checkHeader("tenant", options.tenant);
    }
    this.#timeoutMs = checkTimeout("timeoutMs", options.timeoutMs ?? 10_000);
    this.#attemptTimeoutMs = checkTimeout("attemptTimeoutMs", options.attemptTimeoutMs ?? 2_000);
    const inFlightMax = checkInteger("inFlightMax", options.inFlightMax ?? IN_FLIGHT_MAX);
    if (inFlightMax < 1) throw new RangeError(wrong("inFlightMax", "above 0", inFlightMax));
    this.#slots = { urgent: new LaneSlots(inFlightMax), ordinary: new LaneSlots(inFlightMax) };
  }

  /** Sets units aside. Placements from one turn of the event loop travel as one batch. */
  async place(item: string, options: PlaceOptions): Promise<Held | Refused | Unknown> {
    if (checkObject("options", options).wait_ms != null) {
      throw new TypeError("place cannot wait: pass wait_ms to placeOrWait");
    }
    return this.#placeOrVoid(holdPlacement(item, options), options.again);
  }

  /**
   * Like `place`, but joins the item's waiting list if too few units are free.
   * Repeat the call with `again: true` to see whether the hold has its units.
   */
  async placeOrWait(
    item: string,
    options: PlaceOptions & { buyer: string; wait_ms: number },
  ): Promise<Held | Waiting | Refused | Unknown> {
    checkText("buyer", checkObject("options", options).buyer);
    const call = holdPlacement(item, options, checkInteger("wait_ms", options.wait_ms));
    const placed = await this.#placeOrVoid(call, options.again);
    const waits = placed.outcome === "held" && placed.hold.state === "waiting";
    return waits ? { ...placed, outcome: "waiting" } : placed;
  }

  /** Sets the units of all lines aside, or none. The results and batches are those of `place`. */
  async placeOrder(
    lines: readonly OrderLine[],
    options: OrderOptions,
  ): Promise<Held | Refused | Unknown> {
    return this.#placeOrVoid(orderPlacement(lines, options), options.again);
  }

  async #placeOrVoid(call: Placement, again?: boolean): Promise<Held | Refused | Unknown> {
    const [voiding, deadline] = [voidOf(call), this.#deadline()];
    const { last, doubt } = await this.#sendPlacement(call, deadline);
    if (last.kind === "ok") {
      return { outcome: "held", hold: last.body as unknown as Hold, replayed: last.replayed };
    }
    if (call.body.confirm && last.slug === "hold-confirmed" && last.body.hold) {
      // A problem omits the hold's units.
      const sold = last.body.hold as Hold;
      const hold = (await this.#readHold(sold, deadline)) ?? sold;
      return { outcome: "held", hold, replayed: true };
    }
    if (!(doubt || again) || isFinal(last) || last.slug === "hold-expired") {
      return refusal(last);
    }
    return this.#afterVoid(call, last, (await this.#call(voiding, deadline)).last, deadline);
  }

  /** Repeats a placement until it is answered, and leaves time for a void. */
  async #sendPlacement(placement: Placement, deadline: number): Promise<Attempts> {
    const { key, body, operation } = placement;
    const early = earlyRefusal(body);
    if (early) return { last: early, doubt: false };
    const isMarkedUrgent = placement.isMarkedUrgent === true || body.confirm === true;
    const call = { ...placement, subject: itemsOf(placement), isMarkedUrgent };
    const send = (turn: Turn): Promise<Attempt> =>
      operation ? this.#submit({ ...operation, key, ...body }, call, turn) : this.#send(call, turn);
    const timeToVoid = Math.min(this.#timeoutMs / 4, 1_000);
    const { last, doubt } = await this.#retry(call, send, deadline - timeToVoid);
    if (!("lines" in body)) return { last, doubt };
    return { last: await this.#reviewReturned(last, "place", deadline), doubt };
  }

  /** Returns the result of a placement that has failed with `last`. */
  async #afterVoid(
    { key, body }: Placement,
    last: Attempt,
    receipt: Attempt,
    deadline: number,
  ): Promise<Held | Refused | Unknown> {
    const isCart = "lines" in body;
    if (receipt.kind === "ok" && receipt.body.hold) {
      let hold = receipt.body.hold as Hold;
      const live = "wait_ms" in body ? ["held", "sold", "waiting"] : ["held", "sold"];
      if ((isCart || hold.line_count) && [...live, "returned"].includes(hold.state)) {
        // A receipt omits a cart's lines.
        hold = (await this.#readHold(hold, deadline)) ?? hold;
        if (mayBeSold(hold)) live.push("returned");
      }
      if (isExchanged(hold) || isRestoredAlone(hold)) live.push("returned");
      if (live.includes(hold.state)) return { outcome: "held", hold, replayed: true };
      // The refusal of a line is the reason that its cart has ended.
      if ("line" in last.body && hold.state === "released") return refusal(last);
      const detail = `the key made ${hold.id}, which is ${hold.state}`;
      return { outcome: "refused", reason: `hold-${hold.state}`, detail, problem: { hold } };
    }
    if (receipt.body.state === "voided" || receipt.slug === "idempotency-key-reused") {
      const problem = "type" in last.body ? { ...last.body, retry_same_key: false } : last.body;
      const detail = `${last.detail} (the key is now void: a new attempt needs a new key)`;
      return refusal({ ...last, body: problem, detail });
    }
    const detail = `${last.detail}; the void failed too: ${receipt.detail}`;
    return { outcome: "unknown", key, detail };
  }

  /**
   * Holds a purchase, takes its payment, and sells it. Store `purchase` and the key first.
   * Repeat the call after `pending`, a rejection or a crash.
   */
  async checkout(purchase: Purchase, options: CheckoutOptions): Promise<CheckoutResult> {
    const steps: CheckoutSteps = {
      call: (call) => this.#call(call),
      place: (call) => this.#sendPlacement(call, this.#deadline()),
      afterVoid: (call, last, receipt) => this.#afterVoid(call, last, receipt, this.#deadline()),
      afterRelease: (call, attempts) => this.#changed(call, "release", attempts, this.#deadline()),
    };
    return new Checkout(this, steps, purchase, options).run();
  }

  /**
   * Records a paid sale after a restore, with the key and terms of its lost placement. The items
   * must be paused. A sale that the cluster knows is a replay. No key is voided.
   */
  async recordSale(item: string, options: PlaceOptions & { wait_ms?: number }): Promise<Changed> {
    const given = rejectUnknown("options", options, [...SALE, "confirm", "key", "again"]);
    const body = { ...selection(given, SALE), ...confirmFlag(given) };
    return this.#record(itemPath(item, "/sales"), body, options);
  }

  /** Like `recordSale`, for an order. Its lines name the items and seats that were sold. */
  async recordOrder(lines: readonly Line[], options: OrderOptions): Promise<Changed> {
    return this.#record("/v1/sales", orderBody(lines, options), options);
  }

  async #record(path: string, body: Json, given: Keyed): Promise<Changed> {
    const call = { method: "POST", path, body, key: checkHeader("key", given.key) };
    const deadline = this.#deadline();
    const { last, doubt } = await this.#checkedCall(call, deadline);
    return this.#changed(call, "sale", { last, doubt: doubt || Boolean(given.again) }, deadline);
  }

  /** Sells a hold, or some of its units. Refund nothing while the outcome is unknown. */
  confirm(
    holdId: string,
    options: Keyed & Part & { reacquire?: boolean; reference?: string },
  ): Promise<Changed> {
    return this.#change(holdId, "confirm", options);
  }

  /** Moves a hold's deadline to `ttl_ms` from now. */
  extend(holdId: string, options: Keyed & { ttl_ms?: number }): Promise<Changed> {
    return this.#change(holdId, "extend", options);
  }

  /** Gives a hold's units back. */
  release(holdId: string, options: Keyed & { reason?: string }): Promise<Changed> {
    return this.#change(holdId, "release", options);
  }

  /** Takes back sold units, by default unshipped ones: `quantity`, the named `units`, or all. */
  returnUnits(holdId: string, options: ReturnOptions): Promise<Changed> {
    return this.#change(holdId, "return", options);
  }

  /**
   * Takes back units of a paid order and sells it further lines, all or none.
   *
   * `refused` is final for the key, so a surcharge can be paid back. An outage, a pause or a bad
   * token is `unknown`: repeat the call unchanged.
   */
  async change(orderId: string, options: ChangeOptions): Promise<Changed> {
    const given = rejectUnknown("options", options, ["returns", "lines", "key"]);
    const returned = (name: string, it: unknown): Json => soldUnits(name, it, ["item", "hold"]);
    const returns = checkEach("returns", given.returns ?? [], returned);
    const body = { returns, lines: checkEach("lines", given.lines ?? [], orderLine) };
    const path = `/v1/holds/${segment("orderId", orderId)}/change`;
    const call = { method: "POST", path, body, key: checkHeader("key", given.key) };
    return verdict((await this.#checkedCall(madeFinal(call))).last, call.key);
  }

  /**
   * Reports that sold units have left the shelf. The call is safe to repeat.
   *
   * Pass an order as you read it for packing, also in a repeat. No later line then ships, and the
   * call is refused with `order-changed` if units were cancelled meanwhile.
   *
   * An id ships a sale that is unchanged since its payment, or up to the running total `shipped`.
   * With `lines`, a cart's lines or a bundle's parts ship too. Units that the shelf lacks are
   * refused with `choice-required`, unless they `have_left`.
   */
  async ship(
    hold: string | Hold,
    options: { shipped?: number; lines?: boolean; have_left?: boolean } = {},
  ): Promise<Changed> {
    const given = rejectUnknown("options", options, ["shipped", "lines", "have_left"]);
    const body = changedFlags(given, { lines: false, have_left: false });
    if (given.shipped !== undefined) body.shipped = checkInteger("shipped", given.shipped);
    const order = asObject(hold);
    const holdId = checkId("holdId", order?.id ?? hold);
    const call = { method: "POST", path: `/v1/holds/${segment("holdId", holdId)}/ship`, body };
    if (order) {
      const rule = "is absent: pass a paid order with its lines, as from `getHold`, or an id";
      if (typeof order.unit_count !== "number") return refusal(invalid("unit_count", rule));
      for (const name of ["line_count", "unit_count"]) body[name] = checkInteger(name, order[name]);
    }
    const operation = { op: "ship", hold: holdId, ...body };
    const deadline = this.#deadline();
    const attempts = await this.#batchedCall(operation, call, deadline);
    if (order && attempts.last.slug !== "choice-required") return verdict(attempts.last, "");
    return this.#changed(call, "ship", attempts, deadline);
  }

  /**
   * Reads the figures of any number of items, by name. Unknown items are left out. The figures are
   * one node's, and may lag by a moment. With `region`, `available` and `state` are those for a
   * buyer of that region. Rejects with a `HoldfastError`.
   */
  async stock(
    items: readonly string[],
    options: { region?: string } = {},
  ): Promise<Map<string, Stock>> {
    const region = queryOf(members(rejectMisspelt(options, ["region"]), ["region"]));
    const rows = new Map<string, Stock>();
    for (const query of stockQueries(items)) {
      const page = await this.request("GET", `/v1/stock?${query}${region && `&${region}`}`);
      for (const row of page.items as Stock[]) rows.set(row.item, row);
    }
    return rows;
  }

  /**
   * Reports the units on the shelf, including those that are held or sold but not shipped.
   * Read `row` with `stock` before the units are counted: a later row can oversell.
   * After `revision-mismatch`, read the row again and then count again.
   */
  async count(
    row: StockRow,
    onHand: number,
    options: Keyed & { allowance?: number; reason?: string },
  ): Promise<Counted | Refused | Unknown> {
    const shipped = checkInteger("row.shipped", checkObject("row", row).shipped);
    const figures = { on_hand: checkInteger("onHand", onHand), shipped };
    return this.#count(row, figures, options, ["allowance", "reason"]);
  }

  /** Sells this many units beyond the shelf. A negative allowance is safety stock. */
  async setAllowance(
    row: StockRow,
    allowance: number,
    options: Keyed & { reason?: string },
  ): Promise<Counted | Refused | Unknown> {
    const figures = { allowance: checkInteger("allowance", allowance) };
    return this.#count(row, figures, options, ["reason"]);
  }

  async #count(
    row: StockRow,
    figures: Json,
    options: Keyed,
    names: string[],
  ): Promise<Counted | Refused | Unknown> {
    const given = rejectUnknown("options", options, [...names, "key", "again"]);
    const body = { ...figures, ...members(given, names) };
    const name = segment("row.item", checkObject("row", row).item);
    const revision = checkInteger("row.revision", row.revision);
    return counted(await this.#adjust(name, body, given, revision));
  }

  /**
   * Adds units, or removes them if `delta` is negative. With `only_free`, a removal takes only
   * units that are on the shelf and promised to nobody.
   */
  async adjust(
    item: string,
    delta: number,
    options: Keyed & DeltaOptions,
  ): Promise<Adjusted | Refused | Unknown> {
    const known = ["key", "again", "reason", "region", "only_free", "protect"];
    const given = rejectUnknown("options", options, known);
    const body = deltaBody(delta, given);
    return adjusted(await this.#adjust(segment("item", item), body, given));
  }

  /** Sets the total, which includes all sold units, if the item still has `revision`. */
  async setTotal(
    item: string,
    total: number,
    options: Keyed & { revision: number; reason?: string },
  ): Promise<Adjusted | Refused | Unknown> {
    const given = rejectUnknown("options", options, ["key", "again", "revision", "reason"]);
    const body = { set_total: checkInteger("total", total), ...members(given, ["reason"]) };
    const revision = checkInteger("revision", given.revision);
    return adjusted(await this.#adjust(segment("item", item), body, given, revision));
  }

  async #adjust(
    encodedItem: string,
    body: Json,
    options: Json,
    revision?: number,
  ): Promise<Attempt | Refused | Unknown> {
    const call = stockCall(encodedItem, body, options.key, revision);
    return stockResult(call.key, await this.#decide(call, Boolean(options.again)));
  }

  /**
   * Sends an adjustment, unless `own` is its answer from a batch.
   * If a call that is in doubt is refused, a `final` repeat stores that refusal.
   */
  async #decide(call: Call, again: boolean, own?: Attempt): Promise<Attempts> {
    const deadline = this.#deadline();
    const { last, doubt: isLost } =
      own?.kind === "ok" || own?.kind === "refused"
        ? { last: own, doubt: false }
        : await this.#checkedCall(call, deadline);
    const doubt = again || isLost || own?.kind === "unanswered" || own?.isForeign === true;
    // A 404 with `line` is about that line's item, which may yet be created.
    const storable = "line" in last.body ? LASTING : [409, 410, 422];
    const mayAct = doubt && storable.includes(Number(last.body.status)) && !endsKey(last);
    if (!mayAct) return { last, doubt };
    const { last: repeat } = await this.#call(madeFinal(call), deadline);
    return { last: repeat, doubt };
  }

  /** Changes the totals of up to 250 different items, all or none. */
  async adjustTogether(
    changes: readonly Delta[],
    options: Keyed & { reason: string },
  ): Promise<AdjustedTogether | Refused | Unknown> {
    const given = rejectUnknown("options", options, ["key", "again", "reason"]);
    const [key, reason] = [checkHeader("key", given.key), checkText("reason", given.reason)];
    const body = { reason, changes: checkEach("changes", changes, jointDelta) };
    const call = { method: "POST", path: "/v1/adjustments", body, key };
    const last = stockResult(key, await this.#decide(call, Boolean(given.again)));
    if ("outcome" in last) return last;
    const items = last.body.items as AdjustedTogether["items"];
    return { outcome: "adjusted", items, replayed: last.replayed };
  }

  /** Moves free units from one item to another, by `adjustTogether`. */
  async move(
    source: string,
    target: string,
    options: Keyed & { quantity: number; reason: string },
  ): Promise<AdjustedTogether | Refused | Unknown> {
    rejectUnknown("options", options, ["key", "again", "quantity", "reason"]);
    const { quantity, ...rest } = options;
    if (checkInteger("quantity", quantity) < 1) {
      throw new RangeError(wrong("quantity", "above 0", quantity));
    }
    const removal = { item: source, delta: -quantity };
    return this.adjustTogether([removal, { item: target, delta: quantity }], rest);
  }

  /**
   * Makes any number of independent changes, and gives the result of each. They travel 500 to a
   * request, in no fixed order. Each request has the whole `timeoutMs`.
   */
  async adjustMany(
    changes: readonly StockChange[],
    options: { again?: boolean } = {},
  ): Promise<(Adjusted | Counted | Refused | Unknown)[]> {
    const { again } = rejectUnknown("options", options, ["again"]);
    const calls = checkEach("changes", changes, stockChange);
    const results = [];
    for (let start = 0; start < calls.length; start += BATCH_MAX) {
      const group = calls.slice(start, start + BATCH_MAX);
      const body = { adjustments: group.map(({ entry }) => entry) };
      const batch = await this.#call({ method: "POST", path: STOCK_BATCH, body, repeatable: true });
      batch.doubt ||= Boolean(again);
      const settling = group.map(async (call, at) => {
        const result = stockResult(call.key, await this.#settle(call, batch, at));
        const isCount = "on_hand" in call.body || "allowance" in call.body;
        return isCount ? counted(result) : adjusted(result);
      });
      results.push(...(await Promise.all(settling)));
    }
    return results;
  }

  /** Returns the answer to one change of a batch, and repeats it alone if it is undecided. */
  async #settle(call: StockCall, batch: Attempts, at: number): Promise<Attempts> {
    if (batch.last.kind === "retry" || batch.last.kind === "unanswered") return batch;
    // A body limit may let single calls pass.
    const own = batch.last.kind === "ok" ? batchResult(call, batch.last, at, "item") : undefined;
    return this.#decide(call, batch.doubt, own);
  }

  /** Reads a hold, if there is one. Rejects with a `HoldfastError`, as all calls below do. */
  async getHold(holdId: string): Promise<Hold | undefined> {
    return this.#find(`/v1/holds/${segment("holdId", holdId)}`);
  }

  /** Reads an item's definition, if there is one. */
  async getItem(item: string): Promise<Item | undefined> {
    return this.#find(itemPath(item));
  }

  async #find<T>(path: string): Promise<T | undefined> {
    const attempts = await this.#call({ method: "GET", path });
    if (attempts.last.kind === "ok") return attempts.last.body as T;
    if (attempts.last.slug === "not-found") return undefined;
    throw failure("GET", attempts);
  }

  /** Creates an item, or replaces all its rules. To end a rule by omitting it, pass `ifMatch`. */
  async putItem(item: string, definition: ItemDefinition, options?: Conditional): Promise<Item> {
    const body = checkBody(checkObject("definition", definition));
    return this.#configure("PUT", itemPath(item), body, options);
  }

  /** Reads the rules for orders. */
  async orderBook(): Promise<OrderBook> {
    return this.request("GET", "/v1/order-book?consistency=leader");
  }

  /** Sets the rules for orders. An absent member keeps its value. */
  async putOrderBook(rules: OrderBook): Promise<OrderBook> {
    return this.#configure("PUT", "/v1/order-book", checkBody(checkObject("rules", rules)));
  }

  /** Stops new holds until `resumeItem`. */
  async pauseItem(item: string): Promise<Item> {
    return this.#configure("POST", itemPath(item, "/pause"));
  }

  /** Ends a pause. */
  async resumeItem(item: string): Promise<Item> {
    return this.#configure("POST", itemPath(item, "/resume"));
  }

  /** Stops new holds for good, and keeps the sales. */
  async closeItem(item: string): Promise<Item> {
    return this.#configure("POST", itemPath(item, "/close"));
  }

  /**
   * Calls off an item's sale for good. Resolves once its unpaid orders are released on every shard.
   * After `outcome-unknown` some may still sell, so repeat the call. Paid ones stay paid, until
   * `returnSales`.
   */
  async cancelItem(item: string): Promise<Item> {
    return this.#complete("POST", itemPath(item, "/cancel"));
  }

  /**
   * Takes back every sale of a cancelled item, and gives all its sales afterwards. Refund each
   * `returned_in_bulk` once, by its `id`. Shipped units stay sold, unless `shipped` writes them
   * off. Each page has the whole `timeoutMs`. Repeat the call after any error: no sale comes back
   * twice, and the repeat lists the earlier returns too.
   */
  async returnSales(item: string, options: { shipped?: boolean } = {}): Promise<ItemSale[]> {
    const body = changedFlags(rejectUnknown("options", options, ["shipped"]), { shipped: false });
    const sales: ItemSale[] = [];
    let query = "";
    do {
      const page = await this.#configure<Json>("POST", itemPath(item, `/returns${query}`), body);
      sales.push(...(page.sales as ItemSale[]));
      query = page.next_cursor ? `?${queryOf({ cursor: page.next_cursor })}` : "";
    } while (query);
    return sales;
  }

  /** Deletes an item that has no open holds, with its sales. Unshipped ones need `erase_sales`. */
  async deleteItem(
    item: string,
    options: Conditional & { erase_sales?: boolean } = {},
  ): Promise<void> {
    const given = rejectUnknown("options", options, ["ifMatch", "erase_sales"]);
    const query = erasureQuery(given);
    const conditional = "ifMatch" in given ? { ifMatch: given.ifMatch } : {};
    await this.#configure("DELETE", itemPath(item) + query, undefined, conditional);
  }

  /** Adds a section to an item whose total was 0. To change one, pass its revision as `ifMatch`. */
  async putSection(
    item: string,
    section: SectionDefinition,
    options?: Conditional,
  ): Promise<Section> {
    const name = segment("section.section", checkObject("section", section).section);
    return this.#configure("PUT", itemPath(item, `/sections/${name}`), checkBody(section), options);
  }

  async #configure<T>(method: string, path: string, body?: Json, options = {}): Promise<T> {
    const ifMatch = condition(rejectUnknown("options", options, ["ifMatch"]));
    // Without a revision, a second deletion could hit a new item of the same name.
    const repeatable = method !== "DELETE" || (ifMatch ?? "*") !== "*";
    const attempts = await this.#call({ method, path, body, ifMatch, repeatable });
    if (attempts.last.kind === "ok") return attempts.last.body as T;
    throw failure(method, attempts);
  }

  /** Repeats a change while it answers 202. Once it has begun, every failure is unknown. */
  async #complete<T>(method: string, path: string): Promise<T> {
    const call = { method, path, repeatable: true };
    const deadline = this.#deadline();
    const first = await this.#call(call, deadline);
    let { last } = first;
    if (last.kind !== "ok") throw failure(method, first);
    while (last.status === 202) {
      if (performance.now() + REPEAT_PAUSE_MS >= deadline) {
        throw new HoldfastError("outcome-unknown", `${UNFINISHED}: the time is over`, {});
      }
      await sleep(REPEAT_PAUSE_MS);
      ({ last } = await this.#call(call, deadline));
      if (last.kind !== "ok") {
        const detail = `${UNFINISHED}: ${last.detail}`;
        throw new HoldfastError("outcome-unknown", detail, last.body, last.retryAfterS);
      }
    }
    return last.body as T;
  }

  /** Reads every tenant. Like the next two calls, it needs a token for all tenants. */
  async listTenants(): Promise<Tenant[]> {
    return (await this.request("GET", "/admin/v1/tenants")).tenants as Tenant[];
  }

  /**
   * Deletes a tenant with all that it has, and bars its name. Units that are held or left to ship
   * need `erase_sales`. After `outcome-unknown`, a repeat continues the deletion.
   */
  async deleteTenant(tenant: string, options: { erase_sales?: boolean } = {}): Promise<void> {
    const query = erasureQuery(rejectUnknown("options", options, ["erase_sales"]));
    await this.#complete("DELETE", tenantPath(tenant, query));
  }

  /**
   * Lets the name of a deleted tenant be used again. Wait until no payment callback can come for
   * the old tenant, or its order would be refunded.
   */
  async freeTenant(tenant: string): Promise<void> {
    await this.#configure("POST", tenantPath(tenant, "/free"));
  }

  /** Reads an item's seating plan. */
  async sections(item: string): Promise<Section[]> {
    return (await this.request("GET", itemPath(item, "/sections"))).sections as Section[];
  }

  /** Reads the state of each named unit from the leader, in the order of the plan. */
  async units(item: string): Promise<Map<string, UnitState>> {
    // Sections are only ever added, so the later read has all those of the map.
    const map = await this.request("GET", itemPath(item, "/units?consistency=leader"));
    const packed = new Map(Object.entries(map.sections as Record<string, string>));
    const units = new Map<string, UnitState>();
    for (const section of await this.sections(item)) {
      const text = packed.get(section.section);
      if (text === undefined) continue;
      const bytes = atob(text.replaceAll("-", "+").replaceAll("_", "/"));
      for (const [at, id] of unitIds(section).entries()) {
        const code = (bytes.charCodeAt(at >> 2) >> (6 - 2 * (at & 3))) & 3;
        units.set(id, UNIT_STATES[code as 0 | 1 | 2 | 3]);
      }
    }
    return units;
  }

  /** Lists all items by name. Like the other lists, it fetches each page when that is needed. */
  async *listItems(): AsyncGenerator<Item> {
    yield* this.#list<Item>("/v1/items", "items");
  }

  /**
   * Lists the figures of all items, or of those whose names begin with `prefix`. `region` works as
   * in `stock`.
   */
  async *listStock(options: { prefix?: string; region?: string } = {}): AsyncGenerator<Stock> {
    const { prefix, ...filter } = filters(options, ["prefix", "region"]);
    yield* this.#list<Stock>("/v1/stock", "items", prefix ? { prefix, ...filter } : filter);
  }

  /** Lists an item's holds. */
  async *listHolds(
    item: string,
    options: { state?: Hold["state"]; buyer?: string } = {},
  ): AsyncGenerator<Hold> {
    const filter = filters(options, ["state", "buyer"]);
    yield* this.#list<Hold>("/v1/holds", "holds", { item, ...filter });
  }

  /** Lists the orders, newest first, without filed ones. */
  async *listOrders(
    options: { state?: Exclude<Hold["state"], "waiting"> } = {},
  ): AsyncGenerator<Hold> {
    yield* this.#list<Hold>("/v1/orders", "orders", { ...filters(options, ["state"]), limit: 100 });
  }

  /** Lists the orders with this reference, newest first. */
  async *findOrders(reference: string): AsyncGenerator<Hold> {
    yield* this.#list<Hold>("/v1/orders", "orders", { reference, limit: 100 });
  }

  /** Lists the orders that have units to ship, oldest first. */
  async *ordersToShip(): AsyncGenerator<Hold> {
    yield* this.#list<Hold>("/v1/orders", "orders", { unshipped: "true", limit: 100 });
  }

  /** Lists the sales that have units to ship. Each line of a cart is an entry of its own. */
  async *listUnshipped(options: { item?: string; buyer?: string } = {}): AsyncGenerator<Hold> {
    const filter = filters(options, ["item", "buyer"]);
    yield* this.#list<Hold>("/v1/holds", "holds", { unshipped: "true", ...filter });
  }

  /** Lists an item's sales, oldest first, filed ones too. */
  async *listSales(item: string, options: SoldBetween = {}): AsyncGenerator<ItemSale> {
    const range = soldBetween(rejectUnknown("options", options, ["sold_from", "sold_until"]));
    yield* this.#list<ItemSale>(itemPath(item, "/sales"), "sales", range);
  }

  /** Lists the paid orders, or those with `item`, oldest first, filed ones too. */
  async *listPaidOrders(options: SoldBetween & { item?: string } = {}): AsyncGenerator<Hold> {
    const given = rejectUnknown("options", options, ["item", "sold_from", "sold_until"]);
    const filter = { ...members(given, ["item"]), ...soldBetween(given) };
    yield* this.#list<Hold>("/v1/orders", "orders", { ...filter, limit: 100 });
  }

  /**
   * Sums each item's sales of `day`, such as `2027-01-05`, or from it to `last_day`. The days begin
   * and end by the clocks of `zone`, such as `Europe/Berlin`.
   */
  async *salesReport(
    day: string,
    zone: string,
    options: { last_day?: string } = {},
  ): AsyncGenerator<SalesReportRow> {
    const first = { day: checkText("day", day), zone: checkText("zone", zone) };
    const days = { ...first, ...filters(options, ["last_day"]) };
    yield* this.#list<SalesReportRow>("/v1/sales-report", "items", days);
  }

  /** Lists the movements of an item's stock, newest first. */
  async *listMovements(item: string): AsyncGenerator<Movement> {
    yield* this.#list<Movement>(itemPath(item, "/movements"), "movements");
  }

  /** Reads one page of `listMovements`. The last says how far back the list reaches. */
  async movements(item: string, options: { cursor?: string } = {}): Promise<MovementPage> {
    const query = queryOf({ limit: 1_000, ...filters(options, ["cursor"]) });
    const page = await this.request("GET", itemPath(item, `/movements?${query}`));
    return page as unknown as MovementPage;
  }

  /** Lists the changes of an item's total, newest first. */
  async *listAdjustments(item: string): AsyncGenerator<Adjustment> {
    yield* this.#list<Adjustment>(itemPath(item, "/adjustments"), "adjustments");
  }

  /** Lists a buyer's holds on all items. */
  async *holdsOf(buyer: string, options: { state?: Hold["state"] } = {}): AsyncGenerator<Hold> {
    const filter = filters(options, ["state"]);
    yield* this.#list<Hold>("/v1/holds", "holds", { buyer: checkText("buyer", buyer), ...filter });
  }

  async *#list<T>(path: string, name: string, parameters: Json = {}): AsyncGenerator<T> {
    const query: Json = { limit: 1_000, ...parameters };
    do {
      const page = await this.request("GET", `${path}?${queryOf(query)}`);
      yield* page[name] as T[];
      query.cursor = page.next_cursor;
    } while (query.cursor);
  }

  /** Reads events from a cursor on. A refusal, such as `cursor-expired`, rejects the iteration. */
  events(options: EventOptions = {}): EventFeed {
    const given = rejectUnknown("options", options, ["after", "item", "types", "follow", "signal"]);
    const filter = eventFilter(given);
    const follow = checkFlag("follow", given.follow ?? true);
    const { signal } = options;
    if (signal != null && typeof signal.aborted !== "boolean") {
      throw new TypeError(wrong("signal", "an AbortSignal", signal));
    }
    let cursor = given.after == null ? undefined : checkText("after", given.after);
    const read = (): AsyncGenerator<EventPage> => this.#pages(cursor, filter, follow, signal);
    return {
      get cursor() {
        return cursor;
      },
      async *pages() {
        for await (const page of read()) {
          cursor = page.next;
          yield page;
        }
      },
      async *[Symbol.asyncIterator]() {
        for await (const { events, next } of read()) {
          for (const event of events) {
            if (signal?.aborted) return;
            if (event === events.at(-1)) cursor = next;
            yield event;
          }
          cursor = next;
        }
      },
    };
  }

  async *#pages(
    after: string | undefined,
    filter: Json,
    follow: boolean,
    signal?: AbortSignal,
  ): AsyncGenerator<EventPage> {
    while (!signal?.aborted) {
      const start = after === undefined ? {} : { after };
      const query = queryOf({ ...start, ...filter, wait_ms: follow ? EVENT_WAIT_MS : 0 });
      const attempts = await this.#call({ method: "GET", path: `/v1/events?${query}`, signal });
      const { kind, body, retryAfterS = 0.5 } = attempts.last;
      if (signal?.aborted) return;
      if (kind === "ok") {
        const { events, next, more } = body as unknown as EventPage;
        after = next;
        yield { events: events.map(typedEvent), next, more };
        if (!follow && !more) return;
      } else if (follow && kind !== "refused") {
        await sleep(Math.min(retryAfterS, 60) * 1_000, signal);
      } else {
        throw failure("GET", attempts);
      }
    }
  }

  /** Reads an item's figures, with `region` as in `stock`. Rejects with a `HoldfastError`. */
  async availability(
    item: string,
    options: { linearizable?: boolean; region?: string } = {},
  ): Promise<Json> {
    const given = rejectMisspelt(options, ["linearizable", "region"]);
    const consistency = given.linearizable ? { consistency: "linearizable" } : {};
    const query = queryOf({ ...consistency, ...members(given, ["region"]) });
    return this.request("GET", itemPath(item, `/availability${query && `?${query}`}`));
  }

  /** Lists items or holds, fetching page after page. Rejects with a `HoldfastError`. */
  async *walk(
    kind: "items" | "holds",
    parameters: Record<string, string | number> = {},
  ): AsyncGenerator<Json> {
    yield* this.#list<Json>(`/v1/${kind}`, kind, checkObject("parameters", parameters));
  }

  /**
   * Makes any other call; the last argument is its key or its options. Rejects with a
   * `HoldfastError`. An unanswered change is repeated only if it has a key. The `wait_ms` of a read
   * of events is added to both timeouts.
   */
  async request(
    method: string,
    path: string,
    body?: Json,
    options?: string | RequestOptions,
  ): Promise<Json> {
    return (await this.exchange(method, path, body, options)).body;
  }

  /** Like `request`, and returns the status and the ETag too. */
  async exchange(
    method: string,
    path: string,
    body?: Json,
    options: string | RequestOptions = {},
  ): Promise<HoldfastResponse> {
    const given = asObject(options) ? options : { key: options };
    const { key, ...rest } = rejectUnknown("options", given, ["key", "ifMatch"]);
    const call = {
      method: checkText("method", method).toUpperCase(),
      path: checkPath(path),
      body: body == null ? undefined : checkBody(body),
      key: key === undefined ? undefined : checkHeader("key", key),
      ifMatch: condition(rest),
    };
    if (!/^[A-Z]+$/.test(call.method)) throw new RangeError(wrong("method", "like POST", method));
    if (call.method === "GET" && call.body) throw new TypeError("a GET cannot have a body");
    const { last, doubt } = await this.#call(call);
    if (last.kind === "ok") {
      return { status: last.status, body: last.body, etag: last.etag, replayed: last.replayed };
    }
    throw failure(call.method, { last, doubt });
  }

  async #change(holdId: string, verb: keyof typeof CHANGES, options: Keyed): Promise<Changed> {
    const flags = verb === "return" ? Object.keys(RETURN_FLAGS) : [];
    const given = rejectUnknown("options", options, [...CHANGES[verb], ...flags, "key", "again"]);
    const body = { ...members(given, CHANGES[verb]), ...changedFlags(given, RETURN_FLAGS) };
    if ((given.quantity === null || given.units === null) && !(body.quantity ?? body.units)) {
      throw new TypeError(`quantity and units must not be null: leave both out to ${verb} all`);
    }
    const key = checkHeader("key", given.key);
    const path = `/v1/holds/${segment("holdId", holdId)}/${verb}`;
    const deadline = this.#deadline();
    const call = { method: "POST", path, body, key };
    const { last, doubt } = await (verb === "confirm" && !earlyRefusal(body)
      ? this.#batchedCall({ op: verb, hold: holdId, key, ...body }, call, deadline)
      : this.#checkedCall(call, deadline));
    return this.#changed(call, verb, { last, doubt: doubt || Boolean(given.again) }, deadline);
  }

  async #changed(call: Call, verb: string, attempts: Attempts, deadline: number): Promise<Changed> {
    const { key = "", body = {} } = call;
    const { last: answer, doubt } = attempts;
    const last = await this.#reviewReturned(answer, verb, deadline);
    if (last.kind === "ok") {
      return { outcome: "done", hold: last.body as unknown as Hold, replayed: last.replayed };
    }
    // With `reacquire`, a copy that is still in transit can sell an expired hold.
    const hasExpired = last.slug === "hold-expired" && !body.reacquire;
    // A copy leaves the same choice open.
    const final = isFinal(last) || hasExpired || last.slug === "choice-required";
    const isInDoubt = doubt || last.kind === "unanswered";
    if (isInDoubt && !final) return { outcome: "unknown", key, detail: last.detail };
    return refusal(last);
  }

  /**
   * Corrects a `hold-released` for a cart whose lines may still be sold. A node can give that
   * answer, with a hold that does not show that it is a cart. A placement here is that of a cart.
   */
  async #reviewReturned(last: Attempt, verb: string, deadline: number): Promise<Attempt> {
    const shown = last.body.hold as Hold | undefined;
    if (last.slug !== "hold-released" || shown?.state !== "returned") return last;
    const whole = await this.#readHold(shown, deadline);
    const hold = whole ?? shown;
    if (verb !== "place" && !hold.line_count) {
      const detail = "the hold was returned, but lines of it may be sold";
      return whole ? last : attempt("unanswered", detail);
    }
    if (!mayBeSold(hold)) return last;
    if (verb === "confirm") return attempt("ok", "", { body: { ...hold }, replayed: true });
    const detail = "The cart is sold, although its own item was returned.";
    return classify(409, { ...last.body, type: "/problems/hold-confirmed", detail }, false);
  }

  async #readHold({ id }: Hold, deadline: number): Promise<Hold | undefined> {
    const call = { method: "GET", path: `/v1/holds/${segment("id", id)}`, resolvesDoubt: true };
    const { last } = await this.#call(call, deadline);
    return last.kind === "ok" ? (last.body as unknown as Hold) : undefined;
  }

  #deadline(): number {
    return performance.now() + this.#timeoutMs;
  }

  async #checkedCall(call: Call, deadline?: number): Promise<Attempts> {
    const early = earlyRefusal(call.body ?? {});
    return early ? { last: early, doubt: false } : this.#call(call, deadline);
  }

  #call(call: Call, deadline = this.#deadline()): Promise<Attempts> {
    const waitMs = Number(LONG_POLL.exec(call.path)?.[2] ?? 0);
    const sent = waitMs > 0 ? { ...call, waitEnds: performance.now() + waitMs } : call;
    const repeatable = call.repeatable ?? (call.method === "GET" || call.key !== undefined);
    const send = (turn: Turn): Promise<Attempt> => this.#send(sent, turn);
    return this.#retry({ ...call, repeatable }, send, deadline + waitMs);
  }

  /** Makes a call whose attempts may travel in batches, as `operation`. */
  #batchedCall(operation: Json, call: Call, deadline: number): Promise<Attempts> {
    return this.#retry(call, (turn) => this.#submit(operation, call, turn), deadline);
  }

  async #retry(
    call: Call,
    send: (turn: Turn) => Promise<Attempt>,
    deadline: number,
  ): Promise<Attempts> {
    const { repeatable: isRepeatable = true, resolvesDoubt = false, signal } = call;
    let last = attempt("retry", "no time was left for an attempt");
    let doubt = false;
    let nodesLeft = this.#nodes.length;
    let tokenRefusal: Attempt | undefined;
    // The last temporary problem that a node has reported. It says more than a dead node does.
    let answer = "";
    const avoid = new Set<number>();
    // The nodes whose last attempt says nothing about the token.
    const silent = new Set<number>();
    const quarter = (deadline - performance.now()) / 4;
    const timeToAnswer = Math.min(quarter, this.#attemptTimeoutMs, DEADLINE_MS_MAX);
    for (let pause = 10; performance.now() + 2 < deadline; pause = Math.min(pause * 2, 500)) {
      // A call that is in doubt loses nothing by a late attempt.
      const goesFirst: boolean = doubt || resolvesDoubt;
      const sendBy = goesFirst ? deadline : deadline - timeToAnswer;
      const turn: Turn = { deadline, sendBy, goesFirst, avoid, isRepeatable };
      last = await this.#reserve.counting(call, () => send(turn));
      doubt ||= last.kind === "unanswered" || last.isForeign === true;
      if (last.kind === "retry" || last.kind === "unanswered") {
        if ("type" in last.body) answer = last.detail;
        else if (answer) last = { ...last, detail: `${answer} (then ${last.detail})` };
      }
      if (last.kind === "unanswered" && !isRepeatable) break;
      if (last.node === undefined) {
        if (performance.now() + 2 >= sendBy) break;
      } else if (lacksToken(last)) {
        tokenRefusal = last;
        avoid.add(last.node);
      } else if (last.kind === "ok" || last.kind === "refused") {
        this.#budget.earn();
        break;
      } else if ("type" in last.body && last.body.reason !== "access-stale") {
        silent.delete(last.node);
      } else {
        silent.add(last.node);
      }
      if (tokenRefusal && this.#nodes.every((_, at) => avoid.has(at) || silent.has(at))) {
        return { last: tokenRefusal, doubt };
      }
      const left = Math.max(deadline - performance.now(), 0);
      const limitMs = (last.retryAfterS ?? 0) * 1_000;
      let wait = last.backOff ? 500 : 0;
      if (limitMs > 0 && limitMs >= left) {
        if (limitsEveryNode(last) || --nodesLeft === 0) break;
      } else if (limitMs > 0 && limitsEveryNode(last)) {
        wait = limitMs;
      }
      wait += Math.random() * pause;
      wait = Math.max(wait, this.#reliefMs(call, last, left));
      await sleep(Math.min(wait, left), signal);
      if (signal?.aborted) break;
    }
    return { last, doubt };
  }

  /**
   * Charges a retry to the budget. Returns the least pause that the cluster gets before it.
   *
   * The pause leaves half of the time that is left, so that a slowed call still tries shortly
   * before its end. A paused item is no overload, and must not use up the tokens of others.
   */
  #reliefMs(call: Call, last: Attempt, leftMs: number): number {
    const isFree = isUrgent(call) || last.body.type === "/problems/item-paused";
    const jitter = 1 + Math.random();
    if (!isFree && !this.#budget.take()) {
      return Math.min(SLOWED_PAUSE_MS * jitter, Math.max(leftMs / 2, LAST_PAUSE_MS));
    }
    return last.isSilent ? Math.min(SILENT_PAUSE_MS * jitter, leftMs / 2) : 0;
  }

  #submit(operation: Json, call: Call, turn: Turn): Promise<Attempt> {
    const isAlone = turn.avoid.size > 0 || JSON.stringify(operation).length > BATCHED_CHARS_MAX;
    if (isAlone) return this.#send(call, turn);
    return new Promise((resolve) => {
      const queued = { operation, call, turn, subject: subjectOf(call), resolve };
      const isFirst = this.#queue.push(queued) === 1;
      // workerd may have aborted the request of the first attempt, and dropped its microtask.
      if (isFirst || IS_WORKERD) soon(() => this.#sendQueue());
    });
  }

  /** Sends the queued attempts. Each lane, and each stalled subject, has batches of its own. */
  #sendQueue(): void {
    const due: Queued[] = [];
    for (const queued of this.#queue) {
      // The attempt of an aborted request must not be sent late, nor cut its batch's time.
      if (IS_WORKERD && queued.turn.sendBy <= performance.now()) {
        queued.resolve(attempt("retry", UNSENT));
      } else {
        due.push(queued);
      }
    }
    this.#queue = [];
    const groups = Map.groupBy(due, ({ call, subject }) =>
      this.#stalls.find(subject) ? `${laneOf(call)}/${subject}` : laneOf(call),
    );
    for (const [name, group] of groups) {
      for (let at = 0; at < group.length; at += BATCH_MAX) {
        const batch = group.slice(at, at + BATCH_MAX);
        if (!name.startsWith("urgent") || IS_WORKERD) {
          void this.#sendBatch(batch);
        } else if (name === "urgent" || this.#urgentApart === URGENT_APART_MAX) {
          this.#gathering.push(...batch);
        } else {
          this.#urgentApart++;
          void this.#sendBatch(batch).finally(() => this.#urgentApart--);
        }
      }
    }
    this.#sendGathered();
  }

  /**
   * Sends the urgent attempts, which gather while every reserved connection has a batch. Payments
   * end one by one, and single confirms could not keep up with batched placements.
   */
  #sendGathered(): void {
    while (this.#gathering.length > 0 && this.#lingering < RESERVE_MAX) {
      this.#lingering++;
      const sent = new AbortController();
      const makeRoom = (): void => {
        this.#lingering--;
        this.#sendGathered();
      };
      schedule(makeRoom, LINGER_MS, sent.signal);
      void this.#sendBatch(this.#gathering.splice(0, BATCH_MAX)).finally(() => sent.abort());
    }
  }

  #batchCall(batch: Queued[]): Call {
    const operations = batch.map(({ operation }) => operation);
    const isMarkedUrgent = batch.some(({ call }) => isUrgent(call));
    const call = { method: "POST", path: HOLDS_BATCH, body: { operations }, isMarkedUrgent };
    const subjects = new Set(batch.map(({ subject }) => subject));
    const [subject = ""] = subjects;
    if (subjects.size === 1) return { ...call, subject };
    const latencyMs = this.#latenciesMs.length > 0 ? Math.min(...this.#latenciesMs) : 0;
    const extraMs = MS_PER_SUBJECT * subjects.size + LATENCY_FACTOR * latencyMs;
    return { ...call, answerWithinMs: MIXED_MS_MIN + extraMs };
  }

  /** Returns the attempts that may share a batch, and ends the others as not sent. */
  #withoutLate(all: Queued[]): Queued[] {
    const now = performance.now();
    const ampleMs = Math.min(this.#attemptTimeoutMs, this.#timeoutMs / 4);
    const leftMs = ({ turn }: Queued): number =>
      Math.min(Math.max(turn.deadline - now, 0), ampleMs);
    const leastMs = TIMELY_SHARE * Math.max(...all.map(leftMs));
    const { timely = [], late = [] } = Object.groupBy(all, (queued) =>
      leftMs(queued) >= leastMs ? "timely" : "late",
    );
    for (const queued of late) queued.resolve(attempt("retry", UNSENT));
    return timely;
  }

  async #sendBatch(all: Queued[]): Promise<void> {
    const batch = this.#withoutLate(all);
    const turn = {
      deadline: Math.min(...batch.map(({ turn }) => turn.deadline)),
      sendBy: Math.min(...batch.map(({ turn }) => turn.sendBy)),
      goesFirst: batch.some(({ turn }) => turn.goesFirst),
      avoid: new Set<number>(),
      isRepeatable: true,
    };
    const whole = batch.length > 1 ? await this.#send(this.#batchCall(batch), turn) : undefined;
    let hasStall = false;
    for (const [at, queued] of batch.entries()) {
      // A tenant's limit keeps a part for confirms, which a mixed batch cannot use.
      const isSpared = whole?.slug === "too-many-requests" && queued.operation.op === "confirm";
      if (whole === undefined || whole.kind === "refused" || isSpared) {
        // A body limit or a proxy's list of routes may let single calls pass.
        queued.resolve(this.#send(queued.call, queued.turn));
      } else if (whole.kind === "ok" && whole.node !== undefined) {
        const own = batchResult(queued.call, whole, at, "hold");
        const result = this.#steer(queued.call, whole.node, own);
        hasStall ||= isStalled(result);
        // Only the answer to a single call has `Retry-After`.
        const isLimited = result.slug === "too-many-requests";
        queued.resolve(isLimited ? this.#send(queued.call, queued.turn) : result);
      } else {
        queued.resolve(whole);
      }
    }
    if (whole?.elapsedMs !== undefined && !hasStall) this.#recordLatency(whole.elapsedMs);
  }

  #recordLatency(ms: number): void {
    this.#latenciesMs.push(ms);
    if (this.#latenciesMs.length > LATENCIES_KEPT) this.#latenciesMs.shift();
  }

  /** Makes one attempt, within its subject's share of the requests in flight. */
  async #send(call: Call, turn: Turn): Promise<Attempt> {
    const subject = subjectOf(call);
    const slots = this.#slots[laneOf(call)];
    // A single slot cannot be divided, and a share of it would only reorder the calls.
    if (!subject || slots.requests.count === 1) return this.#sendInSlot(call, turn);
    // A void that waited behind the retries of stalled calls would leave its key unresolved.
    const isStalled = this.#stalls.find(subject) !== undefined && !call.resolvesDoubt;
    const share = slots.shareOf(subject, isStalled);
    const taking = share.take(turn, call.signal);
    if (taking !== true && !(await taking)) return attempt("retry", UNSENT);
    try {
      return await this.#sendInSlot(call, turn);
    } finally {
      slots.releaseShare(subject, share);
    }
  }

  /** Makes one attempt. Its time begins, and its node is chosen, when it leaves the queue. */
  async #sendInSlot(call: Call, turn: Turn): Promise<Attempt> {
    const { requests } = this.#slots[laneOf(call)];
    const slots = call.waitEnds === undefined ? requests : this.#longPolls;
    const taking = slots.take(turn, call.signal);
    if (taking !== true && !(await taking)) return attempt("retry", UNSENT);
    try {
      const stall = this.#stalls.find(subjectOf(call));
      let node = this.#firstChoice(call, turn, stall);
      while (turn.avoid.has(node)) node = this.#current = (node + 1) % this.#nodes.length;
      if (stall && turn.avoid.has(stall.node)) stall.node = node;
      return await this.#transmit(node, call, turn);
    } finally {
      slots.release();
    }
  }

  /**
   * Returns the node whose turn it is, unless an urgent call has a connection to another.
   * Shed placements move the rotation on, to nodes that may accept no connection.
   */
  #firstChoice(call: Call, { avoid }: Turn, stall: Stall | undefined): number {
    const due = stall?.node ?? this.#current;
    if (!isUrgent(call)) return due;
    const serving = this.#nodes
      .map((_, step) => (due + step) % this.#nodes.length)
      .filter((node) => this.#link(node).isServing && !avoid.has(node) && node !== stall?.reporter);
    return serving.find((node) => this.#link(node).pool.hasIdle) ?? serving[0] ?? due;
  }

  /** Sends a request once it has a connection or a turn to dial. Both count towards its time. */
  async #transmit(node: number, call: Call, turn: Turn): Promise<Attempt> {
    const link = this.#link(node);
    const sentAt = performance.now();
    const time = Math.min(turn.deadline - sentAt, this.#attemptTimeoutMs, DEADLINE_MS_MAX);
    const until = sentAt + time;
    const subject = subjectOf(call);
    const controller = new AbortController();
    const { signal } = controller;
    const giveUp = (): void => controller.abort(new Error("no answer in time"));
    const waitMs = Math.max((call.waitEnds ?? sentAt) - sentAt, 0);
    const cancel = schedule(giveUp, Math.max(time, 1) + waitMs + GRACE_MS, call.signal);
    const mayLeave = turn.isRepeatable && call.waitEnds === undefined && this.#nodes.length > 1;
    // A stall often means that a node has vanished, and this may be the one.
    const probeAt = this.#stalls.find(subject) ? sentAt : sentAt + this.#patienceMs;
    const leave = (): void => controller.abort(new Error(VANISHED));
    const endWatch = mayLeave ? this.#watch({ node, sentAt, probeAt, until }, leave) : undefined;
    const lane = laneOf(call);
    let connection: Connection | undefined;
    try {
      connection = link.pool.take(lane) ?? (await link.pool.wait(lane, until + waitMs, signal));
      if (!connection) {
        const crowded = attempt("retry", `${link.url}: ${CROWDED}`, { isSilent: true });
        return this.#steer(call, node, crowded);
      }
      const response = await this.#fetch(connection, call, until, signal);
      const json: unknown = await response.json().catch(() => signal.throwIfAborted());
      link.noteAnswer(connection, response);
      const last = answered(call, response, json);
      if (!isFailure(last) && connection.isOpen) link.servedAt = Math.max(link.servedAt, sentAt);
      const elapsedMs = performance.now() - sentAt;
      // Only the operations' own results say how the node has served a batch.
      if (call.path === HOLDS_BATCH && last.kind === "ok") return { ...last, node, elapsedMs };
      if (subject && call.method === "POST" && isDecided(last)) this.#recordLatency(elapsedMs);
      return this.#steer(call, node, last);
    } catch (error) {
      const cause = asObject(asObject(error)?.cause ?? error) ?? {};
      const detail = `${link.url}: ${asText(cause.message) || asText(cause.code)}`;
      const kind = connection?.isUnused || provesUnsent(cause) ? "retry" : "unanswered";
      connection?.close();
      // Another node would need a new connection too, while this one's may soon be free.
      if (NO_DESCRIPTOR.includes(asText(cause.code))) return attempt(kind, detail, { node });
      if (!call.signal?.aborted) link.noteSilence(lane, sentAt, until);
      return this.#steer(call, node, attempt(kind, detail, { isSilent: true }));
    } finally {
      cancel();
      endWatch?.();
      if (connection) link.pool.giveBack(connection);
    }
  }

  #fetch(
    connection: Connection,
    call: Call,
    until: number,
    signal: AbortSignal,
  ): Promise<Response> {
    const { method, body, key, ifMatch, waitEnds } = call;
    const now = performance.now();
    // A retry waits only for the rest of the time.
    const waitMs = Math.max(Math.round((waitEnds ?? now) - now), 0);
    const path = call.path.replace(LONG_POLL, (_, head, __, tail) => `${head}${waitMs}${tail}`);
    const nodeMs = Math.max(Math.floor(Math.min(until - now, call.answerWithinMs ?? Infinity)), 1);
    const headers: Record<string, string> = { ...this.#headers };
    headers["holdfast-deadline-ms"] = String(nodeMs);
    if (key !== undefined) headers["idempotency-key"] = key;
    if (ifMatch !== undefined) headers["if-match"] = ifMatch;
    // A balancer sees no body, and would count the request as a new placement.
    if (isUrgent(call) && mayPlace(call)) headers["holdfast-urgent"] = "true";
    const text = body ? JSON.stringify(body) : null;
    return connection.fetch(path, { method, headers, body: text, signal });
  }

  get #patienceMs(): number {
    return Math.min(this.#attemptTimeoutMs, DEADLINE_MS_MAX) * PATIENCE_SHARE;
  }

  /** Calls `leave` if the attempt's node vanishes. Returns a function that ends the watch. */
  #watch(watch: Watch, leave: () => void): () => void {
    // Most attempts end before the first check, and need no controller.
    let ended: AbortController | undefined;
    const check = async (): Promise<void> => {
      ended = new AbortController();
      const { signal } = ended;
      while (!signal.aborted) {
        if (await this.#hasVanished(watch, signal)) return leave();
        await sleep(WATCH_MS, signal);
      }
    };
    const timer = setTimeout(() => void check(), WATCH_MS);
    return () => {
      clearTimeout(timer);
      ended?.abort();
    };
  }

  /**
   * Resolves to whether a waiting attempt should leave its node. It may first send two probes.
   *
   * A machine that vanishes sends no reset. A shorter timeout would also repeat the calls of a
   * node that is only slow. So an attempt leaves only if its node has answered nothing since it
   * was sent, not even a probe, while the next node answers one. An overloaded node can look the
   * same, so probing and leaving each need a spare token.
   */
  async #hasVanished(watch: Watch, signal: AbortSignal): Promise<boolean> {
    const { node, sentAt, probeAt, until } = watch;
    const own = this.#link(node);
    if (own.answeredAt > sentAt) return false;
    const now = performance.now();
    const isKnown = own.vanishedAt > sentAt;
    const isDue = probeAt <= now && now <= until - this.#patienceMs;
    const isProbed = own.probedAt > Math.min(sentAt, now - this.#patienceMs);
    if (isDue && !isKnown && !isProbed && this.#budget.takeSpare()) {
      own.probedAt = now;
      if ((await own.probe(now + this.#patienceMs, signal)) || signal.aborted) return false;
      const witness = this.#link(this.#following(node));
      const ends = Math.min(performance.now() + this.#patienceMs, until);
      if (await witness.probe(ends, signal)) own.vanishedAt = performance.now();
    }
    return own.vanishedAt > sentAt && sentAt > own.answeredAt && this.#budget.takeSpare();
  }

  #link(node: number): NodeLink {
    return this.#nodes[node] as NodeLink;
  }

  /** Returns the next node of the rotation, and skips those that have just timed out. */
  #following(node: number): number {
    const count = this.#nodes.length;
    for (let step = 1; step < count; step++) {
      if (!this.#link((node + step) % count).isSuspect) return (node + step) % count;
    }
    return (node + 1) % count;
  }

  /**
   * Chooses the nodes for later attempts. Returns the attempt with its node.
   *
   * A stall moves only its own subject, because the node may serve all others and the next one may
   * be dead. The others follow once another node decides that subject.
   */
  #steer(call: Call, node: number, result: Attempt): Attempt {
    const isFailing = isFailure(result);
    const subject = subjectOf(call);
    let stall = this.#stalls.find(subject);
    const hasStalled = subject !== "" && isStalled(result);
    if (isFailing && !hasStalled && this.#detersUrgentCalls(call, node, result)) {
      this.#link(node).failedAt = performance.now();
    }
    if (hasStalled) {
      stall = this.#stalls.add(subject, stall?.node ?? node, node);
    } else if (isFailing && this.#current === node) {
      this.#current = this.#following(node);
    } else if (stall && isDecided(result)) {
      this.#current = node;
    }
    if (isFailing && stall?.node === node) stall.node = this.#following(node);
    return { ...result, node };
  }

  /** Returns false for the failures of an overloaded node that still serves urgent calls. */
  #detersUrgentCalls(call: Call, node: number, { kind, isSilent, backOff }: Attempt): boolean {
    if (!isUrgent(call)) return !(isSilent || backOff);
    const isFailedDial = isSilent && kind === "retry";
    return !(isFailedDial && this.#link(node).pool.servesUrgentCalls);
  }
}

function isLasting({ problem }: Refused): boolean {
  return LASTING.includes(Number(problem.status)) && problem.reason !== "schema-version";
}

/** Judges a call that may have been made before, and may be made again. */
function verdict(last: Attempt, key: string): Changed {
  if (last.kind === "ok") {
    return { outcome: "done", hold: last.body as unknown as Hold, replayed: last.replayed };
  }
  const refused = refusal(last);
  if (endsKey(last) || isLasting(refused)) return refused;
  return { outcome: "unknown", key, detail: last.detail };
}

function pending(result: Refused | Unknown): Pending {
  const reason = result.outcome === "refused" ? result.reason : "outcome-unknown";
  return { outcome: "pending", reason, detail: result.detail };
}

function notSold({ reason, detail, problem }: Omit<NotSold, "outcome">): NotSold {
  return { outcome: "not-sold", reason, detail, problem };
}

function awaiting({ expires_at, pay_by }: Hold): Pending {
  const open = { outcome: "pending", reason: "payment" } as const;
  if (pay_by === undefined) return { ...open, detail: "the payment has no result yet" };
  const detail = `the payment is due by ${pay_by}; the deadline of its units is ${expires_at}`;
  return { ...open, detail, expires_at, pay_by };
}

/** The private methods of a client that its checkout uses. Each has its own deadline. */
interface CheckoutSteps {
  call(call: Call): Promise<Attempts>;
  place(call: Placement): Promise<Attempts>;
  afterVoid(call: Placement, last: Attempt, receipt: Attempt): Promise<Held | Refused | Unknown>;
  afterRelease(call: Call, attempts: Attempts): Promise<Changed>;
}

/**
 * One run of a checkout. The key's hold is the only record of earlier runs.
 *
 * It charges only for held units. It refunds only after the key is void or its hold is released:
 * both are final, so neither a request in transit nor another run can sell afterwards. An expiry
 * is not final, because of renewals and late confirms.
 */
class Checkout {
  readonly #client: Client;
  readonly #steps: CheckoutSteps;
  readonly #placement: Placement;
  readonly #options: CheckoutOptions;
  readonly #isOrder: boolean;
  #isPaid: boolean;
  // Each of these two reasons to place again counts once.
  #refusedConfirm: Refused | undefined;
  #hasVoided = false;

  constructor(client: Client, steps: CheckoutSteps, purchase: Purchase, options: CheckoutOptions) {
    const known = ["key", "charge", "refund", "paid", "firstTry", "pay_within_ms"];
    const given = rejectUnknown("options", options, known);
    const absent = ["charge", "refund"].find((name) => typeof given[name] !== "function");
    if (absent) throw new TypeError(wrong(absent, "a function", given[absent]));
    for (const name of ["paid", "firstTry"]) checkFlag(name, given[name] ?? false);
    if (rejectUnknown("purchase", purchase, [...SALE, "item"]).returns) {
      throw new TypeError(
        "a checkout takes no `returns`, because a declined payment would lose the old units: " +
          "take any surcharge first, then change the order or exchange with `confirm`",
      );
    }
    this.#client = client;
    this.#steps = steps;
    this.#placement = purchasePlacement(structuredClone(purchase), options);
    this.#options = { ...options };
    this.#isOrder = !("item" in purchase);
    this.#isPaid = options.paid === true;
  }

  /** Whether the key can have no payment, so that a refusal needs no verdict. */
  get #isNew(): boolean {
    return this.#options.firstTry === true && !this.#isPaid;
  }

  async run(): Promise<CheckoutResult> {
    const { last, doubt } = await this.#place();
    if (last.kind === "ok") return this.#afterPlaced(last.body as unknown as Hold);
    const [refused, hold] = [refusal(last), last.body.hold as Hold | undefined];
    if (hold && refused.reason === "hold-confirmed") return this.#sold(hold);
    if (hold && ENDED.includes(refused.reason)) return this.#afterEnded(hold, refused);
    if (this.#isNew && !doubt) return notSold(refused);
    if (MAY_HAVE_SALE.includes(refused.reason)) return pending(refused);
    if (this.#isNew || isLasting(refused)) return this.#void(last);
    // An outage or a pause keeps the key: after a restore, its sale may yet be recorded.
    const isUnknown = last.isForeign === true || (doubt && !last.slug);
    return pending(isUnknown ? { ...refused, reason: "outcome-unknown" } : refused);
  }

  async #place(): Promise<Attempts> {
    const call = { ...this.#placement, isMarkedUrgent: this.#isPaid };
    if (this.#isPaid && this.#isOrder) {
      return this.#steps.place({ ...call, body: { ...call.body, reacquire: true } });
    }
    return this.#steps.place(call);
  }

  /** Sends a void or a release that is remembered like a sale, as an order's always is. */
  async #endKey(call: Call): Promise<Attempts> {
    return this.#steps.call(this.#isOrder ? call : madeFinal(call));
  }

  async #void(last: Attempt): Promise<CheckoutResult> {
    const { last: receipt } = await this.#endKey(voidOf(this.#placement));
    const result = await this.#steps.afterVoid(this.#placement, last, receipt);
    if (result.outcome === "unknown") return pending(result);
    if (result.outcome === "held") return this.#afterPlaced(result.hold);
    const found = receipt.kind === "ok" ? (receipt.body.hold as Hold | undefined) : undefined;
    if (!found) return this.#isNew ? notSold(result) : this.#refund(notSold(result));
    // Another run has placed the order meanwhile, and only a placement can renew it.
    if (found.state === "expired" && this.#isOrder && !this.#hasVoided) {
      this.#hasVoided = true;
      return this.run();
    }
    return this.#afterEnded(found, result);
  }

  async #afterPlaced(hold: Hold): Promise<CheckoutResult> {
    if (hold.state === "waiting") {
      return { outcome: "pending", reason: "waiting", detail: "the hold is in the waiting list" };
    }
    if (hold.state === "expired" || hold.state === "released") {
      return { outcome: "pending", reason: "unavailable", detail: `${hold.id} has just ended` };
    }
    if (hold.state !== "held") return { outcome: "sold", hold };
    const { key, charge } = this.#options;
    const isPaid = this.#isPaid || (await charge(key, hold));
    if (isPaid == null) return hold.pay_in_ms === 0 ? this.#cancelOverdue(hold) : awaiting(hold);
    this.#isPaid = checkFlag("the result of charge", isPaid);
    if (this.#isPaid) return this.#confirm(hold);
    const declined = { reason: "declined", detail: "the payment was declined", problem: {} };
    return this.#cancel(hold, notSold(declined));
  }

  async #afterEnded(hold: Hold, refused: Refused): Promise<CheckoutResult> {
    if (hold.state === "waiting") return pending(refused);
    if (refused.reason !== "hold-expired") return this.#cancel(hold, notSold(refused));
    if (this.#isPaid) {
      const cause = this.#refusedConfirm;
      if (!cause) return this.#confirm(hold);
      const hasCause = !["not-found", "hold-expired"].includes(cause.reason);
      return this.#cancel(hold, notSold(hasCause ? cause : refused));
    }
    // A problem has the payment's times at its top level, and a receipt in its hold.
    const due: Hold = { ...refused.problem, ...hold };
    if (due.pay_in_ms === 0) return this.#cancelOverdue(hold);
    // `pay_within_ms` renews only for the call that would begin the payment.
    const cannotBegin = "pay_within_ms" in this.#placement.body && refused.problem.renewal_refused;
    return due.pay_in_ms && !cannotBegin ? awaiting(due) : this.#cancel(hold, notSold(refused));
  }

  async #confirm(hold: Hold): Promise<CheckoutResult> {
    const options = { key: `${hold.id}-confirm`, reacquire: true };
    const result = await this.#client.confirm(hold.id, options);
    if (result.outcome === "done") return { outcome: "sold", hold: result.hold };
    if (result.outcome === "unknown" || !isLasting(result)) return pending(result);
    if (!this.#isOrder || this.#refusedConfirm) return this.#cancel(hold, notSold(result));
    // A renewal may still get the units, or another run has renewed the order already.
    this.#refusedConfirm = result;
    return this.run();
  }

  #cancelOverdue(hold: Hold): Promise<CheckoutResult> {
    const detail = "the time for the payment is over";
    return this.#cancel(hold, notSold({ reason: "overdue", detail, problem: {} }));
  }

  async #cancel({ id }: Hold, ending: NotSold): Promise<CheckoutResult> {
    const path = `/v1/holds/${segment("id", id)}/release`;
    const call = { method: "POST", path, body: {}, key: `${id}-release` };
    const result = await this.#steps.afterRelease(call, await this.#endKey(call));
    if (result.outcome === "unknown") return pending(result);
    const hold = result.outcome === "done" ? result.hold : (result.problem.hold as Hold);
    if (result.outcome === "refused" && result.reason !== "hold-released") {
      return result.reason === "hold-confirmed" ? this.#sold(hold) : pending(result);
    }
    // The shop that has taken a sale back has decided on the refund then.
    return hold.state === "returned" ? ending : this.#refund(ending);
  }

  async #sold(hold: Hold): Promise<Sold | NotSold> {
    // A problem omits the hold's units and lines.
    const whole = await this.#client.getHold(hold.id).catch(() => undefined);
    const back = whole?.lines?.filter((line) => line.state === "returned" && !line.replaced_by);
    if (whole?.order && back?.length === whole.line_count) {
      const detail = "every line of the order was returned";
      return notSold({ reason: "returned", detail, problem: {} });
    }
    return { outcome: "sold", hold: whole ?? hold };
  }

  async #refund(ending: NotSold): Promise<NotSold> {
    await this.#options.refund(this.#options.key);
    return ending;
  }
}
