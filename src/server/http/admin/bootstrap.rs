//! The requests that make a node a member: the steps of `cluster init` and of a join.

use std::borrow::Cow;

use holdfast_client::api::{self, ProblemKind};
use holdfast_ledger::{HomeRule, NodeId, SchemaRange, SchemaVersion, Settings};
use utoipa::ToSchema;
use utoipa::openapi::Required;

use super::bodies::{AdoptBody, JoinedBody};
use crate::http::openapi::route_doc::RouteDoc;
use crate::http::problem::HttpError;
use crate::http::request::HttpCall;
use crate::http::request::fields::Fields;
use crate::http::request::json::Json;
use crate::http::response::{self, HandlerResult};
use crate::http::state::HttpState;
use crate::membership::JoinClaim;
use crate::routing::{MemberSpec, uuid_hex};
use crate::service::Adopt;

/// The most members that `begin` accepts.
const MEMBERS_MAX: usize = 64;

/// The longest address, region or token, in bytes.
pub(super) const TEXT_BYTES_MAX: usize = 255;

/// `POST /admin/v1/adopt`
pub(crate) async fn adopt(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let (offer, rule) = call.fields()?.parse(read_offer)?;
    response::ok(&state.node.adopt(offer, rule).await.map_err(refused)?)
}

pub(crate) fn adopt_doc() -> RouteDoc {
    init_step_doc::<AdoptBody, api::Adopted>(
        "Step 1 of cluster init: gives an empty node an identity",
    )
}

fn read_offer(fields: &mut Fields<'_>) -> Option<(Adopt, HomeRule)> {
    let cluster_id = fields.required().hex16("cluster_id");
    let node = fields.required().units("node");
    let settings = fields.required().object("settings", read_settings).flatten();
    let rule = fields.read("homes", |json| {
        let word = json.into_text();
        let mut rules = [HomeRule::Item, HomeRule::Tenant].into_iter();
        rules.find(|it| word.as_deref() == Some(it.word())).ok_or("must be `item` or `tenant`")
    });
    let offer =
        Adopt { cluster_id: uuid_hex(&cluster_id?), node: NodeId(node?), settings: settings? };
    Some((offer, rule.unwrap_or_default()))
}

fn read_settings(fields: &mut Fields<'_>) -> Option<Settings> {
    let shards = fields.required().integer("shards", 1, 256);
    let tag_key = fields.required().hex16("tag_key");
    let slots = fields.required().integer("slots", 1, 4_096);
    let sweep_max = fields.required().integer("sweep_max", 1, 100_000);
    let receipts = fields.required().units("receipt_retention_ms");
    let sold = fields.required().units("sold_retention_ms");
    Some(Settings {
        shards: shards?,
        tag_key: tag_key?,
        slots: slots?,
        sweep_max: sweep_max?,
        receipt_retention_ms: receipts?,
        sold_retention_ms: sold?,
    })
}

/// `POST /admin/v1/begin`
pub(crate) async fn begin(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let mut fields = call.fields()?;
    let listed = fields.required().list("members").unwrap_or_default();
    fields.reject_unread();
    let members = read_members(&mut fields, listed);
    fields.finish()?;
    let begun = api::Begun { members: members.len() as u64 };
    state.node.begin(members).await.map_err(refused)?;
    response::ok(&begun)
}

pub(crate) fn begin_doc() -> RouteDoc {
    init_step_doc::<api::Begin, api::Begun>("Step 2 of cluster init: starts the shards")
}

fn read_members<'a>(fields: &mut Fields<'a>, listed: Vec<Json<'a>>) -> Vec<MemberSpec> {
    if listed.len() > MEMBERS_MAX || (listed.is_empty() && fields.is_valid()) {
        fields.reject("members", format!("must be a list of 1 to {MEMBERS_MAX} entries"));
    }
    let mut members: Vec<MemberSpec> = Vec::new();
    for (at, member) in listed.into_iter().take(MEMBERS_MAX).enumerate() {
        if let Some(Some(member)) = fields.element(("members", at), member, read_member) {
            if members.iter().any(|known| known.node == member.node) {
                fields.reject(&format!("members.{at}.node"), "must be unique among the members");
            }
            members.push(member);
        }
    }
    members
}

fn read_member(fields: &mut Fields<'_>) -> Option<MemberSpec> {
    let node = fields.required().units("node");
    let log_uuid = fields.required().hex16("log_uuid");
    let mut address = |name: &str| fields.required().address(name, TEXT_BYTES_MAX);
    let peer_addr = address("peer_addr");
    let http_addr = address("http_addr");
    let region = fields.required().text("region", TEXT_BYTES_MAX).map(Cow::into_owned);
    Some(MemberSpec {
        node: NodeId(node?),
        log_uuid: uuid_hex(&log_uuid?),
        peer_addr: peer_addr?,
        http_addr: http_addr?,
        region: region?,
    })
}

fn refused(why: String) -> HttpError {
    HttpError::new(ProblemKind::ClusterRefused, why)
}

/// `POST /admin/v1/join`
pub(crate) async fn join(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let claim = call.fields()?.parse(read_claim)?;
    let admitted = state.node.admit(claim, call.deadline()?).await?;
    let settings = admitted.settings;
    let members = admitted.admission.members.into_iter().map(|member| api::Member {
        node: member.node.0,
        log_uuid: member.log_uuid,
        peer_addr: member.peer_addr,
        http_addr: member.http_addr,
        region: member.region,
    });
    response::ok(&JoinedBody {
        cluster_id: uuid_hex(&admitted.cluster_id),
        node: admitted.admission.node.0,
        operation: admitted.admission.operation,
        settings: api::ClusterSettings {
            shards: settings.shards,
            tag_key: uuid_hex(&settings.tag_key),
            slots: settings.slots,
            sweep_max: settings.sweep_max,
            receipt_retention_ms: settings.receipt_retention_ms,
            sold_retention_ms: settings.sold_retention_ms,
        },
        homes: state.node.homes().rule,
        members: members.collect(),
        access: state.access.is_in_use().then(|| state.access.mark()),
    })
}

pub(crate) fn join_doc() -> RouteDoc {
    RouteDoc::change("nodes", "Admits a new machine that presents a join token")
        .body::<api::Join>(Required::True)
        .returns::<JoinedBody>(200, "Admitted.")
}

fn read_claim(fields: &mut Fields<'_>) -> Option<JoinClaim> {
    let log_uuid = fields.required().hex16("log_uuid");
    let token = fields.required().text("token", TEXT_BYTES_MAX);
    let region = fields.required().text("region", TEXT_BYTES_MAX);
    let peer_addr = fields.required().address("peer_addr", TEXT_BYTES_MAX);
    let http_addr = fields.required().address("http_addr", TEXT_BYTES_MAX);
    let newest = fields.integer("schema_newest", 1, u16::MAX).map(SchemaVersion);
    Some(JoinClaim {
        token: token?.into_owned(),
        log_uuid: log_uuid?,
        peer_addr: peer_addr?,
        http_addr: http_addr?,
        region: region?.into_owned(),
        reads: SchemaRange::up_to(newest.unwrap_or_default()),
    })
}

/// `POST /admin/v1/invitation`
pub(crate) async fn invitation(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let token = call.fields()?.parse(|fields| fields.required().text("token", TEXT_BYTES_MAX))?;
    response::ok(&state.node.accept_invitation(token.into_owned()).await.map_err(refused)?)
}

pub(crate) fn invitation_doc() -> RouteDoc {
    init_step_doc::<api::JoinInvitation, api::Join>(
        "Returns an empty node's body for /admin/v1/join",
    )
}

/// `POST /admin/v1/admission`
pub(crate) async fn admission(state: &HttpState, call: &HttpCall) -> HandlerResult {
    call.query(&[])?;
    let mut fields = call.fields()?;
    let offer = read_offer(&mut fields);
    let listed = fields.required().list("members").unwrap_or_default();
    // The body is the cluster's response, to which later builds may add fields.
    fields.ignore_unread();
    let members = read_members(&mut fields, listed);
    fields.finish_with(offer)?;
    let body = serde_json::from_slice(&call.body).map_err(|error| refused(error.to_string()))?;
    state.node.accept_admission(body).await.map_err(refused)?;
    response::ok(&api::Begun { members: members.len() as u64 })
}

pub(crate) fn admission_doc() -> RouteDoc {
    init_step_doc::<JoinedBody, api::Begun>(
        "Starts an empty node with the response of /admin/v1/join",
    )
}

fn init_step_doc<B: ToSchema, T: ToSchema>(summary: &'static str) -> RouteDoc {
    let doc = RouteDoc::new("cluster", summary).body::<B>(Required::True);
    doc.returns::<T>(200, "Done.").or(&[
        ProblemKind::BodyTimeout,
        ProblemKind::TooLarge,
        ProblemKind::ClusterRefused,
    ])
}
