//! Tests when a node refuses an order on a verdict that it keeps, and when it takes the steps.

use holdfast_ledger::shop::cart::CartOrder;
use holdfast_ledger::{Mode, Refusal, SetMode};

use super::*;
use crate::access::AccessControl;
use crate::raft::fixtures::{eventually, limit_attempts, open_book, order_of};
use crate::runtime::suspend::tests::suspend_for_an_hour;
use crate::service::fixtures::{ServiceNode, open_access};
use crate::service::{CartDecision, Gateway};
use crate::transfer::VerdictReader;

/// A node that keeps the verdict on its spread item, of which one hold has all units.
struct SoldOutShop {
    node: Node,
    gateway: Gateway,
    access: Arc<AccessControl>,
    all_units: HoldId,
    /// One unit of the spread item, for a buyer of [`SECOND`].
    line: Place,
    /// An item with one free unit.
    plain: ItemName,
}

impl SoldOutShop {
    async fn open() -> SoldOutShop {
        let node = Node::start().await;
        let view = node.layout.view().clone();
        let tenant = &view.name.tenant;
        let plain = name_on(node.exchange.router.homes, HOME, tenant, "plain");
        node.apply(HOME, define(plain.clone(), 1)).await;
        node.apply(HOME, open_book(tenant)).await;
        let all_units = node.hold(FIRST, "all", TOTAL).await;

        let owner = |buyer: &str| view.owner(Some("eu"), Some(buyer), "k").map(|it| it.bucket);
        let mut buyers = (0..1_000).map(|number| format!("b{number}"));
        let buyer = buyers.find(|buyer| owner(buyer) == Some(SECOND));
        let line = kit::place(view.name.clone(), buyer.as_deref(), "k", 1);
        let line = Place { region: Some("eu".to_owned()), ..line };

        let access = open_access();
        let api = Arc::new(ServiceNode(Arc::clone(&node.service)));
        let gateway = Gateway::new(api, Arc::clone(&access));
        let shop = SoldOutShop { node, gateway, access, all_units, line, plain };
        shop.verdicts().keep(&shop.line);
        eventually("a kept verdict", async || shop.verdicts().find(&shop.line)).await;
        assert!(shop.refuses(&shop.order()).await);
        shop
    }

    fn verdicts(&self) -> VerdictReader {
        VerdictReader(Arc::clone(&self.node.exchange))
    }

    fn order(&self) -> CartOrder {
        order_of(vec![self.line.clone()])
    }

    fn plain_line(&self, quantity: u64) -> Place {
        kit::place(self.plain.clone(), self.line.buyer.as_deref(), "k", quantity)
    }

    async fn refuses(&self, order: &CartOrder) -> bool {
        let Some(line) = self.gateway.sold_out_line(order) else { return false };
        let Some((decision, _)) = self.gateway.refuse_sold_out(order, line, deadline()).await
        else {
            return false;
        };
        let CartDecision::LineRefused(line) = decision else { panic!("no refusal of a line") };
        assert_eq!(line.refused.1, Refusal::SoldOut { may_return: true });
        true
    }
}

#[test]
fn kept_verdict_ends_with_its_age() {
    run(async {
        let shop = SoldOutShop::open().await;
        suspend_for_an_hour();
        assert!(shop.verdicts().find(&shop.line).is_none());
    });
}

#[test]
fn kept_verdict_ends_when_units_come_back_even_if_they_are_taken_again() {
    run(async {
        let shop = SoldOutShop::open().await;
        shop.node.release(shop.all_units).await;
        assert!(!shop.refuses(&shop.order()).await);
        shop.node.hold(FIRST, "again", TOTAL).await;
        assert!(!shop.refuses(&shop.order()).await);
    });
}

#[test]
fn kept_verdict_goes_when_the_home_shard_no_longer_repeats_it() {
    run(async {
        let shop = SoldOutShop::open().await;
        shop.node.release(shop.all_units).await;
        let key = (shop.node.layout.item(), shop.node.level(SECOND).region);
        // The home shard also keeps its verdict for a while.
        suspend_for_an_hour();
        shop.verdicts().keep(&shop.line);
        until("its end", || shop.node.exchange.kept_verdicts.latest(key).is_none()).await;
    });
}

#[test]
fn kept_verdict_hides_no_pause_before_or_after_the_bucket_has_heard_of_it() {
    run(async {
        let shop = SoldOutShop::open().await;
        let pause = SetMode { name: shop.line.name.clone(), mode: Mode::Paused };
        shop.node.apply(HOME, Command::SetMode(pause)).await;
        assert!(!shop.refuses(&shop.order()).await, "before");
        shop.node.update_copy().await;
        assert!(!shop.refuses(&shop.order()).await, "after");
    });
}

#[test]
fn kept_verdict_refuses_only_a_new_order_that_takes_the_steps() {
    run(async {
        let shop = SoldOutShop::open().await;
        let mut paid = shop.order();
        paid.cart.options.reacquire = true;
        assert!(shop.gateway.sold_out_line(&paid).is_none(), "a late payment");
        let cart = CartOrder { cart: shop.plain_line(1), ..shop.order() };
        assert!(shop.gateway.sold_out_line(&cart).is_none(), "a cart");
        let mut choosing = shop.plain_line(1);
        choosing.options.alternatives = Some(["other".to_owned()].into());
        let choosing = order_of(vec![shop.line.clone(), choosing]);
        assert!(shop.gateway.sold_out_line(&choosing).is_none(), "one command must place it");
    });
}

#[test]
fn kept_verdict_refuses_only_the_line_at_which_the_steps_would_stop() {
    run(async {
        let shop = SoldOutShop::open().await;
        let sold_out = || shop.line.clone();
        assert!(shop.refuses(&order_of(vec![shop.plain_line(1), sold_out()])).await);
        assert!(shop.refuses(&order_of(vec![sold_out(), shop.plain_line(2)])).await);
        assert!(!shop.refuses(&order_of(vec![shop.plain_line(2), sold_out()])).await);
        let mut unknown = shop.plain_line(1);
        unknown.name.item = "unknown".to_owned();
        assert!(!shop.refuses(&order_of(vec![sold_out(), unknown])).await);
    });
}

#[test]
fn kept_verdict_refuses_no_key_that_is_known_or_cannot_be_checked() {
    run(async {
        let shop = SoldOutShop::open().await;
        shop.node.cut_off(HOME);
        assert!(!shop.refuses(&shop.order()).await);
        shop.node.heal(HOME);
        shop.node.apply(HOME, order_of(vec![shop.plain_line(1)]).whole()).await;
        assert!(!shop.refuses(&shop.order()).await);
    });
}

#[test]
fn kept_verdict_is_read_again_if_the_check_of_the_key_has_seen_later_entries() {
    run(async {
        let shop = SoldOutShop::open().await;
        let order = shop.order();
        let line = shop.gateway.sold_out_line(&order).expect("a verdict");
        shop.node.release(shop.all_units).await;
        assert!(shop.gateway.refuse_sold_out(&order, line, deadline()).await.is_none());
    });
}

#[test]
fn kept_verdict_refuses_no_buyer_whose_attempts_are_counted() {
    run(async {
        let shop = SoldOutShop::open().await;
        shop.node.apply(HOME, limit_attempts(&shop.line.name.tenant, Some(5))).await;
        shop.access.follow(shop.node.shard(HOME).replica().read().ledger.access());
        assert!(!shop.refuses(&shop.order()).await);
    });
}
