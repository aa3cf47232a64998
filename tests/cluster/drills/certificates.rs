//! Certificates that change while a cluster sells: change-over, renewal, expiry and a foreign CA.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use holdfast::client::Credentials;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::harness::tls::client;
use crate::harness::{Buying, Fleet, Plan, SOON, hold_path, pass, seed};

const RELOADED: &str = "reloaded the peer certificate";

#[tokio::test(flavor = "multi_thread")]
async fn two_rolling_restarts_change_a_selling_cluster_over_to_tls() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1).undisturbed());
    fleet.found_by("http", 3).await;
    fleet.put_units("ticket", 1_000_000).await;
    let buying = Buying::start("ticket", fleet.all_http(), 3, seed());
    fleet.enable_tls().await;
    for plain in ["allow", "refuse"] {
        for id in fleet.ids() {
            fleet.set_on(id, "peer.plain", plain);
            restart(&mut fleet, id).await;
            sell_through_every_node(&fleet, &format!("{plain}-{id}")).await;
        }
    }
    let records = buying.finish().await;
    fleet.settle().await;
    records.verify(&fleet, "ticket").await;

    for key in ["peer.tls_cert", "peer.tls_key", "peer.tls_ca"] {
        fleet.set_on(3, key, "");
    }
    restart(&mut fleet, 3).await;
    fleet.wait_logged(1, "a member connected without TLS", 1).await;
    assert_cut_off(&fleet, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_certificates_and_a_new_ca_fail_no_request() {
    let fleet = selling_by_tls(Plan::new(3, 1).calm()).await;
    let term = fleet.leader_of_shard(0).await.1.term;
    fleet.succeed("tls ca next").await;
    fleet.ids().for_each(|id| fleet.trust(id, &["ca", "next"]));
    let both = Credentials::default().ca_file(fleet.tls_file(1, "ca.pem")).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let buy = |id| tokio::spawn(buy_without_retries(&fleet, id, both.clone(), stop.clone()));
    let buyers: Vec<_> = fleet.ids().map(buy).collect();
    wait_reloads(&fleet, 1).await;

    fs::write(fleet.tls_file(1, "node.key"), "half a key").unwrap();
    fleet.wait_logged(1, "the http certificate was not reloaded", 1).await;
    for id in fleet.ids() {
        fleet.certify(id, "next").await;
    }
    wait_reloads(&fleet, 2).await;
    fleet.ids().for_each(|id| fleet.trust(id, &["next"]));
    wait_reloads(&fleet, 3).await;
    fleet.succeed("status --ca next/ca.pem").await;

    stop.store(true, Ordering::Relaxed);
    for buyer in buyers {
        assert!(buyer.await.unwrap() > 0);
    }
    assert_eq!(fleet.leader_of_shard(0).await.1.term, term, "no election");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_peer_certificate_sells_on_loudly_for_30_days() {
    let mut fleet = Fleet::prepare(Plan::new(3, 1).calm());
    fleet.enable_tls().await;
    let new_key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, new_key()).unwrap();
    let certify = |fleet: &mut Fleet, id, expiry: SystemTime| {
        let mut params = CertificateParams::new(["holdfast-node".to_owned()]).unwrap();
        params.not_after = expiry.into();
        let key = new_key();
        let cert = params.signed_by(&key, &ca).unwrap().pem();
        for (name, text) in [("cert", cert), ("key", key.serialize_pem()), ("ca", ca.pem())] {
            let path = fleet.tls_file(id, name);
            fs::write(&path, text).unwrap();
            fleet.set_on(id, &format!("peer.tls_{name}"), path.display());
        }
    };
    let (now, day) = (SystemTime::now(), Duration::from_secs(86_400));
    for (id, expiry) in [(1, now + Duration::from_secs(4)), (2, now - 29 * day), (3, now - day)] {
        certify(&mut fleet, id, expiry);
    }
    fleet.found_by("https", 3).await;
    fleet.put_units("ticket", 1_000_000).await;
    let trusted = Credentials::default().ca_file(fleet.tls_file(1, "ca.pem")).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let buyer = tokio::spawn(buy_without_retries(&fleet, 2, trusted, stop.clone()));
    fleet.wait_logged(1, "the peer certificate EXPIRED", 1).await;
    let status = fleet.run_tls("status");
    assert!(status.code == Some(4) && status.output().contains("EXPIRED"), "{status:?}");
    let metrics = fleet.metrics(2).await;
    let days = |port| metrics.sum("holdfast_certificate_expiry_seconds", &[port]) / 86_400.0;
    assert_eq!([days("\"peer\"").round(), days("\"http\"").round()], [-29.0, 365.0]);
    stop.store(true, Ordering::Relaxed);
    assert!(buyer.await.unwrap() > 0);

    certify(&mut fleet, 3, now - 31 * day);
    fleet.kill(3);
    fleet.start_node(3);
    fleet.wait_logged(3, "this side's certificate has expired", 1).await;
}

#[tokio::test]
async fn node_with_a_foreign_certificate_is_cut_off_until_it_is_replaced() {
    let fleet = selling_by_tls(Plan::new(3, 1).undisturbed()).await;
    fleet.succeed("tls ca foreign").await;
    fleet.ids().for_each(|id| fleet.trust(id, &["ca", "foreign"]));
    // A refusal before this reload would pass for the one that is awaited below.
    wait_reloads(&fleet, 1).await;
    fleet.certify(3, "foreign").await;
    fleet.wait_logged(3, RELOADED, 2).await;
    fleet.succeed(&format!("item list --ca foreign/ca.pem --url {}", fleet.https(3))).await;
    sell_through_every_node(&fleet, "trusted").await;

    // Node 3 has no reason to close its connections, so the others must.
    [1, 2].into_iter().for_each(|id| fleet.trust(id, &["ca"]));
    for id in [1, 2] {
        fleet.wait_logged(id, "not signed by a trusted CA", 1).await;
    }
    fleet.wait_logged(3, "the other side does not trust the CA", 1).await;
    assert_cut_off(&fleet, 3).await;

    fleet.certify(3, "ca").await;
    sell_through_every_node(&fleet, "replaced").await;
    fleet.settle().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn election_succeeds_when_a_handshake_outlasts_a_vote() {
    let mut fleet =
        Fleet::prepare(Plan::new(2, 1).undisturbed().set("peer.connect_timeout_ms", 10_000));
    for id in fleet.ids() {
        let proxy = TcpListener::bind((fleet.peer(id).ip(), 0)).await.unwrap();
        fleet.set_on(id, "peer.advertise", proxy.local_addr().unwrap());
        tokio::spawn(delay_connections(proxy, fleet.peer(id)));
    }
    fleet.enable_tls().await;
    fleet.found_by("https", 2).await;
    sell_through_every_node(&fleet, "ticket").await;
}

/// Forwards each connection after a delay that exceeds the election timeout.
async fn delay_connections(proxy: TcpListener, to: std::net::SocketAddr) {
    while let Ok((mut caller, _)) = proxy.accept().await {
        tokio::spawn(async move {
            pass(Duration::from_millis(600)).await;
            let mut callee = TcpStream::connect(to).await?;
            caller.set_nodelay(true)?;
            callee.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut caller, &mut callee).await
        });
    }
}

async fn selling_by_tls(plan: Plan) -> Fleet {
    let mut fleet = Fleet::prepare(plan);
    fleet.enable_tls().await;
    fleet.found_by("https", 3).await;
    fleet.put_units("ticket", 1_000_000).await;
    fleet
}

/// Places holds until `stop`, and returns their number. Each round makes a new handshake.
fn buy_without_retries(
    fleet: &Fleet,
    id: usize,
    credentials: Credentials,
    stop: Arc<AtomicBool>,
) -> impl Future<Output = u64> + use<> {
    let (mut caller, url) = (fleet.caller(id), fleet.https(id));
    async move {
        let (body, mut placed) = (json!({"quantity": 1}), 0);
        while !stop.load(Ordering::Relaxed) {
            let key = format!("{id}-{placed}");
            let answer =
                caller.place_within("ticket", &key, &body, SOON).await.expect("a response");
            assert_eq!(answer.status, 201, "{answer:?}");
            // The client does not retry a rejected handshake.
            let hold = hold_path(answer.text_of("id"));
            client(&url, &credentials).get(&hold).await.expect("a valid certificate");
            placed += 1;
        }
        placed
    }
}

async fn restart(fleet: &mut Fleet, id: usize) {
    fleet.terminate(id);
    fleet.wait_exit(id, SOON).await;
    fleet.start_node(id);
    fleet.wait_up(id).await;
}

async fn wait_reloads(fleet: &Fleet, times: usize) {
    for id in fleet.ids() {
        fleet.wait_logged(id, RELOADED, times).await;
    }
}

/// Sells a new item through each node, which needs links to and from the leader.
async fn sell_through_every_node(fleet: &Fleet, item: &str) {
    fleet.put_units(item, 3).await;
    let body = json!({"quantity": 1});
    for id in fleet.ids() {
        let answer = fleet.place(id, item, &format!("k{id}"), &body).await;
        assert!(answer.status < 300, "{answer:?}");
    }
}

/// Checks that the cluster goes on, and that this node neither reaches it nor learns from it.
async fn assert_cut_off(fleet: &Fleet, id: usize) {
    fleet.put_units("unseen", 1).await;
    let sent = fleet.caller(id).place("ticket", "cut-off", &json!({"quantity": 1})).await;
    assert!(sent.as_ref().is_ok_and(|answer| answer.status >= 500), "{sent:?}");
    let local = fleet.caller(id).get("/v1/items/unseen?consistency=local").await;
    assert_ne!(local.expect("a response").status, 200);
}
