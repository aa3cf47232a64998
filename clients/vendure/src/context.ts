/** Tells who has made a request, and passes notes from one of Vendure's hooks to another. */

import { RequestContext } from "@vendure/core";

/** Returns whether code acts by itself, with no buyer or administrator who would see a refusal. */
export function isUnattended(ctx: RequestContext): boolean {
  return ctx.apiType !== "shop" && !ctx.session;
}

/** Recognises the context that the Stripe and Mollie plugins make after the money has moved. */
export function isWebhook(ctx: RequestContext): boolean {
  return isUnattended(ctx) && ctx.apiType === "admin" && ctx.req !== undefined;
}

/** A flag on a context. Vendure copies the context for each nested transaction, with its flags. */
class Flag {
  private readonly key = Symbol();

  set(ctx: RequestContext, value: boolean): void {
    Reflect.set(ctx, this.key, value);
  }

  isSet(ctx: RequestContext): boolean {
    return Reflect.get(ctx, this.key) === true;
  }
}

/** Vendure is allocating the units of a cancelled fulfilment again. */
export const reallocating = new Flag();
/** Vendure is checking the stock of an order that is already paid. */
export const checkingPaidOrder = new Flag();
