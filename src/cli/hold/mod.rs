//! `holdfast hold`: places, changes and looks up holds.

mod list;
pub(super) mod place;
mod receipt;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use holdfast_client::{
    CallError, ChangeCall, Client, ConfirmOptions, PlacementFailure, Problem, RawHold, Reservation,
    ReservationState, ReturnOrder, is_cart, is_exchanged, path_segment,
};
use http::Method;
use serde_json::{Value, json};

use super::json::read_input;
use super::order::view::{as_order, note_unshipped, print_hold};
use super::output::advice::{after_late_confirm, shell_quote};
use super::output::{Console, cell, list_in, rows};
use super::parse::{quantity, total_units, whole_ms};
use super::request::{KeyArg, repeatable, with_key};
use super::response::{ResultOutline, decode};
use super::{CliError, GlobalArgs};
use receipt::ReceiptArgs;

/// The note for a replay.
pub(super) const ALREADY_DONE: &str = "(already done: nothing was changed now)";

/// The note for a cart in the state `returned`.
const CART_IS_PAID: &str =
    "the cart was sold, and its own item was returned: do not refund a line that is still sold";

/// The note for a sale in the state `returned` that a restore has recorded.
const RESTORED_IS_PAID: &str = "a restore recorded this sale, and it was returned. It may be one \
                                line of an order: do not refund the others";

/// Explains why a hold in the state `returned` counts as paid.
pub(super) fn why_paid(hold: &Value) -> String {
    if as_order(hold).is_some() {
        return "the order was paid, and then returned: do not refund a line that is still sold"
            .into();
    } else if !is_exchanged(hold) {
        return if is_cart(hold) { CART_IS_PAID } else { RESTORED_IS_PAID }.to_owned();
    }
    let successor = cell(&hold["replaced_by"]);
    format!("the hold was sold, and then exchanged for {successor}: keep its payment")
}

#[derive(Debug, Subcommand)]
pub(super) enum HoldVerb {
    /// Set units aside for a buyer.
    #[command(after_help = "Examples:
  holdfast hold place ticket-1 --quantity 2 --buyer ann
  holdfast hold place ticket-1 --buyer ann --wait 1h    # join the waiting list if sold out
  holdfast hold place ticket-1 --buyer ann --key 7c9e   # safe to repeat
  holdfast hold place concert --unit 104.12.8 --unit 104.12.9 --buyer ann
  holdfast hold place concert --quantity 2 --category gold --adjacent --buyer ann
  holdfast hold place concert --quantity 2 --line parking=1 --line shirt=2 --buyer ann
  holdfast hold place concert --quantity 3 --buyer ann --replaces hld_...   # more or fewer
  holdfast hold place concert --buyer bob --returns hld_...=1 --confirm     # a ticket passed on
  holdfast hold place mug --buyer ann --returns hld_...=1 --confirm \\
    --after-shipment --no-restock                                           # it arrived broken")]
    Place(Box<place::PlaceArgs>),
    /// Show a hold, with its units and lines.
    #[command(
        visible_alias = "show",
        after_help = "Example:
  holdfast hold get hld_..."
    )]
    Get {
        /// The hold's id.
        id: String,
        /// Read the contacted node's replica, which may be stale, instead of asking the leader.
        #[arg(long)]
        local: bool,
    },
    /// Extend a hold's deadline, within the item's limits.
    #[command(after_help = "Example:
  holdfast hold extend hld_... --ttl-ms 300000")]
    Extend {
        /// New lifetime from now, in ms. Default: the hold's own lifetime.
        #[arg(long, value_name = "MS", value_parser = whole_ms)]
        ttl_ms: Option<u64>,
        #[command(flatten)]
        hold: HoldArgs,
    },
    /// Turn a hold into a sale.
    #[command(after_help = "Examples:
  holdfast hold confirm hld_...
  holdfast hold confirm hld_... --quantity 1        # sell one, release the rest
  holdfast hold confirm hld_... --unit 104.12.8     # the same, for seats
  holdfast hold confirm hld_... --reacquire         # even after expiry, if stock remains")]
    Confirm {
        /// Sell only this many units and release the rest.
        #[arg(long, value_parser = quantity)]
        quantity: Option<u64>,
        /// Sell only this unit and release the rest (repeatable).
        #[arg(long = "unit", value_name = "UNIT", conflicts_with = "quantity")]
        units: Option<Vec<String>>,
        /// If the hold has expired, take its units from stock again.
        #[arg(long)]
        reacquire: bool,
        /// Your own reference.
        #[arg(long)]
        reference: Option<String>,
        #[command(flatten)]
        hold: HoldArgs,
    },
    /// Cancel a hold and free its units.
    #[command(after_help = "Example:
  holdfast hold release hld_... --reason 'cart emptied'")]
    Release {
        /// The reason to record.
        #[arg(long)]
        reason: Option<String>,
        #[command(flatten)]
        hold: HoldArgs,
    },
    /// Report that sold units have left the shelf. This is safe to repeat.
    #[command(after_help = "Examples:
  holdfast hold ship hld_...
  holdfast hold ship hld_... --shipped 2    # two so far, including earlier parcels
  holdfast hold ship hld_... --lines        # a whole cart, or a bundle with its parts")]
    Ship {
        /// The id of a hold, a cart or a line.
        id: String,
        /// The hold's running total of shipped units. Default: all its units, unless some were
        /// cancelled or the shelf lacks them.
        #[arg(long, value_name = "UNITS", value_parser = total_units,
            allow_negative_numbers = true)]
        shipped: Option<u64>,
        /// Ship a cart's lines or a bundle's parts too. With --shipped, only the parts follow.
        #[arg(long)]
        lines: bool,
        /// The units have left, although the shelf's figure lacks them. --shipped says so too.
        #[arg(long)]
        have_left: bool,
    },
    /// Return sold units to stock: unshipped ones, or those of a parcel that came back.
    #[command(after_help = "Examples:
  holdfast hold return hld_... --quantity 1
  holdfast hold return hld_... --unit 104.12.8
  holdfast hold return hld_... --quantity 1 --no-restock   # refunded, and not for sale again
  holdfast hold return hld_... --lines                     # a whole cart
  holdfast hold return hld_... --after-shipment            # the parcel came back")]
    Return {
        /// Return only this unit (repeatable).
        #[arg(long = "unit", value_name = "UNIT", conflicts_with = "quantity")]
        units: Option<Vec<String>>,
        /// Number of units. Default: all unshipped ones, or with --after-shipment all shipped ones.
        #[arg(long, value_parser = quantity)]
        quantity: Option<u64>,
        /// Write the units off instead of selling them again. A seat is blocked.
        #[arg(long)]
        no_restock: bool,
        /// Return a cart's lines too.
        #[arg(long)]
        lines: bool,
        /// Return shipped units instead of unshipped ones. Each line comes back by its own id.
        #[arg(long, conflicts_with = "lines")]
        after_shipment: bool,
        #[command(flatten)]
        hold: HoldArgs,
    },
    /// List an item's holds, a buyer's holds, or the sales that have units to ship.
    #[command(after_help = "Examples:
  holdfast hold list ticket-1 --state held
  holdfast hold list --item ticket-1 --buyer ann --json
  holdfast hold list --buyer ann --state sold
  holdfast hold list --unshipped")]
    List(list::HoldListArgs),
    /// Look up the outcome of a placement by its idempotency key.
    #[command(after_help = "Examples:
  holdfast hold receipt 7c9e --item ticket-1 --buyer ann
  holdfast hold receipt o7-1 --order --buyer ann")]
    Receipt(ReceiptArgs),
    /// Void a placement's key so that it can no longer create a hold. Never undoes a sale.
    #[command(after_help = "Example:
  holdfast hold void 7c9e --item ticket-1 --buyer ann")]
    Void(ReceiptArgs),
    /// Run up to 1,000 operations in one request, from a JSON file or stdin.
    #[command(after_help = "Example:
  echo '{\"operations\":[{\"op\":\"place\",\"key\":\"k1\",\"item\":\"ticket-1\",\"quantity\":1}]}' |
    holdfast hold batch -

Exits 1 when any operation was refused; the results show which.")]
    Batch {
        /// The file, or `-` for stdin.
        file: PathBuf,
    },
}

/// The hold that a command changes.
#[derive(Debug, Args)]
pub(super) struct HoldArgs {
    /// The hold's id.
    pub(super) id: String,
    #[command(flatten)]
    pub(super) key: KeyArg,
}

impl HoldVerb {
    pub(super) async fn run(self, global: GlobalArgs) -> Result<(), CliError> {
        let client = global.client()?;
        let console = global.console();
        match self {
            HoldVerb::Place(place) => Box::pin(place.run(&client, console)).await?,
            HoldVerb::Get { id, local } => {
                let tail = if local { "?consistency=local" } else { "" };
                let path = format!("/v1/holds/{}{tail}", path_segment(&id));
                print_hold(console, &client.get(&path).await?.body);
            }
            HoldVerb::Extend { ttl_ms, hold } => {
                hold.change(&client, console, Step::Extend { ttl_ms }).await?;
            }
            HoldVerb::Confirm { quantity, reacquire, reference, units, hold } => {
                let mut options = ConfirmOptions::default();
                options.quantity = quantity;
                options.units = units;
                options.reacquire = reacquire;
                options.reference = reference;
                hold.change(&client, console, Step::Confirm(options)).await?;
            }
            HoldVerb::Release { reason, hold } => {
                hold.change(&client, console, Step::Release { reason }).await?;
            }
            HoldVerb::Ship { id, shipped, lines, have_left } => {
                ship(&client, console, &id, shipped, lines, have_left).await?;
            }
            HoldVerb::Return { quantity, units, no_restock, lines, after_shipment, hold } => {
                let mut order = ReturnOrder::all();
                order.quantity = quantity;
                order.units = units;
                order.restock = !no_restock;
                order.lines = lines;
                order.after_shipment = after_shipment;
                if let Some(warning) = hold.return_units(&client, console, &order).await? {
                    console.message(&warning);
                }
            }
            HoldVerb::List(list) => list.run(&client, console).await?,
            HoldVerb::Receipt(scope) => scope.look_up(&client, console).await?,
            HoldVerb::Void(scope) => scope.void(&client, console).await?,
            HoldVerb::Batch { file } => batch(&client, console, &file).await?,
        }
        Ok(())
    }
}

/// A change of an unsold hold or order.
pub(super) enum Step {
    Extend { ttl_ms: Option<u64> },
    Confirm(ConfirmOptions),
    Release { reason: Option<String> },
}

/// Explains a failed placement, and what to do with its key.
pub(super) fn not_placed(failure: PlacementFailure) -> CliError {
    match failure {
        PlacementFailure::Refused(problem) => CliError::Refused(problem),
        PlacementFailure::GaveUp { key, last } => CliError::Unavailable(format!(
            "gave up; there is certainly no hold. Retry with another key than {key}, which may be \
             void.\nLast response: {last}"
        )),
        PlacementFailure::Unresolved { key, by_this_call: true, last } => {
            CliError::unknown(&key, &last)
        }
        PlacementFailure::Unresolved { key, by_this_call: false, last } => {
            let key = shell_quote(&key);
            CliError::Unavailable(format!(
                "no node could act in time, and this run took nothing: {last}\nRun the same \
                 command again with --key {key}: it also finds the hold of an earlier run with \
                 this key, if there is one"
            ))
        }
        PlacementFailure::Invalid(message) => CliError::Usage(message),
    }
}

impl HoldArgs {
    pub(super) async fn change(
        self,
        client: &Client,
        console: Console,
        step: Step,
    ) -> Result<(), CliError> {
        let key = self.key.or_fresh(client);
        let call = match &step {
            Step::Extend { ttl_ms } => ChangeCall::of_extension(*ttl_ms, &key),
            Step::Confirm(options) => ChangeCall::of_confirm(options, &key),
            Step::Release { reason } => ChangeCall::of_release(reason.as_deref(), &key),
        };
        let is_confirm = matches!(step, Step::Confirm(_));
        let changed = with_key(&key, send_change(client, &self.id, call)).await?;
        if is_confirm && let Err(CallError::Unknown { last, .. }) = &changed {
            let last = format!("{last}\nDo not refund until this confirmation has an answer.");
            return Err(CliError::unknown(&key, &last));
        }
        if matches!(&step, Step::Confirm(options) if options.reacquire)
            && let Err(CallError::Refused(refusal)) = changed
        {
            if refusal.status == 409 && !refusal.members.contains_key("hold") {
                let note = "note: release it before you refund, or a later callback can still buy";
                console.message(note);
            }
            return Err(CallError::Refused(after_late_confirm(refusal)).into());
        }
        let hold = show_change(console, changed)?;
        if !hold.replayed && !moved_deadline(&step, hold.expires_in_ms) {
            console.message("(deadline unchanged: the hold already lasts longer)");
        }
        if let Step::Confirm(ConfirmOptions { reference: Some(own), .. }) = &step
            && let Some(first) =
                hold.confirm_reference.as_ref().filter(|it| hold.replayed && *it != own)
        {
            console
                .message(&format!("note: it was sold as {first:?}. The buyer may have paid twice"));
        }
        if is_confirm && hold.state == ReservationState::Returned {
            console.message(&why_paid(&json!(hold)));
        }
        Ok(())
    }

    /// Returns a warning if a full refund would be premature or too much.
    pub(super) async fn return_units(
        self,
        client: &Client,
        console: Console,
        order: &ReturnOrder,
    ) -> Result<Option<String>, CliError> {
        let key = self.key.or_fresh(client);
        let returning = send_change(client, &self.id, ChangeCall::of_return(order, &key));
        let hold = show_change(console, with_key(&key, returning).await?)?;
        let was_for_all = order.quantity.is_none() && order.units.is_none();
        if hold.returning {
            let read = format!("holdfast hold get {}", hold.id);
            return Ok(Some(format!("the lines are still coming back. Before a refund: {read}")));
        }
        if let Some(warning) = &hold.warning {
            console.message(&format!("warning: {warning}"));
        }
        let is_partial = !hold.stayed_sold.is_empty() || (was_for_all && hold.sold > 0);
        Ok(is_partial.then(|| "some units are still sold: refund only the returned ones".into()))
    }
}

async fn ship(
    client: &Client,
    console: Console,
    id: &str,
    shipped: Option<u64>,
    lines: bool,
    have_left: bool,
) -> Result<(), CliError> {
    let call = ChangeCall::of_shipment(shipped, lines).have_left(have_left);
    let shipping = send_change(client, id, call);
    let hold = show_change(console, repeatable(shipping).await?)?;
    if hold.order {
        note_unshipped(console, &hold);
    } else if hold.lines_not_shipped {
        let whole = format!("holdfast hold ship {} --lines", hold.id);
        let advice = match shipped {
            None => format!("To ship them too: {whole}"),
            Some(_) if lines => "Ship each by its own id, or all without --shipped".to_owned(),
            Some(_) => "Add --lines for a bundle's parts, and ship other lines by id".to_owned(),
        };
        console.message(&format!("the lines were not shipped. {advice}"));
    }
    Ok(())
}

pub(super) async fn send_change(
    client: &Client,
    id: &str,
    call: ChangeCall<'_>,
) -> Result<RawHold, CallError> {
    Box::pin(client.run_change(id, call, client.deadline())).await
}

/// Prints a changed hold as the node sent it, or returns the failure.
pub(super) fn show_change(
    console: Console,
    changed: Result<RawHold, CallError>,
) -> Result<Reservation, CliError> {
    if let Err(CallError::Unavailable(last)) = changed {
        return Err(CliError::Unavailable(format!(
            "no node could act in time, and nothing was changed: {last}\nRun it again"
        )));
    }
    let raw = changed?;
    let body = raw.parse().unwrap_or_default();
    let hold = raw.into_reservation()?;
    print_hold(console, &body);
    if hold.replayed {
        console.message(ALREADY_DONE);
    }
    Ok(hold)
}

/// Returns `false` if an extension asked for less time than the hold has left. An extension never
/// shortens a hold.
fn moved_deadline(step: &Step, expires_in_ms: u64) -> bool {
    !matches!(step, Step::Extend { ttl_ms: Some(ttl_ms) } if expires_in_ms > *ttl_ms)
}

async fn batch(client: &Client, console: Console, file: &Path) -> Result<(), CliError> {
    let body: Value = serde_json::from_str(&read_input(file)?)
        .map_err(|e| CliError::Usage(format!("the operations are not JSON: {e}")))?;
    let sent = client.send(Method::POST, "/v1/holds:batch", Some(&body), None, client.deadline());
    let answered = repeatable(sent).await??;
    let answer = answered.body;
    let in_doubt = answered.after_unanswered;
    let results = list_in(&answer);
    let columns = ["status", "hold.id", "hold.state", "problem.type", "problem.detail"];
    console.data(&answer, || {
        rows(&results.iter().map(with_full_detail).collect::<Vec<_>>(), &columns)
    });
    let results = results.iter().map(decode).collect::<Result<Vec<ResultOutline>, _>>()?;
    let failed = results.iter().filter(|result| result.status >= 400);
    // After an unanswered attempt no refusal is definite: that attempt may still commit.
    let unknown = failed.clone().filter(|result| in_doubt || is_undecided(result)).count();
    let refused = failed.count() - unknown;
    if unknown > 0 {
        return Err(CliError::Unavailable(format!(
            "{unknown} operations are undecided or unknown: run the same file again. To abandon a \
             placement, void its key (`holdfast hold void`). Other operations cannot be \
             abandoned: do not refund until a confirmation has an answer"
        )));
    }
    if refused > 0 {
        return Err(CliError::Broken(format!("{refused} operations were refused")));
    }
    Ok(())
}

/// Expands the detail of a result's problem to list every invalid field.
fn with_full_detail(result: &Value) -> Value {
    let mut result = result.clone();
    if let Some(problem) = result.get_mut("problem").and_then(Value::as_object_mut) {
        let response = Problem::from_members(0, problem.clone(), None);
        problem.insert("detail".to_owned(), Value::String(response.detail));
    }
    result
}

/// Returns whether a result is a 5xx, other than the definite refusal of a paused item.
fn is_undecided(ResultOutline { status, problem, .. }: &ResultOutline) -> bool {
    *status >= 500 && !Problem::from_members(*status, problem.clone(), None).waits_for_an_operator()
}

fn query(pairs: &[(&str, Option<String>)]) -> String {
    let named = pairs.iter().filter_map(|(name, value)| {
        value.as_ref().map(|value| format!("{name}={}", path_segment(value)))
    });
    named.collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_extension_is_reported_as_unchanged() {
        let extend = |ttl_ms| Step::Extend { ttl_ms };
        assert!(!moved_deadline(&extend(Some(1_000)), 1_001));
        assert!(
            moved_deadline(&extend(Some(1_000)), 1_000)
                && moved_deadline(&extend(Some(1_000)), 990)
        );
        assert!(moved_deadline(&extend(None), 1_001), "it named no moment");
    }

    #[test]
    fn giving_up_says_that_there_is_no_hold_and_unresolved_names_the_key() {
        let last = "503: The shard has no fresh quorum.".into();
        let gave_up = PlacementFailure::GaveUp { key: "k-7".into(), last };
        let failure = not_placed(gave_up).to_string();
        assert!(failure.contains("certainly no hold"), "{failure}");
        assert!(failure.contains("another key than k-7"), "{failure}");
        for by_this_call in [true, false] {
            let last = "504".into();
            let unresolved = PlacementFailure::Unresolved { key: "k-9".into(), by_this_call, last };
            let failure = not_placed(unresolved);
            let message = failure.to_string();
            assert!(message.contains("--key k-9"), "{message}");
            assert_eq!(message.contains("outcome is unknown"), by_this_call, "{message}");
            assert_eq!(message.contains("took nothing"), !by_this_call, "{message}");
            assert_eq!(failure.exit_code(), 3);
        }
    }

    #[test]
    fn result_of_a_batch_names_every_field_that_breaks_a_rule() {
        let errors = json!([{"field": "key", "rule": "is required"},
            {"field": "quantity", "rule": "is an integer"}]);
        let problem = json!({"detail": "2 fields; see `errors`.", "errors": errors});
        let body = with_full_detail(&json!({"status": 422, "problem": problem}));
        let detail = body["problem"]["detail"].as_str().unwrap();
        assert!(detail.contains("key: is required; quantity: is an integer"), "{body}");
    }

    #[test]
    fn a_query_holds_only_what_was_named_and_encodes_it() {
        let pairs = [("item", Some("a&b".to_owned())), ("buyer", None)];
        assert_eq!(query(&pairs), "item=a%26b");
    }
}
