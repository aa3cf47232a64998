//! Messages that are chosen by the kind of a broken rule, or by the reason of an abstention.

use crate::backend::Shop;

#[tokio::test]
async fn only_a_requirement_is_followed_by_the_value_sent() {
    let shop = Shop::new();
    for (body, detail) in [
        (r#"{"total":1,"regions":7}"#, "`regions` must be an object; got 7."),
        (r#"{"total":1,"colour":7}"#, "`colour` is not a field of this request."),
        (r#"{"regions":{"":7}}"#, "`regions.`: its name must be 1 to 128 bytes long."),
    ] {
        assert_eq!(shop.put("x", body).await.json()["detail"], detail);
    }
}

#[tokio::test]
async fn node_that_reports_only_a_status_gets_the_remedy_of_its_abstention() {
    let shop = Shop::new();
    for (why, remedy) in [
        ("it is drained: `holdfast node undrain` lets it lead again", "after the maintenance"),
        ("it is being removed from the cluster", "no action is needed"),
        ("the disk hangs", "check the disk"),
    ] {
        shop.backend.set_status(|status| status.abstains = Some(why.to_owned()));
        let ready = shop.get("/readyz?verbose").await.text;
        assert!(ready.contains(remedy), "{ready}");
    }
}
