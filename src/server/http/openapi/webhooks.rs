//! The descriptions of the webhook routes.

use serde_json::json;
use utoipa::openapi::Required;

use super::route_doc::RouteDoc;
use crate::server::http::events::CURSOR_EXPIRED;
use crate::server::http::webhooks::bodies::*;

pub(crate) fn put_webhook() -> RouteDoc {
    RouteDoc::change("webhooks", "Creates or changes a webhook, and returns its secret")
        .body::<WebhookRequest>(Required::True)
        .example(json!({"url": "https://shop.example.com/holdfast", "type": "hold.confirmed"}))
        .returns::<WebhookWithSecret>(200, "Changed. A failed delivery is retried at once.")
        .returns::<WebhookWithSecret>(201, "Created.")
        .or(&[CURSOR_EXPIRED])
}

pub(crate) fn list_webhooks() -> RouteDoc {
    RouteDoc::read("webhooks", "Lists the tenant's webhooks").returns::<WebhookList>(200, "All.")
}

pub(crate) fn read_webhook() -> RouteDoc {
    RouteDoc::read("webhooks", "Reads a webhook's settings, lag and last status")
        .returns::<WebhookBody>(200, "The webhook, without its secret.")
}

pub(crate) fn remove_webhook() -> RouteDoc {
    RouteDoc::change("webhooks", "Removes a webhook")
        .returns::<RemovedWebhook>(200, "Removed. A delivery under way may still arrive.")
}
