/** A buyer and an administrator, who use Vendure's GraphQL APIs. */

import { randomUUID } from "node:crypto";

import { WAIT_MS_MAX } from "./processes";
import { WEBHOOK_SECRET } from "./stripe";

const ERROR = "... on ErrorResult { errorCode message }";
const ORDER = `... on Order { id code state lines { id } payments { id } } ${ERROR}`;
const TRANSITION = `${ORDER} ... on OrderStateTransitionError { transitionError }`;

export interface Order {
  id: string;
  code: string;
  state: string;
  lines: { id: string }[];
  payments: { id: string }[];
}

/** Has the members of an order or those of an error. */
export type Outcome = Order & { errorCode?: string; message?: string; transitionError?: string };

export interface Level {
  stockOnHand: number;
  stockAllocated: number;
}

/** The units of an order's first line, or of each line. */
type Quantity = number | number[];

class Session {
  private token = "";

  constructor(public url: string) {}

  /** Returns the operation's last field. Rejects after a GraphQL error. */
  async send<T = Outcome>(query: string, variables = {}): Promise<T> {
    const headers = { "content-type": "application/json", authorization: `Bearer ${this.token}` };
    const body = JSON.stringify({ query, variables });
    const signal = AbortSignal.timeout(WAIT_MS_MAX);
    const response = await fetch(this.url, { method: "POST", headers, body, signal });
    this.token = response.headers.get("vendure-auth-token") ?? this.token;
    const { data, errors } = (await response.json()) as { data: object; errors?: Error[] };
    if (errors) throw new Error(errors[0]?.message);
    return Object.values(data).at(-1) as T;
  }

  /** Rejects after an error result too. */
  async must<T = Outcome>(query: string, variables = {}): Promise<T> {
    const result = await this.send<T & Partial<Outcome>>(query, variables);
    if (result.errorCode) throw new Error(result.transitionError ?? result.message);
    return result;
  }
}

export class Buyer extends Session {
  order!: Order;

  constructor(server: string) {
    super(`${server}/shop-api`);
  }

  /** Puts units of variants into a basket that is ready for the checkout. */
  async fill(units: Record<string, number>): Promise<this> {
    for (const [id, quantity] of Object.entries(units)) {
      const add = `addItemToOrder(productVariantId: ${id}, quantity: ${quantity}) { ${ERROR} }`;
      await this.must(`mutation { ${add} }`);
    }
    const input = { emailAddress: `${randomUUID()}@example.com`, firstName: "A", lastName: "B" };
    const details = `mutation($input: CreateCustomerInput!) {
      setCustomerForOrder(input: $input) { ${ERROR} }
      setOrderShippingMethod(shippingMethodId: [1]) { ${ORDER} } }`;
    this.order = await this.must(details, { input });
    return this;
  }

  moveTo(state: string): Promise<Outcome> {
    return this.send(`mutation { transitionOrderToState(state: "${state}") { ${TRANSITION} } }`);
  }

  pay(metadata = {}): Promise<Outcome> {
    const query = `mutation($input: PaymentInput!) {
      addPaymentToOrder(input: $input) { ${ORDER} } }`;
    return this.send(query, { input: { method: "card", metadata } });
  }

  /** Returns the id of a new payment intent at Stripe. */
  createIntent(): Promise<string> {
    return this.send("mutation { createStripePaymentIntent }");
  }

  /** Returns the id of a new payment at Mollie, which needs an address. */
  async createMolliePayment(more = {}): Promise<string> {
    const address = `{ streetLine1: "A 1", city: "B", postalCode: "1", countryCode: "DE" }`;
    const create = `mutation($input: MolliePaymentIntentInput!) {
      setOrderBillingAddress(input: ${address}) { ${ERROR} }
      createMolliePaymentIntent(input: $input) { ... on MolliePaymentIntent { url } ${ERROR} } }`;
    const input = { immediateCapture: false, ...more };
    return (await this.must<{ url: string }>(create, { input })).url;
  }

  async checkOut(): Promise<Outcome> {
    const moved = await this.moveTo("ArrangingPayment");
    return moved.errorCode ? moved : this.pay();
  }
}

export class Admin extends Session {
  constructor(server: string) {
    super(`${server}/admin-api`);
  }

  async logIn(password: string): Promise<this> {
    await this.must(`mutation { login(username: "admin", password: "${password}") { ${ERROR} } }`);
    return this;
  }

  async createPaymentMethods(): Promise<void> {
    await this.must(`mutation { createPaymentMethod(input: { code: "card", enabled: true,
      handler: { code: "bank", arguments: [] }, translations: [{ languageCode: en, name: "Card" }]
    }) { id } }`);
    await this.must(`mutation { createPaymentMethod(input: { code: "stripe", enabled: true,
      handler: { code: "stripe", arguments: [{ name: "apiKey", value: "local" },
        { name: "webhookSecret", value: "${WEBHOOK_SECRET}" }] },
      translations: [{ languageCode: en, name: "Stripe" }] }) { id } }`);
    await this.must(`mutation { createPaymentMethod(input: { code: "mollie", enabled: true,
      handler: { code: "mollie-payment-handler", arguments: [{ name: "apiKey", value: "local" },
        { name: "redirectUrl", value: "/thanks" }] },
      translations: [{ languageCode: en, name: "Mollie" }] }) { id } }`);
  }

  async attachChecker(method = 1): Promise<void> {
    const input = `{ id: ${method}, checker: { code: "holdfast-hold", arguments: [] } }`;
    await this.must(`mutation { updatePaymentMethod(input: ${input}) { id } }`);
  }

  /** Returns the id of a new product's only variant. */
  async createVariant(stockOnHand: number, more = {}): Promise<string> {
    const sku = randomUUID();
    const text = `{ languageCode: en, name: "Mug", slug: "${sku}", description: "" }`;
    const product = await this.must(
      `mutation { createProduct(input: { translations: [${text}] }) { id } }`,
    );
    const translations = [{ languageCode: "en", name: "Mug" }];
    const input = { productId: product.id, sku, price: 900, stockOnHand, translations, ...more };
    const create = `mutation($input: CreateProductVariantInput!) {
      createProductVariants(input: [$input]) { id } }`;
    const [variant] = await this.must<[{ id: string }]>(create, { input });
    return variant.id;
  }

  updateVariant(id: string, changes: object): Promise<void> {
    return this.updateVariants([{ id, ...changes }]);
  }

  async updateVariants(input: object[]): Promise<void> {
    const update = `mutation($input: [UpdateProductVariantInput!]!) {
      updateProductVariants(input: $input) { id } }`;
    await this.must(update, { input });
  }

  async createLocation(): Promise<string> {
    return (await this.must(`mutation { createStockLocation(input: { name: "B" }) { id } }`)).id;
  }

  async deleteLocation(id: string, target: string | null): Promise<void> {
    const input = `{ id: ${id}, transferToLocationId: ${target} }`;
    const remove = `mutation { deleteStockLocation(input: ${input}) { result message } }`;
    const { result, message } = await this.must<{ result: string; message: string }>(remove);
    if (result !== "DELETED") throw new Error(message);
  }

  setStock(variant: string, stockLocationId: string, stockOnHand: number): Promise<void> {
    return this.updateVariant(variant, { stockLevels: [{ stockLocationId, stockOnHand }] });
  }

  level(variant: string): Promise<Level> {
    return this.must(`{ productVariant(id: ${variant}) { stockOnHand stockAllocated } }`);
  }

  order(id: string): Promise<Order> {
    return this.must(`{ order(id: ${id}) { id code state lines { id } payments { id } } }`);
  }

  /** Fulfils units of an order, and returns the fulfilment's id. */
  async fulfil(order: Order, quantity: Quantity): Promise<string> {
    const handler = `{ code: "manual-fulfillment", arguments: [
      { name: "method", value: "Post" }, { name: "trackingCode", value: "1" }] }`;
    const input = `{ lines: ${linesOf(order, quantity)}, handler: ${handler} }`;
    const add = `addFulfillmentToOrder(input: ${input}) { ... on Fulfillment { id } ${ERROR} }`;
    return (await this.must(`mutation { ${add} }`)).id;
  }

  async cancelFulfilment(id: string): Promise<void> {
    const cancel = `transitionFulfillmentToState(id: ${id}, state: "Cancelled") { ${ERROR} }`;
    await this.must(`mutation { ${cancel} }`);
  }

  /** Cancels units of an order's first line, or the whole order. */
  async cancel(order: Order, quantity?: number): Promise<void> {
    const lines = quantity ? `lines: ${linesOf(order, quantity)}` : "";
    await this.must(
      `mutation { cancelOrder(input: { orderId: ${order.id} ${lines} }) { ${ERROR} } }`,
    );
  }

  async moveTo({ id }: Order, state: string): Promise<void> {
    const move = `transitionOrderToState(id: ${id}, state: "${state}") { ${TRANSITION} }`;
    await this.must(`mutation { ${move} }`);
  }

  /** Sets the quantities of an order in `Modifying`. */
  async modify(order: Order, quantity: Quantity, dryRun = false): Promise<void> {
    const input = `{ orderId: ${order.id}, dryRun: ${dryRun},
      adjustOrderLines: ${linesOf(order, quantity)},
      refunds: [{ paymentId: ${order.payments[0]?.id}, amount: 1 }] }`;
    await this.must(`mutation { modifyOrder(input: ${input}) { ${ERROR} } }`);
  }
}

function linesOf({ lines }: Order, quantity: Quantity): string {
  const line = (units: number, n: number) => `{ orderLineId: ${lines[n]?.id}, quantity: ${units} }`;
  return `[${[quantity].flat().map(line).join()}]`;
}
