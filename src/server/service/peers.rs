//! Serves other members: forwarded statements, bucket RPCs and member RPCs.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_ledger::format::codec::{self, CodecError};
use serde::Serialize;

use super::access::ACCESS_FRAME;
use super::entrance::Service;
use super::reports::REPORT_FRAME;
use crate::feed::EVENTS_FRAME;
use crate::membership::MEMBER_RPC_FRAME;
use crate::peer::{Conversation, ReplyTo};
use crate::routing::{
    BUCKET_RPC_FRAME, BucketRequest, BucketResponse, COMPACT_FORWARD_FRAME, CompactReply,
    CompactStatement, FORWARD_FRAME, ShardEnvelope, TRACED_FORWARD_FRAME,
};
use crate::runtime;
use crate::shard::{Consistency, Reply, Statement};
use crate::trace::{Recorder, SpanTimings};

/// The maximum number of statements in one frame.
const STATEMENTS_MAX: usize = 1024;

/// The serving side of a forwarding connection.
#[derive(Clone)]
pub struct ForwardConversation {
    service: Arc<Service>,
}

impl ForwardConversation {
    /// Creates the conversation for one connection.
    pub fn new(service: Arc<Service>) -> ForwardConversation {
        ForwardConversation { service }
    }
}

impl Conversation for ForwardConversation {
    fn frame(&mut self, kind: u16, body: Bytes, reply_to: ReplyTo) {
        let service = Arc::clone(&self.service);
        match kind {
            FORWARD_FRAME | COMPACT_FORWARD_FRAME | TRACED_FORWARD_FRAME => {
                serve_forwarded(service, kind, &body, reply_to)
            }
            BUCKET_RPC_FRAME => serve_bucket_rpc(service, &body, reply_to),
            MEMBER_RPC_FRAME => serve_member_rpc(service, &body, reply_to),
            ACCESS_FRAME => serve_access(&service, &body, reply_to),
            EVENTS_FRAME => serve_events(&service, &body, reply_to),
            REPORT_FRAME => match service.reports.get().and_then(|hook| hook.write(&body)) {
                Some(report) => reply_to.send_in_parts(report),
                None => reply_to.refuse("this node cannot give that report"),
            },
            _ => reply_to.refuse("this connection carries forwarded questions only"),
        }
    }
}

fn serve_forwarded(service: Arc<Service>, kind: u16, body: &Bytes, reply_to: ReplyTo) {
    let call = match decode_forwarded(kind, body) {
        Ok(call) => call,
        Err(error) => return reply_to.refuse(error.to_string()),
    };
    if call.request.len() > STATEMENTS_MAX {
        return reply_to.refuse(format!("more than {STATEMENTS_MAX} questions in a frame"));
    }
    runtime::spawn(async move {
        let deadline = call.deadline();
        let answer = || service.answer_forwarded(call.shard, call.request, deadline);
        let (replies, timings) = if kind == TRACED_FORWARD_FRAME {
            let (replies, timings) = Recorder::record(Box::pin(answer())).await;
            (replies, Some(timings))
        } else {
            (answer().await, None)
        };
        if let Err(error) = send_replies(reply_to, kind, replies, timings).await {
            crate::error!(%error, "cannot encode the replies to a peer");
        }
    });
}

/// Encodes a list of replies one by one, so that a long list is sent while it is written.
async fn send_replies(
    reply_to: ReplyTo,
    kind: u16,
    replies: Vec<Reply>,
    timings: Option<SpanTimings>,
) -> Result<(), CodecError> {
    let mut rest = codec::encode_in_one_pass(&replies.len())?;
    for reply in replies {
        if kind == COMPACT_FORWARD_FRAME {
            codec::encode_into(&mut rest, &CompactReply::of(&reply))?;
        } else {
            codec::encode_into(&mut rest, &reply)?;
        }
        if reply_to.send_parts(&mut rest) {
            runtime::yield_now().await;
        }
    }
    timings.iter().try_for_each(|timings| codec::encode_into(&mut rest, timings))?;
    reply_to.send_in_parts(rest);
    Ok(())
}

fn decode_forwarded(
    kind: u16,
    body: &[u8],
) -> Result<ShardEnvelope<Vec<(Statement, Consistency)>>, CodecError> {
    if kind != COMPACT_FORWARD_FRAME {
        return codec::decode(body);
    }
    let call: ShardEnvelope<Vec<(CompactStatement<'_>, Consistency)>> = codec::decode(body)?;
    Ok(call.map(|all| all.into_iter().map(|it| (it.0.into_statement(), it.1)).collect()))
}

fn serve_bucket_rpc(service: Arc<Service>, body: &Bytes, reply_to: ReplyTo) {
    let call: ShardEnvelope<BucketRequest> = match codec::decode(body) {
        Ok(call) => call,
        Err(error) => return reply_to.refuse(error.to_string()),
    };
    runtime::spawn(async move {
        let shard = call.shard;
        let deadline = call.deadline();
        let exchange = &service.exchange;
        let response = match call.request {
            BucketRequest::Levels(item) => exchange.report_levels(shard, item),
            BucketRequest::Pull(pull) => exchange.give(shard, pull, deadline).await,
            BucketRequest::SoldOut(item, region) => {
                exchange.sold_out_verdict((shard, item), region, deadline).await
            }
            BucketRequest::Layout(item) => service.router.local_layout(shard, item),
        };
        respond(reply_to, &response.unwrap_or(BucketResponse::NotHere));
    });
}

fn serve_member_rpc(service: Arc<Service>, body: &Bytes, reply_to: ReplyTo) {
    let request = match codec::decode(body) {
        Ok(request) => request,
        Err(error) => return reply_to.refuse(error.to_string()),
    };
    runtime::spawn(async move { respond(reply_to, &service.coordinator.handle(request).await) });
}

fn serve_access(service: &Service, body: &Bytes, reply_to: ReplyTo) {
    match codec::decode(body).ok().and_then(|request| service.access_report(request)) {
        Some(report) => respond(reply_to, &report),
        None => reply_to.refuse("this node cannot answer the access survey"),
    }
}

fn serve_events(service: &Service, body: &Bytes, reply_to: ReplyTo) {
    let Some((feed, request)) = service.feed.get().cloned().zip(codec::decode(body).ok()) else {
        return reply_to.refuse("this node cannot answer the request for events");
    };
    runtime::spawn(async move { respond(reply_to, &feed.serve(request).await) });
}

/// Sends a response, or drops it if encoding fails. A refusal would claim that nothing was done.
pub(crate) fn respond(reply_to: ReplyTo, response: &impl Serialize) {
    match codec::encode_in_one_pass(response) {
        Ok(bytes) => reply_to.send_in_parts(bytes),
        Err(error) => crate::error!(%error, "cannot encode a response to a peer"),
    }
}
