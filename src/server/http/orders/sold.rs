//! Lists the paid orders by their time of sale, oldest first: all, or those with an item.

use holdfast_ledger::shop::sales::{ListedSale, SaleFigures, SalePosition};
use holdfast_ledger::{HoldView, ItemName, ItemRef, OrderBook};

use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::sales::SalePage;
use crate::http::state::HttpState;
use crate::service::SaleRange;
use crate::shard::Consistency;

/// Some paid orders, each with the sale that has listed it.
#[derive(Default)]
pub(super) struct PaidOrderPage {
    pub(super) orders: Vec<HoldView>,
    pub(super) sales: Vec<SaleFigures>,
    pub(super) next: Option<SalePosition>,
}

impl PaidOrderPage {
    /// Reads `limit` sales of an item, or of the order book. A single hold gives no order.
    pub(super) async fn read(
        state: &HttpState,
        call: &HttpCall,
        item: Option<String>,
        range: SaleRange,
        limit: usize,
        consistency: Consistency,
    ) -> Result<PaidOrderPage, HttpError> {
        let tenant = call.tenant()?;
        let is_of_book = item.is_none();
        let name = item.map(|item| ItemName { tenant: tenant.to_owned(), item });
        let name = name.unwrap_or_else(|| OrderBook::of(tenant).owned());
        let page = match SalePage::read(state, call, &name, range, limit, consistency).await {
            // A tenant gets its book with its first order.
            Err(error) if is_of_book && error.problem.status == 404 => {
                return Ok(PaidOrderPage::default());
            }
            page => page?,
        };
        let carts = page.carts(state, call).await?;
        let mut found = PaidOrderPage { next: page.step.next, ..PaidOrderPage::default() };
        for ListedSale { figures, hold, line } in page.step.sales {
            let order = match hold.cart_of_line().and_then(|id| carts.get(&id)) {
                Some(cart) if first_line_with(cart, page.item.item_ref()) == line => cart.clone(),
                Some(_) => continue,
                None => hold,
            };
            if order.is_order() {
                found.orders.push(order);
                found.sales.push(figures);
            }
        }
        Ok(found)
    }
}

/// An order with several lines of the item is listed once, at this one.
fn first_line_with(order: &HoldView, item: ItemRef) -> Option<usize> {
    order.sites().position(|site| site.bucket.item_ref() == item)
}
