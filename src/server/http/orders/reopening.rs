//! Ends the pause that a restore or a recovery has put on a tenant's order book.

use holdfast_ledger::{ItemName, ItemView, Mode};

use super::book::OrderBookBody;
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::response::HandlerResult;
use crate::http::state::HttpState;

/// `POST /v1/order-book/resume`
pub(crate) async fn resume(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    call.optional_fields()?.finish()?;
    state.gateway.set_book_mode(call.tenant()?, Mode::Open, call.deadline()?).await?;
    super::book::read(state, &call.without_redirect()).await
}

pub(crate) fn resume_doc() -> RouteDoc {
    RouteDoc::change(
        "orders",
        "Resumes the tenant's orders after a restore, as an item's resume does",
    )
    .returns::<OrderBookBody>(200, "The book is not paused. The body has its rules.")
}

/// Resumes a paused book before a change that `puts_on_sale` one of its tenant's items. The book
/// comes first, so that no failure leaves an item on sale that no order can buy.
pub(crate) async fn resume_before(
    state: &HttpState,
    call: &HttpCall,
    name: &ItemName,
    puts_on_sale: fn(Option<&ItemView>) -> bool,
) -> Result<(), HttpError> {
    if state.gateway.may_have_paused_book(&name.tenant)
        && puts_on_sale(state.item_steps(call)?.read(name).await?.as_deref())
    {
        state.gateway.set_book_mode(&name.tenant, Mode::Open, call.deadline()?).await?;
    }
    Ok(())
}
