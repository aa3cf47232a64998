//! Reads `operations.txt`, which says who sends each operation of the API under faults.

/// The rows of the table: an operation such as `POST /v1/orders`, and one claim about it.
pub(crate) fn claims() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows = include_str!("operations.txt").lines();
    rows.filter(|row| !row.is_empty() && !row.starts_with('#')).flat_map(|row| {
        let (operation, claims) = row.split_once('|').unwrap_or((row, ""));
        claims.split('|').map(move |claim| (operation.trim(), claim.trim()))
    })
}

/// Returns whether a request fits a template, whose segments in braces match any segment.
pub(crate) fn fits(template: &str, request: &str) -> bool {
    let (wanted, given) = (template.split('/'), request.split('/'));
    wanted.clone().count() == given.clone().count()
        && wanted.zip(given).all(|(wanted, given)| wanted.starts_with('{') || wanted == given)
}
