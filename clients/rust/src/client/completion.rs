//! Repeats a change that answers 202 until it is complete.

use std::time::Duration;

use http::{Method, StatusCode};

use super::{Answered, CallError, Client};
use crate::runtime::{Instant, now, sleep};

const REPEAT_PAUSE: Duration = Duration::from_millis(50);

impl Client {
    /// Once the change has begun, every failure is `Unknown`.
    pub(super) async fn complete(
        &self,
        method: Method,
        path: &str,
        deadline: Instant,
    ) -> Result<Answered, CallError> {
        let unfinished = |cause: &dyn std::fmt::Display| CallError::Unknown {
            key: None,
            last: format!("the change has begun, but is not complete: {cause}"),
        };
        let send = || self.send::<()>(method.clone(), path, None, None, deadline);
        let mut answer = send().await?;
        while answer.status == StatusCode::ACCEPTED {
            if now() + REPEAT_PAUSE >= deadline {
                return Err(unfinished(&"the deadline has passed"));
            }
            sleep(REPEAT_PAUSE).await;
            answer = send().await.map_err(|error| unfinished(&error))?;
        }
        Ok(answer)
    }
}
