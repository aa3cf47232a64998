//! Votes and append results as they cross the wire.
//!
//! bincode names no fields, so a change to one of openraft's messages would make two builds
//! unreadable to each other. These types fix the bytes; an upgrade of openraft changes only the
//! conversions. The tests also pin the messages that still travel in openraft's own types.

use holdfast_ledger::LeaderId;
use openraft::raft::{AppendError, AppendResult, VoteRequest, VoteResponse};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use serde::{Deserialize, Serialize};

use crate::raft::entry::{TypeConfig, leader_of, log_id_of, position_of, raft_leader};
use crate::storage::LogPosition;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireVote {
    leader: LeaderId,
    committed: bool,
}

impl From<VoteOf<TypeConfig>> for WireVote {
    fn from(vote: VoteOf<TypeConfig>) -> Self {
        WireVote { leader: leader_of(&vote.leader_id), committed: vote.committed }
    }
}

impl From<WireVote> for VoteOf<TypeConfig> {
    fn from(vote: WireVote) -> Self {
        openraft::Vote { leader_id: raft_leader(vote.leader), committed: vote.committed }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireVoteRequest {
    vote: WireVote,
    last_log: Option<LogPosition>,
    /// Whether the leader that wrote `last_log` has ordered this election. A leadership begins by
    /// appending an entry, and its successor stands only with its whole log. The request overrides
    /// only that leader's lease, so a delayed one frees no voter from a later leader.
    leadership_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for WireVoteRequest {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from: from } = request;
        let leadership_transfer = from.is_some() && from == last_log_id.map(vote_of_author);
        let last_log = last_log_id.as_ref().map(position_of);
        WireVoteRequest { vote: vote.into(), last_log, leadership_transfer }
    }
}

impl From<WireVoteRequest> for VoteRequest<TypeConfig> {
    fn from(request: WireVoteRequest) -> Self {
        let WireVoteRequest { vote, last_log, leadership_transfer } = request;
        let last_log_id = last_log.map(log_id_of);
        let from = last_log_id.filter(|_| leadership_transfer).map(vote_of_author);
        VoteRequest { vote: vote.into(), last_log_id, leadership_transfer_from: from }
    }
}

/// Returns the vote of the leader that wrote an entry.
fn vote_of_author(entry: LogIdOf<TypeConfig>) -> VoteOf<TypeConfig> {
    openraft::Vote { leader_id: *entry.committed_leader_id(), committed: true }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireVoteResponse {
    vote: WireVote,
    vote_granted: bool,
    last_log: Option<LogPosition>,
}

impl From<VoteResponse<TypeConfig>> for WireVoteResponse {
    fn from(response: VoteResponse<TypeConfig>) -> Self {
        let VoteResponse { vote, vote_granted, last_log_id } = response;
        let last_log = last_log_id.as_ref().map(position_of);
        WireVoteResponse { vote: vote.into(), vote_granted, last_log }
    }
}

impl From<WireVoteResponse> for VoteResponse<TypeConfig> {
    fn from(response: WireVoteResponse) -> Self {
        let WireVoteResponse { vote, vote_granted, last_log } = response;
        VoteResponse { vote: vote.into(), vote_granted, last_log_id: last_log.map(log_id_of) }
    }
}

/// The response to an append: the last matching entry, or the reason for a rejection.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireAppendResult(Result<Option<LogPosition>, AppendRejection>);

#[derive(Debug, Serialize, Deserialize)]
enum AppendRejection {
    Conflict(LogPosition),
    HigherVote(WireVote),
}

impl From<AppendResult<TypeConfig>> for WireAppendResult {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        WireAppendResult(match result {
            Ok(matching) => Ok(matching.as_ref().map(position_of)),
            Err(AppendError::Conflict { log_id: at, hint: _ }) => {
                Err(AppendRejection::Conflict(position_of(&at)))
            }
            Err(AppendError::HigherVote(vote)) => Err(AppendRejection::HigherVote(vote.into())),
        })
    }
}

impl WireAppendResult {
    /// Converts the response to openraft's type.
    pub(crate) fn into_raft(self) -> AppendResult<TypeConfig> {
        match self.0 {
            Ok(matching) => Ok(matching.map(log_id_of)),
            Err(AppendRejection::Conflict(at)) => {
                Err(AppendError::Conflict { log_id: log_id_of(at), hint: None })
            }
            Err(AppendRejection::HigherVote(vote)) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_ledger::format::codec;
    use openraft::EntryPayload;
    use openraft::raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    };
    use openraft::type_config::alias::EntryOf;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::raft::Payload;
    use crate::raft::fixtures::position;

    const VOTE: &str = "0700000000000000 0200000000000000 01";
    const LOG_ID: &str = "0600000000000000 0100000000000000 0900000000000000";

    fn vote() -> VoteOf<TypeConfig> {
        VoteOf::<TypeConfig>::new_committed(7, 2)
    }

    fn log_id() -> LogIdOf<TypeConfig> {
        log_id_of(position(6, 9))
    }

    /// Asserts the encoding of a value and returns the value decoded again.
    fn pinned<T: Serialize + DeserializeOwned>(value: &T, hex: &str) -> T {
        let bytes = codec::encode(value).expect("it encodes");
        let found: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(found, hex.replace(' ', ""));
        codec::decode(&bytes).expect("it decodes")
    }

    #[test]
    fn vote_requests_keep_their_released_bytes() {
        let author = VoteOf::<TypeConfig>::new_committed(6, 1);
        for (last_log_id, leadership_transfer_from, hex) in [
            (None, None, format!("{VOTE} 00 00")),
            (Some(log_id()), None, format!("{VOTE} 01 {LOG_ID} 00")),
            (Some(log_id()), Some(author), format!("{VOTE} 01 {LOG_ID} 01")),
        ] {
            let request = VoteRequest { vote: vote(), last_log_id, leadership_transfer_from };
            assert_eq!(request, pinned(&WireVoteRequest::from(request.clone()), &hex).into());
        }
    }

    #[test]
    fn vote_responses_keep_their_released_bytes() {
        for (last_log_id, last) in [(None, "00".into()), (Some(log_id()), format!("01 {LOG_ID}"))] {
            for (flag, byte) in [(false, "00"), (true, "01")] {
                let response = VoteResponse { vote: vote(), vote_granted: flag, last_log_id };
                let wire = WireVoteResponse::from(response.clone());
                assert_eq!(response, pinned(&wire, &format!("{VOTE} {byte} {last}")).into());
            }
        }
    }

    #[test]
    fn append_results_keep_their_released_bytes() {
        let conflict = AppendError::Conflict { log_id: log_id(), hint: None };
        let cases: [(AppendResult<TypeConfig>, String); 4] = [
            (Ok(None), "00000000 00".to_owned()),
            (Ok(Some(log_id())), format!("00000000 01 {LOG_ID}")),
            (Err(conflict), format!("01000000 00000000 {LOG_ID}")),
            (Err(AppendError::HigherVote(vote())), format!("01000000 01000000 {VOTE}")),
        ];
        for (result, hex) in cases {
            assert_eq!(pinned(&WireAppendResult::from(result.clone()), &hex).into_raft(), result);
        }
    }

    /// If an upgrade of openraft fails here, the changed message needs a type in this file.
    #[test]
    fn messages_in_openrafts_types_keep_their_released_bytes() {
        pinned(&vote(), VOTE);
        pinned(&SnapshotResponse::<TypeConfig> { vote: vote() }, VOTE);
        let transfer = TransferLeaderRequest::<TypeConfig>::new(vote(), 3, Some(log_id()));
        pinned(&transfer, &format!("{VOTE} 0300000000000000 01 {LOG_ID}"));
        let (expected, actual) = (Some(log_id()), None);
        let behind = TransferLeaderError::<TypeConfig>::LogNotFlushed { expected, actual };
        pinned(&behind, &format!("01000000 01 {LOG_ID} 00"));
        let payload = EntryPayload::Normal(Payload(vec![0xab].into()));
        let append = AppendEntriesRequest::<TypeConfig> {
            vote: vote(),
            prev_log_id: None,
            entries: vec![EntryOf::<TypeConfig> { log_id: log_id(), payload }],
            leader_commit: Some(log_id()),
        };
        let one = "0100000000000000";
        pinned(&append, &format!("{VOTE} 00 {one} {LOG_ID} 01000000 {one} ab 01 {LOG_ID}"));
    }
}
