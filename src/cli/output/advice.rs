//! Rewrites refusals to name verbs and flags where the API names paths and headers.

use holdfast_client::{Problem, is_exchanged};
use serde_json::Value;

use crate::order::view::as_order;
use crate::request::invalid_field;

pub(crate) fn describe(problem: &Problem) -> String {
    let message = order_detail(problem).or_else(|| cli_detail(problem));
    let message = message.unwrap_or_else(|| problem.detail.clone());
    let message = message.trim_end();
    if message.is_empty() { problem.to_string() } else { format!("{}: {message}", problem.slug) }
}

/// Quotes a name for a command line that the user may paste into a shell.
pub(crate) fn shell_quote(name: &str) -> String {
    if name.chars().all(|c| c.is_alphanumeric() || "-_.,:/@+%".contains(c)) {
        return name.to_owned();
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

/// Rewords the refusal of a confirm that had `--reacquire`, which the usual advice would repeat.
pub(crate) fn after_late_confirm(problem: Problem) -> Problem {
    if problem.slug != "hold-expired" {
        return problem;
    }
    let detail = "it has expired, and --reacquire cannot sell it (docs/reference/payments.md lists \
                  the cases). If it is paid, repeat its checkout, which takes the units again. \
                  Release it before you refund it or place a new one.";
    Problem { detail: detail.to_owned(), ..problem }
}

/// Returns whether a verb with better advice has replaced the node's detail.
fn is_reworded(problem: &Problem) -> bool {
    problem.members.get("detail").and_then(Value::as_str).is_some_and(|it| it != problem.detail)
}

/// Returns the command-line wording of a problem whose detail refers to HTTP.
fn cli_detail(problem: &Problem) -> Option<String> {
    let number = |name: &str| problem.members.get(name).and_then(Value::as_u64);
    let text = |name: &str| problem.members.get(name).and_then(Value::as_str);
    let successor = problem.members.get("hold").filter(|hold| is_exchanged(hold));
    let successor = successor.and_then(|hold| hold["replaced_by"].as_str());
    let is_reworded = is_reworded(problem);
    let message = match problem.slug.as_str() {
        "use-adjustments" => format!(
            "the item exists, and its total is {}. Change the total with `holdfast item adjust`, \
             and the rules with `holdfast item set`.",
            number("total")?
        ),
        "not-admitted" => format!(
            "the buyer's number in the draw is {}, and the mark is {}. Try again in {} s at the \
             earliest.",
            number("number")?,
            number("mark")?,
            number("retry_after_ms")?.div_ceil(1_000)
        ),
        "hold-confirmed" if successor.is_some() => format!(
            "the hold was sold, and then exchanged. `holdfast hold get {}` shows its successor.",
            successor?
        ),
        "hold-confirmed" if text("state") == Some("returned") => {
            "the cart was sold, and its own item was returned. `holdfast hold get` shows the lines \
             that are still sold, and `holdfast hold return --lines` returns their unshipped units."
                .to_owned()
        }
        "hold-confirmed" => "the hold is sold. `holdfast hold return` brings its units back to \
             stock."
            .to_owned(),
        "hold-expired" if !is_reworded => format!(
            "the hold expired at {}. `holdfast hold confirm --reacquire` sells it if stock \
             remains. Release the hold before you refund it.",
            text("expired_at")?
        ),
        "hold-shipped" => "the units have shipped. If their parcel came back, add \
             --after-shipment. `holdfast hold return` without --quantity takes back only the \
             unshipped ones."
            .to_owned(),
        "not-replaceable" if !is_reworded => {
            format!("{} Nothing was changed.", why_not_replaceable(text("reason")?)?)
        }
        "revision-mismatch" if !is_reworded => format!(
            "the revision is now {}. Review the item (`holdfast item get`) and try again.",
            number("revision")?
        ),
        "precondition-required" => "--set-total needs --if-match with the revision that you read \
             (`holdfast item get`)."
            .to_owned(),
        "item-paused" if text("reason") == Some("operator") => "an operator paused the item; it \
             grants again after `holdfast item resume`. After a restore, first record the paid \
             sales, and use `holdfast reopen`."
            .to_owned(),
        "item-paused" if text("reason") == Some("invariant") => {
            "the item's units do not add up, so it stays paused until `holdfast item resume`. \
             Check `holdfast audit` first."
                .to_owned()
        }
        "validation" if invalid_field(problem) == Some("line_count") => format!(
            "{} Give `holdfast order ship` the order's id, and its --line-count and --unit-count \
             from `holdfast order list --unshipped`.",
            problem.detail
        ),
        "validation" if invalid_field(problem) == Some("waiting") => {
            format!("{} If the item is spread, use `holdfast item collapse` first.", problem.detail)
        }
        "validation" => {
            let rules = problem.broken_rules();
            if rules.len() < 2 {
                return None;
            }
            format!("{} fields break a rule:\n  {}", rules.len(), rules.join("\n  "))
        }
        "idempotency-key-reused" if text("reason").is_none() && !is_reworded => format!(
            "the key was used before with a different `{}`. That request stands, and this one \
             changed nothing. With another key or none, the command would act in addition to it.",
            text("field")?
        ),
        _ => return None,
    };
    Some(message)
}

/// As [`cli_detail`], for a problem that shows an order.
fn order_detail(problem: &Problem) -> Option<String> {
    let order = as_order(problem.members.get("hold")?)?;
    let id = &order.id;
    Some(match problem.slug.as_str() {
        "hold-confirmed" => format!("the order was paid. `holdfast order show {id}` shows it."),
        "hold-not-sold" => {
            "the order is not paid. Use `holdfast order edit`, `confirm` or `release`.".to_owned()
        }
        "hold-released" => format!(
            "the order was edited. `holdfast order show {}` shows its successor.",
            order.replaced_by?
        ),
        "hold-expired" if !is_reworded(problem) => format!(
            "the order expired at {}. If it is paid, repeat its checkout, which takes the units \
             again. In a shop, `holdfast order confirm --reacquire` does that too, but only for \
             a day. Release the order before you refund it or place a new one.",
            order.expires_at
        ),
        "hold-shipped" => "the units have shipped. If all came back, add --after-shipment. For a \
             part, use `holdfast order change` with --return ITEM=UNITS:after-shipment, or \
             `holdfast hold return` with a line's id."
            .to_owned(),
        _ => return None,
    })
}

fn why_not_replaceable(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "sold" => {
            "the old hold is sold. To exchange its units, use --returns HOLD=UNITS, or \
             `holdfast order change` or `holdfast order exchange` for an order."
        }
        "not-sold" => "the old hold is not sold. To change it, use --replaces HOLD.",
        "ended" => {
            "the old hold has ended, perhaps by another replacement. `holdfast hold list --buyer` \
             shows the buyer's holds."
        }
        "waiting" => "the old hold is still waiting. Release it, and join the list again.",
        "in-cart" => {
            "the old hold belongs to a bundle or to a cart that cannot be edited. Release or \
             return that, and place another."
        }
        "other-item" => "the old hold is on another item. `holdfast hold get` shows which.",
        "other-bucket" => {
            "the item is spread over several shards, so the new hold needs the old one's --buyer \
             and --region. If the item was collapsed since, end the old hold and place a new one."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn problem(slug: &str, mut members: Value) -> Problem {
        let members = members.as_object_mut().expect("an object");
        members.insert("type".into(), json!(format!("/problems/{slug}")));
        members.insert("detail".into(), json!("POST to …/return"));
        Problem::from_members(409, members.clone(), None)
    }

    #[test]
    fn a_refusal_names_verbs_and_flags_where_the_api_names_paths() {
        let message = describe(&problem("hold-confirmed", json!({})));
        assert!(message.contains("hold return") && !message.contains("POST"), "{message}");
        let message = describe(&problem("use-adjustments", json!({"total": 7})));
        assert!(message.contains("7") && message.contains("item adjust"), "{message}");
        let message = describe(&problem("hold-expired", json!({"expired_at": "then"})));
        assert!(message.contains("--reacquire") && message.contains("then"), "{message}");
    }

    #[test]
    fn name_in_a_suggested_command_is_one_shell_word() {
        assert_eq!(shell_quote("Größe-M/1"), "Größe-M/1");
        assert_eq!(shell_quote("it's $5"), r"'it'\''s $5'");
    }

    #[test]
    fn every_field_that_breaks_a_rule_has_a_line() {
        let errors = json!([{"field": "total", "rule": "is required"},
            {"field": "hold.ttl_ms", "rule": "is at most 5"}]);
        let message = describe(&problem("validation", json!({ "errors": errors })));
        let expected = "2 fields break a rule:\n  total: is required\n  hold.ttl_ms: is at most 5";
        assert_eq!(message, format!("validation: {expected}"));
    }

    #[test]
    fn a_problem_without_its_figures_keeps_the_message_of_the_cluster() {
        let message = describe(&problem("use-adjustments", json!({})));
        assert_eq!(message, "use-adjustments: POST to …/return");
    }
}
