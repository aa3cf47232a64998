//! Changes of an item that must reach all its shards: its mode, and its rules.
//!
//! A node answers 202 while a shard still sells by the old definition. That is no success.

use std::time::Duration;

use holdfast_client::{Answered, Client};
use holdfast_server::runtime::{now, sleep};
use http::{Method, StatusCode};
use serde_json::Value;

use crate::CliError;
use crate::request::{item_path, repeatable};

/// The pause before asking again whether all shards have a change.
pub(super) const REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// The reason that a resumed item does not sell.
pub(super) const STAYS_PAUSED: &str =
    "its units do not add up, so it stays paused: see `holdfast audit`";

/// Pauses, resumes or closes an item on all its shards. `tail` is the end of the route.
pub(super) async fn set(client: &Client, item: &str, tail: &str) -> Result<Value, CliError> {
    let path = item_path(item, tail);
    let post = async || {
        let sending = client.send(Method::POST, &path, None::<&Value>, None, client.deadline());
        Ok(repeatable(sending).await??)
    };
    on_every_shard(client, post().await?, post).await
}

/// Repeats an idempotent change, whose `first` answer is given, until all shards have it.
///
/// # Errors
///
/// [`CliError::Unavailable`] if a shard still lacks the change at the timeout.
pub(super) async fn on_every_shard(
    client: &Client,
    first: Answered,
    repeat: impl AsyncFn() -> Result<Answered, CliError>,
) -> Result<Value, CliError> {
    let mut answer = first;
    let until = client.deadline();
    while answer.status == StatusCode::ACCEPTED {
        if now() + REPEAT_PAUSE >= until {
            return Err(not_on_every_shard());
        }
        sleep(REPEAT_PAUSE).await;
        // The change is stored, so the failure of a repetition is no refusal.
        answer = repeat().await.map_err(|_| not_on_every_shard())?;
    }
    Ok(answer.body)
}

/// Reports a change that is stored, but that a shard does not have yet.
pub(super) fn not_on_every_shard() -> CliError {
    CliError::Unavailable(
        "the change is stored, but has not reached all of the item's shards, so some may still \
         sell as before. It continues by itself: check `holdfast status`, and `behind` in \
         `holdfast item layout --json`"
            .to_owned(),
    )
}
