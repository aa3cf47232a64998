//! Two linked clusters of three nodes with tokens, 75 ms apart, through a cut and killed links.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::access::{self, call, everywhere, place, shop};
use crate::backup::Job;
use crate::harness::{Fleet, Plan, SOON, holdfast_with_cluster, pass, seed, wait_for};
use crate::links::{prepare_pair, write};

const DELAY: Duration = Duration::from_millis(75);
const QUOTA: u64 = 40;
const KEEP: u64 = 5;

/// Starts a relay to each node on a thread of its own, because a test blocks its thread. While
/// `is_cut`, the relays accept connections and deliver nothing.
fn far_away(fleet: &Fleet, is_cut: watch::Receiver<bool>) -> Vec<String> {
    let relay = |node: SocketAddr| {
        let listener = std::net::TcpListener::bind((node.ip(), 0)).expect("a free port");
        listener.set_nonblocking(true).expect("a socket of ours");
        let (address, is_cut) = (listener.local_addr().expect("it is bound"), is_cut.clone());
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(serve(listener, node, is_cut));
        });
        format!("http://{address}")
    };
    fleet.all_http().into_iter().map(relay).collect()
}

async fn serve(listener: std::net::TcpListener, node: SocketAddr, is_cut: watch::Receiver<bool>) {
    let (listener, mut test) =
        (TcpListener::from_std(listener).expect("a runtime"), is_cut.clone());
    let accept = async {
        while let Ok((mut near, _)) = listener.accept().await {
            let is_cut = is_cut.clone();
            tokio::spawn(async move {
                let Ok(mut far) = TcpStream::connect(node).await else { return };
                let ((near_in, near_out), (far_in, far_out)) = (near.split(), far.split());
                tokio::select! {
                    _ = carry(near_in, far_out, is_cut.clone()) => {}
                    _ = carry(far_in, near_out, is_cut) => {}
                }
            });
        }
    };
    tokio::select! {
        () = accept => {}
        _ = test.wait_for(|_| false) => {}
    }
}

/// Delivers bytes late. A cut holds them back until it has healed.
async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut is_cut: watch::Receiver<bool>,
) -> Option<()> {
    let mut bytes = vec![0; 1 << 16];
    loop {
        let length = from.read(&mut bytes).await.ok().filter(|length| *length > 0)?;
        pass(DELAY).await;
        is_cut.wait_for(|is_cut| !is_cut).await.ok()?;
        to.write_all(&bytes[..length]).await.ok()?;
    }
}

/// A region's cluster, and its buyers.
struct Region {
    fleet: Fleet,
    token: String,
    granted: u64,
}

impl Region {
    /// Places one hold. Returns whether it was granted. A key is used until it has its hold.
    async fn buy(&mut self) -> bool {
        let order = place(&self.token, "ann", &format!("order-{}", self.granted));
        let answer = wait_for("a definite answer", SOON, async || {
            let answer = order.to(&self.fleet, self.fleet.running()[0]).await;
            if answer.is_unknown() { Err(answer.text) } else { Ok(answer) }
        })
        .await;
        assert!(answer.status < 300 || answer.slug() == "sold-out", "{answer:?}");
        self.granted += u64::from(answer.status < 300);
        answer.status < 300
    }

    async fn links(&self) -> Value {
        let node = self.fleet.running()[0];
        call(&self.token, "GET /v1/items/ticket/links").gets(200, &self.fleet, node).await.body
    }

    async fn kill_leader(&mut self) {
        let view = call(access::OPERATOR, "GET /admin/v1/cluster").gets(200, &self.fleet, 1).await;
        self.fleet.kill(view.body["shards"][0]["leader"].as_u64().unwrap_or(1) as usize);
    }
}

#[tokio::test]
async fn each_region_sells_its_quota_while_cut_off_and_the_rest_crosses_afterwards() {
    let mut dice = seed();
    let mut regions = Vec::new();
    for mut fleet in prepare_pair(|| access::prepare(Plan::new(3, 1))) {
        fleet.unite().await;
        everywhere(&fleet, "PUT /admin/v1/access", json!({"mode": "required"})).await;
        regions.push(Region { token: shop(&fleet, "shop", QUOTA).await, fleet, granted: 0 });
    }
    let [eu, us] = &mut regions[..] else { unreachable!() };
    let (cut, is_cut) = watch::channel(false);
    let urls =
        [Vec::from_iter(eu.fleet.ids().map(|id| eu.fleet.url(id))), far_away(&us.fleet, is_cut)];
    let mut file = String::new();
    for ((name, token), urls) in [("eu", &eu.token), ("us", &us.token)].into_iter().zip(urls) {
        std::fs::write(eu.fleet.dir().join(name), token).expect("written");
        file += &format!("[{name}]\nurl = {:?}\ntoken_file = {name:?}\n", urls.join(","));
    }
    write(&eu.fleet, &file);
    let line = format!("link run regions.toml ticket --low 10 --keep {KEEP}");
    let mut links = [(); 2].map(|()| Job::start(&eu.fleet, &line));
    wait_for("the regions are linked", SOON, async || {
        let far = us.links().await;
        if far["links"] == json!([]) { Err(far.to_string()) } else { Ok(()) }
    })
    .await;

    cut.send_replace(true);
    eu.kill_leader().await;
    us.kill_leader().await;
    while eu.buy().await {}
    while us.buy().await {}
    assert_eq!((eu.granted, us.granted), (QUOTA, QUOTA));
    wait_for("the link reports the cut", SOON, async || {
        let told = links[0].so_far().stderr;
        if told.contains("ticket in us: ") { Ok(()) } else { Err(told) }
    })
    .await;

    let delivery = call(&eu.token, "POST /v1/items/ticket/adjustments").key("delivery");
    delivery
        .json(json!({"delta": QUOTA, "reason": "more"}))
        .gets(200, &eu.fleet, eu.fleet.running()[0])
        .await;
    cut.send_replace(false);
    wait_for("all but the kept units have crossed", 4 * SOON, async || {
        // A link lives for about ten of these steps.
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        if let Some(link) = links.get_mut((dice >> 33) as usize % 20) {
            *link = Job::start(&eu.fleet, &line);
        }
        while us.buy().await {}
        pass(DELAY).await;
        if us.granted >= 2 * QUOTA - KEEP { Ok(()) } else { Err(us.granted.to_string()) }
    })
    .await;
    drop(links);
    let (near, far) = (eu.links().await, us.links().await);
    let figures = |links: &Value| json!([links["total"], links["held"]]);
    assert_eq!(figures(&near), json!([QUOTA + KEEP, QUOTA]));
    assert_eq!(figures(&far), json!([2 * QUOTA - KEEP, 2 * QUOTA - KEEP]));
}

#[test]
fn regions_demo_sells_all_but_the_kept_unit() {
    let finished = holdfast_with_cluster(&["demo", "--regions", "--once", "--json", "--shards=1"]);
    assert_eq!(finished.code, Some(0), "{}", finished.output());
    let report: Value = serde_json::from_str(&finished.stdout).expect("JSON");
    let sold = |step: usize| [0, 1].map(|at| report["steps"][step]["regions"][at]["sold"].as_u64());
    assert_eq!([sold(1), sold(2)], [[Some(10), Some(50)], [Some(10), Some(89)]], "{report}");
}
