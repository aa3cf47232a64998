//! Commands awaiting proposal. The engine's buffer holds the old fields of each placement as they
//! are, and its options are separated only when the engine takes it.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::compat::ledger::{Command, CommandOf, Ledger, PlaceRef, Placement, Precheck, Scope};
use crate::format::frozen::Freeze;
use crate::format::payload as engine;
use crate::{PlaceOptions, Prefetched};

/// One placement in a shared buffer.
#[derive(Clone, PartialEq, Eq)]
pub struct PackedPlace(engine::PackedPlace);

impl PackedPlace {
    /// Packs one placement.
    pub fn of(place: PlaceRef<'_>) -> PackedPlace {
        PackedPlace(engine::PackedPlace::of(place.with(PlaceOptions::none())))
    }

    /// Returns whether both placements share a buffer, item, region and lifetime. Compares offsets
    /// instead of strings, so it may return `false` for equal terms.
    pub fn is_beside(&self, other: &PackedPlace) -> bool {
        self.0.is_beside(&other.0)
    }
}

impl Placement for PackedPlace {
    fn asked(&self) -> PlaceRef<'_> {
        PlaceRef::fields_of(self.0.borrowed())
    }
}

impl fmt::Debug for PackedPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.asked().fmt(f)
    }
}

impl Serialize for PackedPlace {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.asked().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for PackedPlace {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PackedPlace, D::Error> {
        PlaceRef::deserialize(deserializer).map(PackedPlace::of)
    }
}

/// Collects the placements of one request in a shared buffer.
#[derive(Debug, Default)]
pub struct Packer(engine::Packer);

impl Packer {
    /// Adds a placement. Panics if the buffer reaches 4 GiB, which no request does.
    pub fn add(&mut self, place: PlaceRef<'_>) {
        self.0.add(place.with(PlaceOptions::none()));
    }

    /// Adds a copy of the last placement with another key and buyer.
    pub fn add_like_last(&mut self, key: &str, buyer: &str) {
        self.0.add_like_last(key, buyer);
    }

    /// Returns the number of placements.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether no placement was added.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the placements.
    pub fn finish(self) -> PackedPlaces {
        PackedPlaces(self.0.finish())
    }
}

/// The placements of one request, in the order in which they were added.
#[derive(Debug, Clone)]
pub struct PackedPlaces(engine::PackedPlaces);

impl PackedPlaces {
    /// Returns a shared handle to each placement.
    pub fn iter(&self) -> impl Iterator<Item = PackedPlace> {
        self.0.iter().map(PackedPlace)
    }

    /// Returns a borrowed view of each placement.
    pub fn asked(&self) -> impl Iterator<Item = PlaceRef<'_>> {
        self.0.borrowed().map(PlaceRef::fields_of)
    }
}

/// A command awaiting proposal. Placements are numerous and small, so other commands are boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PackedCommand {
    /// A placement.
    Place(PackedPlace),
    /// Any other command.
    Other(Box<Command>),
}

impl PackedCommand {
    /// Returns the placement, if the command is one.
    pub fn placing(&self) -> Option<PlaceRef<'_>> {
        match self {
            PackedCommand::Place(place) => Some(place.asked()),
            PackedCommand::Other(_) => None,
        }
    }

    /// Returns whether the command is a placement.
    pub fn is_place(&self) -> bool {
        matches!(self, PackedCommand::Place(_))
    }

    /// As [`CommandOf::scope`].
    pub fn scope(&self) -> Scope<'_> {
        match self {
            PackedCommand::Place(place) => place.asked().scope(),
            PackedCommand::Other(command) => command.scope(),
        }
    }

    /// As [`CommandOf::is_keyed`].
    pub fn is_keyed(&self) -> bool {
        match self {
            PackedCommand::Place(_) => true,
            PackedCommand::Other(command) => command.is_keyed(),
        }
    }

    /// As [`Ledger::foresee`].
    pub fn foreseen_by(&self, ledger: &Ledger) -> Precheck {
        match self {
            PackedCommand::Place(place) => {
                ledger.foresee_place(place.asked(), Prefetched::default())
            }
            PackedCommand::Other(command) => ledger.foresee(command),
        }
    }
}

impl From<CommandOf<PackedPlace>> for PackedCommand {
    fn from(command: CommandOf<PackedPlace>) -> PackedCommand {
        if let CommandOf::Place(place) = command {
            return PackedCommand::Place(place);
        }
        let other = command.map_place(|_| unreachable!("placements are handled above"));
        PackedCommand::Other(Box::new(other))
    }
}

impl From<PackedCommand> for CommandOf<PackedPlace> {
    fn from(command: PackedCommand) -> CommandOf<PackedPlace> {
        match command {
            PackedCommand::Place(place) => CommandOf::Place(place),
            PackedCommand::Other(other) => other.map_place(|place| PackedPlace::of(place.asked())),
        }
    }
}

impl Serialize for PackedCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            PackedCommand::Place(place) => CommandOf::Place(place.asked()).serialize(serializer),
            PackedCommand::Other(command) => command.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for PackedCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<PackedCommand, D::Error> {
        CommandOf::<PackedPlace>::deserialize(deserializer).map(PackedCommand::from)
    }
}

/// Packs a command.
pub fn packed(command: Command) -> PackedCommand {
    command.map_place(|place| PackedPlace::of(place.asked())).into()
}

impl From<PackedCommand> for engine::PackedCommand {
    fn from(old: PackedCommand) -> Self {
        match old {
            PackedCommand::Place(place) if !place.asked().is_carrier() => Self::Place(place.0),
            PackedCommand::Place(place) => engine::packed(CommandOf::Place(place).unfrozen()),
            PackedCommand::Other(command) => engine::packed((*command).into()),
        }
    }
}

impl PackedCommand {
    /// Returns the old form of a command, if it has one.
    #[doc(hidden)]
    pub fn of(command: engine::PackedCommand) -> Option<PackedCommand> {
        Some(match command {
            engine::PackedCommand::Place(place) if place.has_options() => {
                let mut buffer = String::new();
                PackedCommand::Place(PackedPlace::of(PlaceRef::of(place.borrowed(), &mut buffer)?))
            }
            engine::PackedCommand::Place(place) => PackedCommand::Place(PackedPlace(place)),
            engine::PackedCommand::Other(command) => packed((*command).exactly()?),
        })
    }
}
