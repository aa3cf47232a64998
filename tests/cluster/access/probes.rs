//! The port for probes shows nothing that the API's port would hide.

use serde_json::json;

use super::{OPERATOR, call, everywhere, prepare};
use crate::harness::{Caller, Plan};

#[tokio::test]
async fn probe_port_serves_three_paths_with_the_tokens_of_the_api() {
    let mut fleet = prepare(Plan::new(1, 1).calm());
    let mut prober = Caller::new(fleet.open_probe_port(1));
    fleet.unite().await;
    everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;

    for (token, line, status) in [
        ("", "GET /livez", 200),
        ("", "GET /readyz?shards=any", 200),
        ("", "GET /metrics", 401),
        (OPERATOR, "GET /metrics", 200),
    ] {
        assert_eq!(call(token, line).on(&mut prober).await.status, status, "{line}");
        call(token, line).gets(status, &fleet, 1).await;
    }
    for line in ["GET /v1/items", "GET /admin/v1/cluster", "POST /v1/orders", "GET /"] {
        let answer = call(OPERATOR, line).on(&mut prober).await;
        assert_eq!(answer.status, 404, "{line}");
        assert!(answer.text_of("detail").contains("`http.listen`"), "{}", answer.text);
    }
}
