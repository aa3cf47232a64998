//! Scopes, the separation of tenants, and the secrecy of tokens.

use std::path::Path;

use super::*;

/// Returns the scope that the manual gives a route, independently of the server's table.
fn expected_roles(method: &str, path: &str) -> Value {
    let sells = ["/holds", "/receipts", "/orders"].iter().any(|part| path.contains(part))
        && !path.ends_with("/refund");
    let is_admin = (path.starts_with("/admin/") && path != "/admin/v1/join") || path == "/metrics";
    match (path.starts_with("/v1/"), method) {
        (true, "get") => json!(["read"]),
        (true, _) => json!([if sells { "sell" } else { "configure" }]),
        (false, _) if path.starts_with("/admin/v1/backup") => json!(["backup", "all-tenants"]),
        (false, "get") if is_admin => json!(["read", "all-tenants"]),
        (false, _) if is_admin => json!(["operate", "all-tenants"]),
        (false, _) => Value::Null,
    }
}

#[tokio::test]
async fn every_route_admits_exactly_the_documented_scopes_and_tenants() {
    let fleet = secured(Plan::new(1, 1)).await;
    let mut tokens = Vec::new();
    for scope in ["read", "sell", "configure", "operate", "backup"] {
        tokens.push((token(&fleet, None, &[scope]).await, scope, false));
        if matches!(scope, "operate" | "backup") {
            let body = json!({"name": "x", "tenant": "own", "scopes": [scope]});
            call(OPERATOR, "POST /admin/v1/tokens").json(body).gets(422, &fleet, 1).await;
        } else {
            tokens.push((token(&fleet, Some("own"), &[scope]).await, scope, true));
        }
    }
    let forged = format!("hft_{}_{}", id_of(&tokens[0].0), "0".repeat(52));
    let document = call("", "GET /openapi.json").gets(200, &fleet, 1).await.body;
    assert_eq!(document["components"]["securitySchemes"]["token"]["scheme"], "bearer");
    let mut caller = fleet.caller(1);
    for (path, item) in document["paths"].as_object().expect("paths") {
        for (method, operation) in item.as_object().expect("operations") {
            let roles = &operation["security"][0]["token"];
            assert_eq!(*roles, expected_roles(method, path), "{method} {path}");
            let line = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            let mut check = async |call: Call, refusal: Option<u16>| {
                let answer = call.on(&mut caller).await;
                let challenge = answer.header("www-authenticate").unwrap_or_default();
                assert_eq!(challenge.contains("\"insufficient_scope\""), answer.status == 403);
                let Answer { status, text, .. } = answer;
                let refused = matches!(status, 401 | 403).then_some(status);
                assert_eq!(refused, refusal, "{call:?}: {text}");
                assert!(operation["responses"][status.to_string()].is_object(), "{call:?}: {text}");
            };
            for invalid in ["", "hft_", "of-a-proxy", &forged] {
                check(call(invalid, &line), roles.is_array().then_some(401)).await;
            }
            check(call(OPERATOR, &line), None).await;
            for (token, scope, is_confined) in &tokens {
                let has_scope = roles.is_null() || roles[0] == "read" || roles[0] == *scope;
                let is_refused = !has_scope || (*is_confined && roles[1] == "all-tenants");
                let naming = |tenant| call(token, &line).header("Holdfast-Tenant", tenant);
                check(call(token, &line), is_refused.then_some(403)).await;
                check(naming("own"), is_refused.then_some(403)).await;
                check(naming("other"), (is_refused || *is_confined).then_some(403)).await;
            }
        }
    }
    call("", "GET /readyz?shards=any").gets(200, &fleet, 1).await;
    call("", "GET /readyz?exclude=disk-space").gets(200, &fleet, 1).await;
    for alias in [
        "POST /v1/holds%3Abatch",
        "POST /v1/adjustments%3Abatch",
        "POST /v1/sales%3Acheck",
        "GET /readyz?verbose",
        "GET /readyz?%76erbose",
        "GET /readyz?shards=any&verbose",
        "GET /readyz?exclude=disk-space&verbose",
    ] {
        let refused = call("", alias).gets(401, &fleet, 1).await;
        assert_eq!(refused.header("www-authenticate"), Some("Bearer realm=\"holdfast\""));
        call(&tokens[1].0, alias).gets(403, &fleet, 1).await;
    }
}

#[tokio::test]
async fn another_tenants_data_cannot_be_told_from_no_data() {
    let fleet = secured(Plan::new(1, 2).by_item()).await;
    let (owner, other) = (shop(&fleet, "default", 1).await, shop(&fleet, "other", 5).await);
    let hold = place(&owner, "ann", "k").gets(201, &fleet, 1).await.text_of("id").to_owned();
    call(&owner, "PUT /v1/items/secret").json(json!({"total": 1})).gets(201, &fleet, 1).await;
    let ask = async |line: String| call(&other, &line).key("k").to(&fleet, 1).await.text;
    let missing = ask("GET /v1/holds/none".to_owned()).await;
    assert_eq!(ask(format!("GET /v1/holds/{hold}")).await, missing);
    for verb in ["extend", "confirm", "release", "return"] {
        assert_eq!(ask(format!("POST /v1/holds/{hold}/{verb}")).await, missing);
        let operations = json!([
            {"op": verb, "hold": hold, "key": "k"},
            {"op": verb, "hold": hold, "key": "k", "tenant": "default"},
        ]);
        let batch = call(&other, BATCH).json(json!({ "operations": operations }));
        let results = &batch.gets(200, &fleet, 1).await.body["results"];
        assert_eq!([&results[0]["status"], &results[1]["status"]], [404, 422], "{results}");
    }
    for tail in
        ["", "/availability", "/audit", "/layout", "/transfers", "/adjustments", "/movements"]
    {
        let of = |item| ask(format!("GET /v1/items/{item}{tail}"));
        assert_eq!(of("secret").await, of("absent").await, "{tail}");
    }
    for path in ["items", "sold-out", "holds?item=ticket", "receipts/k?item=ticket&buyer=ann"] {
        let text = call(&other, &format!("GET /v1/{path}")).gets(200, &fleet, 1).await.text;
        assert!(!["secret", "may_return", &hold].iter().any(|word| text.contains(word)), "{text}");
    }
    let void = call(&other, "POST /v1/receipts/k/void");
    let voided = void.json(json!({"item": "ticket", "buyer": "ann"})).gets(200, &fleet, 1).await;
    assert_eq!(voided.body["state"], "voided");
    assert_eq!(place(&owner, "ann", "k").gets(200, &fleet, 1).await.body["state"], "held");
    let list = call(&owner, "GET /v1/sold-out").gets(200, &fleet, 1).await;
    assert_eq!(list.header("cache-control"), Some("private, max-age=1"));
}

fn assert_absent(dir: &Path, secret: &str) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            assert_absent(&path, secret);
        } else if !path.ends_with("operator") {
            let bytes = std::fs::read(&path).expect("a file");
            assert_eq!(memchr::memmem::find(&bytes, secret.as_bytes()), None, "{path:?}");
        }
    }
}

#[tokio::test]
async fn tokens_end_on_every_node_and_leave_no_secret_in_any_file_or_response() {
    let mut fleet = secured(Plan::new(3, 1).calm().set("log_output.level", "debug")).await;
    let token = shop(&fleet, "shop", 10).await;
    for node in 1..=3 {
        place(&token, "ann", &format!("k{node}")).gets(201, &fleet, node).await;
    }
    let mut seen = call(&token, "GET /v1/self").gets(200, &fleet, 2).await.text;
    for line in ["GET /v1/items?cursor=", "DELETE /admin/v1/tokens/", "PATCH /v1/items/"] {
        let refused = call(OPERATOR, &format!("{line}{token}")).gets(400, &fleet, 1).await;
        assert!(refused.text.contains("revoke"), "{refused:?}");
        seen += &refused.text;
    }
    let path = format!("/admin/v1/tokens/{}", id_of(&token));
    call(&token, &format!("DELETE {path}")).gets(403, &fleet, 1).await;
    everywhere(&fleet, &format!("DELETE {path}"), json!({})).await;
    for node in 1..=3 {
        let refused = place(&token, "ann", "late").on(&mut fleet.caller(node)).await;
        assert_eq!((refused.status, refused.text_of("reason")), (401, "revoked"));
    }
    call(OPERATOR, &format!("POST {path}/resume")).gets(409, &fleet, 1).await;
    let brief = json!({"name": "brief", "tenant": "shop", "scopes": [], "valid_ms": 1});
    let brief = call(OPERATOR, "POST /admin/v1/tokens").json(brief).gets(201, &fleet, 1).await;
    seen += &wait_for("the expiry and the audit records", SOON, async || {
        let own = call(brief.text_of("token"), "GET /v1/self").to(&fleet, 2).await;
        let log = call(OPERATOR, "GET /admin/v1/actions").to(&fleet, 3).await.text;
        let is_complete = log.contains(&path) && log.contains("PUT /v1/items/ticket");
        if is_complete && own.body["reason"] == "expired" { Ok(log) } else { Err(log) }
    })
    .await;
    assert!(!seen.contains("\"status\":403"));
    fleet.wait_logged(1, "\"status\":403", 1).await;
    call(OPERATOR, "POST /admin/v1/shards/0/checkpoint").gets(200, &fleet, 1).await;
    for path in ["/admin/v1/tokens", "/admin/v1/access", "/admin/v1/cluster", "/metrics"] {
        seen += &call(OPERATOR, &format!("GET {path}")).gets(200, &fleet, 1).await.text;
    }
    fleet.kill_all(&[1, 2, 3]);
    for secret in [OPERATOR, token.rsplit('_').next().expect("a secret")] {
        assert!(!seen.contains(secret), "{seen}");
        assert_absent(fleet.dir(), secret);
    }
}

#[tokio::test]
async fn every_call_that_configures_or_operates_is_audited_as_the_manual_says() {
    let fleet = secured(Plan::new(1, 1)).await;
    let document = call("", "GET /openapi.json").gets(200, &fleet, 1).await.body;
    let mut lines = Vec::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for method in item.as_object().expect("operations").keys() {
            if matches!(expected_roles(method, path)[0].as_str(), Some("configure" | "operate")) {
                lines.push(format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], "")));
            }
        }
    }
    let sale = json!({"op": "sale", "item": "mug", "key": "k", "quantity": 1});
    let batch = call(OPERATOR, "POST /v1/holds:batch").json(json!({"operations": [sale]}));
    batch.gets(200, &fleet, 1).await;
    lines.push("PUT /v1/items/last".to_owned());
    for line in &lines {
        call(OPERATOR, line).on(&mut fleet.caller(1)).await;
    }
    let stored = wait_for("the last record", SOON, async || {
        let log = call(OPERATOR, "GET /admin/v1/actions?limit=100").to(&fleet, 1).await.text;
        if log.contains("/items/last") { Ok(log) } else { Err(log) }
    })
    .await;
    fleet.wait_logged(1, "/items/last", 1).await;
    let logs = [fleet.stderr_of(1), stored];
    assert_eq!(logs.each_ref().map(|log| log.contains("holds:batch")), [true, false]);
    for line in lines {
        let is_logged = !line.contains("/links/");
        let is_stored = is_logged && !line.contains("/sales") && !line.ends_with("/refund");
        let found = logs.each_ref().map(|log| log.contains(&format!("{line:?}")));
        assert_eq!(found, [is_logged, is_stored], "{line}");
    }
}
