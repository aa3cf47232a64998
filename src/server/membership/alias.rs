//! Ends the confirmation of a second address.
//!
//! If the process at a confirmed address advertises the recorded one, the node has not moved, and
//! the confirmed address is an *alias*. The roster agrees with the node already, so no new roster
//! will end that confirmation. An alias helps while the recorded address fails, as with a broken
//! name. Each member drops it as soon as the node answers at the recorded address.
//!
//! After a true move, a process at the recorded address is a copy, and no member falls back to it.
//! An alias becomes such a move for good if its process advertises another address, or if a second
//! process answers at the recorded one.

use futures_util::future::join;

use super::coordinator::{Coordinator, RunningProcess};
use crate::peer::{Address, Alias, Confirmation};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AliasVerdict {
    Stays,
    Ends,
    BecomesMove,
}

impl Coordinator {
    /// Probes both addresses of each alias, and ends the aliases that are no longer needed.
    pub(crate) async fn review_aliases(&self) {
        let addresses = self.router.network().addresses();
        for alias in addresses.aliases() {
            let Alias { recorded, addr } = &alias;
            let second = Address { addr: addr.clone(), ..recorded.clone() };
            let probes = join(self.process_at(recorded.clone()), self.process_at(second));
            let (at_recorded, at_alias) = Box::pin(probes).await;
            let node = recorded.node;
            match judge(&recorded.addr, at_recorded, at_alias) {
                AliasVerdict::Stays => {}
                AliasVerdict::Ends => {
                    addresses.replace_alias(&alias, None);
                    crate::info!(%node, alias = addr, "a node answers at its recorded address");
                }
                AliasVerdict::BecomesMove => {
                    addresses.replace_alias(&alias, Some(Confirmation::at(addr.clone())));
                    crate::warn!(%node, to = addr, "a node has left its recorded address");
                }
            }
        }
    }
}

fn judge(
    recorded_addr: &str,
    at_recorded: Option<RunningProcess>,
    at_alias: Option<RunningProcess>,
) -> AliasVerdict {
    match (at_recorded, at_alias) {
        (Some(one), Some(other)) if one != other => AliasVerdict::BecomesMove,
        (Some(_), _) => AliasVerdict::Ends,
        (None, Some(process)) if process.peer_addr != recorded_addr => AliasVerdict::BecomesMove,
        (None, _) => AliasVerdict::Stays,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alias_ends_when_the_node_and_no_copy_answers_at_the_recorded_address() {
        let process = |id, peer_addr: &str| {
            Some(RunningProcess { id: [id; 16], peer_addr: peer_addr.into() })
        };
        for (at_recorded, at_alias, expected) in [
            (None, None, AliasVerdict::Stays),
            (None, process(1, "recorded"), AliasVerdict::Stays),
            (process(1, "recorded"), process(1, "recorded"), AliasVerdict::Ends),
            (process(1, "recorded"), None, AliasVerdict::Ends),
            (process(2, "recorded"), process(1, "recorded"), AliasVerdict::BecomesMove),
            (None, process(1, "alias"), AliasVerdict::BecomesMove),
        ] {
            let case = format!("{at_recorded:?} and {at_alias:?}");
            assert_eq!(judge("recorded", at_recorded, at_alias), expected, "{case}");
        }
    }
}
