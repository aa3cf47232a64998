/**
 * Connects Vendure's Mollie plugin, if the shop has it. That plugin has no hook before a payment,
 * and it does not expect an order to wait in `ArrangingPayment`. So this file wraps its service.
 */

import { Injectable } from "@nestjs/common";
import {
  ActiveOrderService,
  ConfigService,
  getModuleMetadata,
  ID,
  Injector,
  Logger,
  Order,
  OrderService,
  Payment,
  RequestContext,
  Type,
} from "@vendure/core";

import { Checkout } from "./checkout";
import { isWebhook } from "./context";
import { Database } from "./database";
import { LOG, report } from "./holdfast";
import { HoldfastClaim } from "./tables";
import { BUSY, Transitions } from "./transitions";

type Intent = { url: string } | { errorCode: string; message: string };
type Report = [
  order: Order,
  amount: number,
  metadata: { paymentId: string },
  method: string,
  state: "Authorized" | "Settled",
];

/** The members that this file uses. The package is no dependency, and does not export the class. */
interface MollieService {
  orderService: OrderService;
  createPaymentIntent(ctx: RequestContext, input: { orderId?: ID | null }): Promise<Intent>;
  addPayment(ctx: RequestContext, ...report: Report): Promise<Order | undefined>;
  settleExistingPayment(ctx: RequestContext, order: Order, paymentId: string): Promise<void>;
}

const MEMBERS = ["orderService", "createPaymentIntent", "addPayment", "settleExistingPayment"];
const HANDLER = "mollie-payment-handler";
const UNKNOWN =
  "This Mollie plugin is unknown, so its payments hold no units and late buyers are charged. " +
  "Call HoldfastCheckout.mayPay before each payment is created.";

@Injectable()
export class Mollie {
  constructor(
    private readonly activeOrders: ActiveOrderService,
    private readonly checkout: Checkout,
    private readonly config: ConfigService,
    private readonly database: Database,
    private readonly orders: OrderService,
    private readonly transitions: Transitions,
  ) {}

  wrap(injector: Injector): void {
    const { paymentOptions, plugins } = this.config;
    if (!paymentOptions.paymentMethodHandlers.some(({ code }) => code === HANDLER)) return;
    const type = plugins
      .map((plugin) => ("module" in plugin ? plugin.module : plugin))
      .flatMap((plugin) => getModuleMetadata(plugin).providers as Type<MollieService>[])
      .find((provider) => provider.name === "MollieService");
    const service = type && injector.get(type);
    if (!service || !MEMBERS.every((name) => name in service)) return Logger.warn(UNKNOWN, LOG);
    this.holdBeforePayment(service);
    this.acceptAuthorizations(service);
    this.recordOnce(service);
  }

  /** The hold commits before Mollie is called, so that call keeps no lock and no connection. */
  private holdBeforePayment(service: MollieService): void {
    const create = service.createPaymentIntent.bind(service);
    service.createPaymentIntent = async (ctx, input) => {
      const order = input.orderId
        ? await this.orders.findOne(ctx, input.orderId, [])
        : await this.activeOrders.getActiveOrder(ctx, undefined);
      if (!order) return create(ctx, input);
      const held = { orderId: String(order.id), state: "held" } as const;
      const [answer, claims] = await this.database.inside(ctx, async (db, ctx) => {
        const answer = await this.checkout.mayPay(ctx, order);
        return [answer, await db.findBy(HoldfastClaim, held)] as const;
      });
      if (answer !== true) return { errorCode: refusalCode(ctx, order), message: answer };
      let intent: Intent | undefined;
      try {
        return (intent = await create(ctx, input));
      } finally {
        if (!(intent && "url" in intent)) {
          await this.releaseOwn(ctx, order, claims).catch((error) =>
            report(`release the units of order ${order.code}`, error),
          );
        }
      }
    };
  }

  /** Frees the claims of a payment that was not created, unless another may rely on them. */
  private releaseOwn(ctx: RequestContext, { id }: Order, claims: HoldfastClaim[]): Promise<void> {
    const isOwn = (it: HoldfastClaim) =>
      !it.cart?.isShared && claims.some((its) => its.id === it.id);
    return this.database.inside(ctx, async (db, ctx) => {
      if (await db.existsBy(Order, { id, state: "ArrangingPayment" })) return;
      await this.checkout.releaseBasket(ctx, id, isOwn);
    });
  }

  /**
   * The service accepts an authorization only in `AddingItems`, so its own copy of the order gets
   * that state. It never saves the copy, and `Transitions` skips the needless transition.
   */
  private acceptAuthorizations(service: MollieService): void {
    service.orderService = Object.create(this.orders, {
      findOneByCode: {
        value: async (...query: Parameters<OrderService["findOneByCode"]>) => {
          const order = await this.orders.findOneByCode(...query);
          if (order?.state === "ArrangingPayment" && isWebhook(query[0]))
            order.state = "AddingItems";
          return order;
        },
      },
    }) as OrderService;
  }

  /** While an order waits, the service would record each webhook of a payment as a new payment. */
  private recordOnce(service: MollieService): void {
    const add = service.addPayment.bind(service);
    service.addPayment = (ctx, ...reported) =>
      this.database.inside(ctx, async (db, ctx) => {
        const [order, amount, { paymentId: transactionId }, method, state] = reported;
        const isLocked = await this.transitions.locks(db, order);
        const where = { order: { id: order.id }, method, transactionId };
        // All payments of nothing share one id.
        const known = amount > 0 && (await db.findOneBy(Payment, where));
        if (!known) return add(ctx, ...reported);
        if (known.state === "Authorized" && state === "Settled") {
          if (!isLocked) throw new Error(BUSY);
          order.payments = [known];
          await service.settleExistingPayment(ctx, order, transactionId);
        }
        return this.orders.findOne(ctx, order.id);
      });
  }
}

/** Returns the code that the service itself gives to a checker's or a transition's refusal. */
function refusalCode({ apiType }: RequestContext, { state }: Order): string {
  const isChecked = apiType === "shop" && state === "ArrangingPayment";
  return isChecked ? "INELIGIBLE_PAYMENT_METHOD_ERROR" : "ORDER_PAYMENT_STATE_ERROR";
}
