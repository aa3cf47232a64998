//! Values as ordinary clients write them, and the messages for values that are wrong.

use serde_json::json;

use crate::backend::{JSON, Shop};

#[tokio::test]
async fn null_for_an_optional_field_means_absent() {
    let shop = Shop::new();
    let item = r#"{"total":9,"buckets":null,"regions":null,"hold":{"ttl_ms":null},"sale":null}"#;
    assert_eq!(shop.put("gig", item).await.status, 201);
    let unset = r#""quantity":2,"buyer":null,"region":null,"ttl_ms":null,"reference":null"#;
    let id = shop.placed("gig", "k", &format!("{{{unset}}}")).await;
    assert_eq!(shop.place("gig", "k", r#"{"quantity":2}"#).await.json()["id"], id);
    let batch = format!(r#"{{"operations":[{{"op":"place","item":"gig","key":"k",{unset}}}]}}"#);
    assert_eq!(
        shop.post("/v1/holds:batch", "-", &batch).await.json()["results"][0]["hold"]["id"],
        id
    );
    let confirm = r#"{"quantity":null,"reacquire":null}"#;
    shop.post(&format!("/v1/holds/{id}/confirm"), "c", confirm).await;
    let adjust = r#"{"delta":-3.0,"set_total":null,"reason":"r"}"#;
    shop.post("/v1/items/gig/adjustments", "a", adjust).await;
    assert_eq!(shop.stock("gig").await, (4, 0, 2));
}

/// Generated clients send `null` for a body that their caller has left out.
#[tokio::test]
async fn null_for_an_optional_body_means_absent() {
    let shop = Shop::selling("gig", 9).await;
    let id = shop.placed("gig", "k", r#"{"quantity":2}"#).await;
    for (verb, stock) in [("extend", (7, 2, 0)), ("confirm", (7, 0, 2)), ("return", (9, 0, 0))] {
        let answer = shop.post(&format!("/v1/holds/{id}/{verb}"), verb, "null\n").await;
        assert_eq!((answer.status.as_u16(), shop.stock("gig").await), (200, stock), "{answer:?}");
    }
    assert_eq!(shop.post(&format!("/v1/holds/{id}/change"), "c", "null").await.status, 422);
    assert_eq!(shop.post("/v1/orders", "o", "null").await.status, 422);
}

#[tokio::test]
async fn whole_number_has_its_exact_value_in_every_spelling() {
    let shop = Shop::new();
    for (number, value) in [
        ("2.0", 2_u64),
        ("0.0", 0),
        ("6.0E7", 60_000_000),
        ("1e+2", 100),
        ("200e-2", 2),
        ("0.025e3", 25),
        ("9007199254740991.0", 9_007_199_254_740_991),
    ] {
        let made = shop.put(number, &format!(r#"{{"total":{number}}}"#)).await;
        assert_eq!(made.json()["total"], value, "{number}: {made:?}");
    }
}

#[tokio::test]
async fn message_says_what_the_field_must_be_and_what_came() {
    let shop = Shop::selling("gig", 9).await;
    let units = "`quantity` must be an integer from 1 to 9007199254740991";
    for (mut body, detail) in [
        (json!({"quantity": "2"}), format!("{units}; got the string \"2\".")),
        (json!({"quantity": "\u{1b}"}), format!("{units}; got the string \"\\u{{1b}}\".")),
        (json!({"quantity": 2.5}), format!("{units}; got 2.5.")),
        (json!({"quantity": null}), "`quantity` is required; got null.".into()),
        (json!({"quantity": 1, "buyer": 7}), "`buyer` must be a string; got 7.".into()),
        (
            json!({"quantity": 1, "ttl_ms": 3_600_001}),
            "`ttl_ms` must be at most 3600000; got 3600001.".into(),
        ),
    ] {
        assert_eq!(shop.place("gig", "k", &body.to_string()).await.json()["detail"], detail);
        (body["op"], body["item"], body["key"]) = ("place".into(), "gig".into(), "k".into());
        let batch = json!({"operations": [7, body]}).to_string();
        let results = shop.post("/v1/holds:batch", "-", &batch).await.json();
        assert_eq!(results["results"][1]["problem"]["detail"], detail);
    }
    let limit = shop.get("/v1/items?limit=ten").await.json();
    assert_eq!(limit["detail"], "`limit` must be an integer from 1 to 1000; got \"ten\".");
}

#[tokio::test]
async fn error_names_the_field_that_was_sent_and_no_neighbour() {
    let shop = Shop::selling("gig", 9).await;
    for (path, body, start) in [
        ("new", r#"{"total":9,"buckets":99}"#, "`buckets` must be from 1 to 1; got 99"),
        ("gig", r#"{"total":9,"buckets":2}"#, "`buckets` must be unchanged"),
        ("new", r#"{"total":"9","buckets":2}"#, "`total` must be an integer"),
        (
            "new",
            r#"{"total":9,"hold":{"ttl_ms":9,"max_lifetime_ms":8}}"#,
            "`hold.max_lifetime_ms` must be at least `ttl_ms` (9); got 8",
        ),
    ] {
        let read = shop.put(path, body).await;
        assert!(read.text.contains(&format!("\"detail\":\"{start}")), "{read:?}");
    }
    let shop = Shop::with_distant_regions();
    let regions = r#"{"total":9,"regions":{"eu":{"quota":5},"us":{"quota":4}}}"#;
    let made = shop.put("tour", regions).await;
    let headers =
        [JSON, ("Idempotency-Key", "k"), ("If-Match", made.header("etag").expect("made"))];
    for (body, start) in [
        (r#"{"set_total":3}"#, "`set_total` must be higher"),
        (r#"{"delta":0,"region":"eu","reason":"r"}"#, "`delta` must be an integer"),
    ] {
        let read = shop.call("POST", "/v1/items/tour/adjustments", &headers, body).await;
        assert!(read.text.contains(&format!("\"detail\":\"{start}")), "{read:?}");
    }
}

#[tokio::test]
async fn sale_window_takes_offsets_and_names_a_missing_zone() {
    let shop = Shop::new();
    let opening = |at: &str| json!({"total": 1, "sale": {"opens_at": at}}).to_string();
    let made = shop.put("gig", &opening("2027-03-04 10:00:00.1234567+05:30")).await;
    assert_eq!(made.json()["sale"]["opens_at"], "2027-03-04T04:30:00.123Z");
    let local = shop.put("gig", &opening("2027-03-04T10:00:00")).await;
    assert!(local.text.contains("the zone is missing"), "{local:?}");
}

#[tokio::test]
async fn trailing_slash_and_byte_order_mark_are_named() {
    let shop = Shop::selling("gig", 9).await;
    for path in ["/v1/items/", "/v1/items/gig/", "/v1/holds/?item=gig", "/readyz/"] {
        assert!(shop.get(path).await.text.contains("trailing slash"), "{path}");
    }
    for body in [&b"\xef\xbb\xbf{}"[..], b"\xff\xfe{\0}\0"] {
        let read = shop.call("POST", "/v1/holds:batch", &[JSON], body).await;
        assert!(read.text.contains("byte order mark"), "{read:?}");
    }
}

#[tokio::test]
async fn if_match_takes_a_star_lists_and_foreign_tags() {
    let shop = Shop::selling("gig", 9).await;
    let etag = shop.get("/v1/items/gig").await.header("etag").expect("an item").to_owned();
    for (item, tags, status) in [
        ("gig", "*".to_owned(), 200),
        ("gig", format!(r#""a,b", "999", {etag}"#), 200),
        ("gig", r#""998", "999""#.to_owned(), 412),
        ("gig", r#""xyzzy""#.to_owned(), 412),
        ("gig", format!("W/{etag}"), 412),
        ("new", "*".to_owned(), 412),
    ] {
        let (path, headers) = (format!("/v1/items/{item}"), [JSON, ("If-Match", &tags)]);
        assert_eq!(
            shop.call("PUT", &path, &headers, r#"{"total":9}"#).await.status,
            status,
            "{tags}"
        );
    }
    for (tags, status) in [("*", 304), (&format!(r#""x", W/{etag}"#), 304), (r#""x""#, 200)] {
        let read = shop.call("GET", "/v1/items/gig", &[("If-None-Match", tags)], "").await;
        assert_eq!(read.status, status, "{tags}");
    }
    let list = format!(r#""999", {etag}"#);
    for (tags, status) in [("*", 428), (&list, 200), (&list, 200)] {
        let headers = [JSON, ("Idempotency-Key", "k"), ("If-Match", tags)];
        let set = shop.call("POST", "/v1/items/gig/adjustments", &headers, r#"{"set_total":5}"#);
        assert_eq!(set.await.status, status, "{tags}");
    }
}

#[tokio::test]
async fn if_match_star_holds_when_the_item_changes_meanwhile() {
    let shop = Shop::selling("gig", 9).await;
    let (release, headers) = (shop.backend.hold_back(), [JSON, ("If-Match", "*")]);
    let put = shop.call("PUT", "/v1/items/gig", &headers, r#"{"limit_per_buyer":2}"#);
    let other = async {
        shop.put("gig", r#"{"limit_per_buyer":1}"#).await;
        drop(release);
    };
    let (put, ()) = futures_util::future::join(put, other).await;
    assert_eq!(put.json()["limit_per_buyer"], 2, "{put:?}");
}
