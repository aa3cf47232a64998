//! The envelope that carries every command added from schema version 5 on, and its reply.
//!
//! `CommandOf` and `Answer` cannot gain variants, so an envelope is a value of an existing variant
//! that no earlier version produces. Only this file knows the representation.
//!
//! A command travels as an `OpenBucket`. No HTTP route builds that variant, so a client cannot
//! forge an envelope. The destination is outside the payload, so routing decodes nothing.
//!
//! | field | content |
//! |---|---|
//! | `region_name` | [`MARKER`] |
//! | `place` | [`Enveloped::KIND`], and the type of destination |
//! | `revision` | the schema version that the command needs |
//! | `bucket`, `name` | the destination |
//! | `definition.metadata` | `payload`, and the destination's `region`, `buyer` and `key` |
//!
//! A command answers with a published `Answer` where one fits. Any other reply travels as an
//! `Answer::Hold` whose `region` is [`MARKER`] and whose `reference` is the payload.

use serde::de::DeserializeOwned;

use super::prelude::*;
use crate::server::collect::CollectTree;
use crate::server::ledger::hold::view::placeholder_view;
use crate::server::ledger::page::value;

/// Not a valid region name in any version.
const MARKER: &str = "\0envelope";

// The types of destination. Part of the log format.
const UNSPECIFIED: u16 = 0;
const SHARD: u16 = 1;
const HOME: u16 = 2;
const OWNER: u16 = 3;
const BUCKET: u16 = 4;

/// A command that travels in an envelope. It keeps the default [`Handler::scope`] and
/// [`Handler::precheck`]. The command and its reply are each limited to 64 KiB when encoded.
pub(crate) trait Enveloped: Handler + Serialize + DeserializeOwned + 'static {
    /// Identifies the command in the log. Never reused; changed fields need a new kind.
    const KIND: u16;
    /// The first schema version that has the command. It must be one that is not released yet: a
    /// replica that does not know the kind refuses it, and diverges from those that do.
    const SINCE: SchemaVersion;
    /// The outcomes that no published `Answer` can express, refusals included.
    type Reply: Serialize + DeserializeOwned;

    /// Returns the command in its envelope, or a refusal if it is too large.
    fn wrap(&self) -> Result<Command, Refusal> {
        let payload = pack(self).ok_or_else(|| Refusal::Invalid {
            field: "command".to_owned(),
            rule: "must be at most 64 KiB when encoded".to_owned(),
        })?;
        let mut texts = vec![("payload", Some(&*payload))];
        let (no_bucket, no_name) = (BucketRef::default(), NameRef { tenant: "", item: "" });
        let (destination, bucket, name) = match Self::destination(self) {
            Destination::Unspecified => (UNSPECIFIED, no_bucket, no_name),
            Destination::Shard(home) => (SHARD, BucketRef { home, ..no_bucket }, no_name),
            Destination::Home(name) => (HOME, no_bucket, name),
            Destination::Bucket(bucket) => (BUCKET, bucket, no_name),
            Destination::Owner(ScopeRef { name, region, buyer, key }) => {
                texts.extend([("region", region), ("buyer", buyer), ("key", Some(key))]);
                (OWNER, no_bucket, name)
            }
        };
        let texts =
            texts.into_iter().filter_map(|(field, text)| Some((field.into(), text?.into())));
        Ok(Command::OpenBucket(OpenBucket {
            bucket,
            name: name.owned(),
            region: RegionOrdinal(0),
            region_name: MARKER.to_owned(),
            default_region: false,
            place: (Self::KIND, destination),
            floor: 0,
            definition: Definition {
                rules: HoldRules::default(),
                limit_per_buyer: None,
                opens_at: None,
                closes_at: None,
                metadata: texts.collect_tree(),
            },
            revision: Self::SINCE.0.into(),
        }))
    }

    /// Returns the answer that carries `reply`.
    fn answer(reply: &Self::Reply) -> Answer {
        let (region, reference) = (MARKER.to_owned(), pack(reply));
        let hold = Box::new(HoldView { region, reference, ..placeholder_view() });
        Answer::Hold { hold, replayed: false }
    }

    /// Returns the reply in `answer`, or `None` if the answer carries none.
    fn reply(answer: &Answer) -> Option<Self::Reply> {
        let Answer::Hold { hold, .. } = answer else { return None };
        unpack(hold.reference.as_deref().filter(|_| hold.region == MARKER)?)
    }
}

/// The demand and the effect of a checked command of any type.
type ErasedPlan = (Demand, Box<dyn FnOnce(&mut Ledger) -> Answer>);

/// An entry in the list of enveloped commands.
pub(crate) struct EnvelopeKind {
    pub(crate) kind: u16,
    check: fn(&str, &Ledger) -> Checked<ErasedPlan>,
}

impl EnvelopeKind {
    pub(crate) const fn of<C: Enveloped>() -> EnvelopeKind {
        EnvelopeKind { kind: C::KIND, check: check_payload::<C> }
    }
}

fn check_payload<C: Enveloped>(payload: &str, ledger: &Ledger) -> Checked<ErasedPlan> {
    let Some(command) = unpack::<C>(payload) else { return invalid("command", "is malformed") };
    let plan = C::check(&command, ledger)?;
    Ok((C::demand(&plan), Box::new(move |ledger| C::apply(&command, plan, ledger))))
}

/// Delegates to the handler of the command inside.
pub(crate) struct Envelope;

impl Envelope {
    /// Returns whether `carrier` is an envelope rather than a real `OpenBucket`.
    pub(crate) fn is_in(carrier: &OpenBucket) -> bool {
        carrier.region_name == MARKER
    }
}

impl Handler<OpenBucket> for Envelope {
    type Plan = ErasedPlan;

    fn since(carrier: &OpenBucket) -> SchemaVersion {
        SchemaVersion(u16::try_from(carrier.revision).unwrap_or(u16::MAX))
    }

    fn destination(carrier: &OpenBucket) -> Destination<'_> {
        let text = |field| carrier.definition.metadata.get(field).map(String::as_str);
        let (name, region, buyer) = (carrier.name.borrowed(), text("region"), text("buyer"));
        match (carrier.place.1, text("key")) {
            (SHARD, _) => Destination::Shard(carrier.bucket.home),
            (HOME, _) => Destination::Home(name),
            (BUCKET, _) => Destination::Bucket(carrier.bucket),
            (OWNER, Some(key)) => Destination::Owner(ScopeRef { name, region, buyer, key }),
            (_, _) => Destination::Unspecified,
        }
    }

    fn check(carrier: &OpenBucket, ledger: &Ledger) -> Checked<ErasedPlan> {
        let known = super::ENVELOPED.iter().find(|known| known.kind == carrier.place.0);
        match known.zip(carrier.definition.metadata.get("payload")) {
            Some((known, payload)) => (known.check)(payload, ledger),
            None => invalid("command", "is not known to this version of Holdfast"),
        }
    }

    fn demand(plan: &ErasedPlan) -> Demand {
        plan.0
    }

    fn apply(_: &OpenBucket, (_, effect): ErasedPlan, ledger: &mut Ledger) -> Answer {
        effect(ledger)
    }
}

/// Encodes a value with one character per byte, because the carriers have only text fields.
pub(in crate::server::ledger) fn pack(payload: &impl Serialize) -> Option<String> {
    let bytes = value::to_bytes(payload)?;
    if bytes.is_ascii() {
        return String::from_utf8(bytes).ok();
    }
    Some(bytes.into_iter().map(char::from).collect())
}

pub(in crate::server::ledger) fn unpack<T: DeserializeOwned>(text: &str) -> Option<T> {
    if text.is_ascii() {
        return value::decode(text.as_bytes());
    }
    let bytes: Option<Vec<u8>> = text.chars().map(|char| u8::try_from(char).ok()).collect();
    value::decode(&bytes?)
}
