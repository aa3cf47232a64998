//! An open cluster of the release on public addresses is upgraded and secured while it sells, by
//! the steps of `docs/operating/security.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast::client::{Client, ClientConfig, ConfirmOptions, Credentials, Purchase, Selection};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::rolling::stop;
use super::{Build, assert_none_differed};
use crate::access::{OPERATOR, call, prepare};
use crate::harness::{Fleet, Plan, SOON, wait_for};

/// The ids of the orders that the buyer has paid.
type PaidOrders = Arc<Mutex<Vec<String>>>;

pub(super) async fn secure_while_selling() {
    let mut fleet = prepare(Plan::new(3, 1).patient());
    for node in fleet.ids() {
        fleet.binary_on(node, Build::Released.binary());
        fleet.listen_publicly(node);
        fleet.listen_publicly_for_peers(node);
    }
    fleet.unite().await;
    fleet.put_units("ticket", 1_000_000).await;
    let (shop, clients) = watch::channel(client_of(&fleet, "http", Credentials::default()));
    let paid = PaidOrders::default();
    let buyer = tokio::spawn(buy(clients, Arc::clone(&paid)));
    wait_sales(&paid).await;

    // An upgrade without the flag changes nothing, and the others sell.
    stop(&mut fleet, 1).await;
    fleet.ids().for_each(|node| fleet.binary_on(node, Build::Today.binary()));
    let (status, refusal) = fleet.start_refused(1).await;
    assert!(!status.success() && refusal.contains("docs/operating/security.md"), "{refusal}");
    wait_sales(&paid).await;
    restart_each(&mut fleet, &["--insecure"], &paid).await;

    fleet.enable_tls().await;
    let both = ["--insecure", "--set=http.plain=all", "--set=peer.plain=allow"];
    restart_each(&mut fleet, &both, &paid).await;
    let trusting = Credentials::default().ca_file(fleet.tls_file(1, "ca.pem")).expect("a CA");
    shop.send_replace(client_of(&fleet, "https", trusting.clone()));
    fleet.succeed("status").await;
    restart_each(&mut fleet, &["--insecure"], &paid).await;

    let token = fleet.succeed("token create --tenant default --scope sell --name till").await;
    shop.send_replace(client_of(&fleet, "https", trusting.token(token.trim()).expect("a token")));
    wait_sales(&paid).await;
    fleet.succeed("access require --token-file operator").await;
    restart_each(&mut fleet, &["--set=access.mode=required"], &paid).await;

    drop(shop);
    buyer.await.expect("every order is sold");
    let paid = BTreeSet::from_iter(paid.lock().clone());
    for node in fleet.ids() {
        call("", "GET /v1/items").gets(401, &fleet, node).await;
        let audit = call(OPERATOR, "GET /v1/items/ticket/audit").gets(200, &fleet, node).await;
        assert_eq!([audit.number_of("sold"), audit.number_of("held")], [paid.len() as u64, 0]);
    }
    assert_none_differed(&fleet);
}

/// Restarts the nodes one by one with these arguments, and sells after each.
async fn restart_each(fleet: &mut Fleet, arguments: &[&str], paid: &PaidOrders) {
    let arguments = Vec::from_iter(arguments.iter().map(|it| (*it).to_owned()));
    for node in fleet.ids() {
        if fleet.running().contains(&node) {
            stop(fleet, node).await;
        }
        fleet.start_node_with(node, &arguments);
        fleet.wait_ready().await;
        wait_sales(paid).await;
    }
}

fn client_of(fleet: &Fleet, scheme: &str, credentials: Credentials) -> Client {
    let urls = fleet.ids().map(|node| format!("{scheme}://{}", fleet.http(node)));
    let config = ClientConfig { operation_within: SOON, ..ClientConfig::new(urls) };
    Client::with_credentials(config, credentials).expect("valid URLs")
}

/// Orders and pays with the shop's latest client, until the shop closes. No call may fail.
async fn buy(clients: watch::Receiver<Client>, paid: PaidOrders) {
    for n in (0..).take_while(|_| clients.has_changed().is_ok()) {
        let client = clients.borrow().clone();
        let order = Purchase::order(format!("b-{n}")).with_line("ticket", Selection::any(1));
        let key = format!("order-{n}");
        let held = client.reserve(&order, &key, client.deadline()).await.expect("granted");
        let options = ConfirmOptions::default();
        client.confirm(&held.id, &options, "paid", client.deadline()).await.expect("sold");
        paid.lock().push(held.id);
    }
}

async fn wait_sales(paid: &PaidOrders) {
    let wanted = paid.lock().len() + 5;
    wait_for("further sales", SOON, async || {
        let sold = paid.lock().len();
        if sold >= wanted { Ok(()) } else { Err(format!("{sold} of {wanted}")) }
    })
    .await;
}
