//! What comes from another node is the message that it sent, or is refused before openraft sees it.

use kelda_proto::internal::v1::{LogId as Id, Membership, Snapshot, Vote as Ballot, Voters};
use kelda_types::COUNTER_MAX;

use super::*;

/// The term that the group has here.
const KNOWN: Known = Known(5);

const BALLOT: Ballot = Ballot {
    term: 6,
    node: 2,
    committed: true,
};

const ID: Id = Id {
    term: 6,
    node: 2,
    index: 7,
};

/// Decodes one kind of message with this vote and this entry in it.
type Decode = fn(Ballot, Id) -> Result<(), Malformed>;

fn entry(id: Id) -> ReplicatedEntry {
    ReplicatedEntry {
        id: Some(id),
        kind: entry::Kind::Blank.into(),
        ..Default::default()
    }
}

fn append(vote: Ballot) -> request::AppendRequest {
    request::AppendRequest {
        vote: Some(vote),
        ..Default::default()
    }
}

fn snapshot(vote: Ballot, last: Id, members: Id) -> Result<(), Malformed> {
    let membership = Membership {
        log_id: Some(members),
        ..Default::default()
    };
    let asked = request::SnapshotRequest {
        vote: Some(vote),
        snapshot: Some(Snapshot {
            last: Some(last),
            membership: Some(membership),
            ..Default::default()
        }),
    };
    from_snapshot_request(asked, KNOWN).map(drop)
}

fn appended(result: AppendResult, vote: Ballot, last: Id) -> Result<(), Malformed> {
    let answer = response::Message::Append(response::AppendResponse {
        result: result.into(),
        last: Some(last),
        vote: Some(vote),
    });
    from_append_response(&answer, KNOWN, (None, None)).map(drop)
}

/// Every place of a message where a vote can be.
const VOTES: [(&str, Decode); 7] = [
    ("vote request", |vote, last| {
        let asked = request::VoteRequest {
            vote: Some(vote),
            last: Some(last),
            leadership_transfer: false,
        };
        from_vote_request(asked, KNOWN).map(drop)
    }),
    ("vote response", |vote, last| {
        let answer = response::Message::Vote(response::VoteResponse {
            vote: Some(vote),
            granted: true,
            last: Some(last),
        });
        from_vote_response(&answer, KNOWN).map(drop)
    }),
    ("transfer request", |vote, last| {
        let asked = request::TransferRequest {
            vote: Some(vote),
            to: 1,
            last: Some(last),
        };
        from_transfer_request(asked, KNOWN).map(drop)
    }),
    ("snapshot request", |vote, last| snapshot(vote, last, ID)),
    ("append request, commit", |vote, commit| {
        let asked = request::AppendRequest {
            commit: Some(commit),
            ..append(vote)
        };
        from_append_request(asked, KNOWN).map(drop)
    }),
    ("append request, previous", |vote, previous| {
        let asked = request::AppendRequest {
            previous: Some(previous),
            ..append(vote)
        };
        from_append_request(asked, KNOWN).map(drop)
    }),
    ("higher vote", |vote, _| {
        appended(AppendResult::HigherVote, vote, ID)
    }),
];

/// Every other place where an entry can be.
const ENTRIES: [(&str, Decode); 3] = [
    ("append request, entry", |vote, id| {
        let asked = request::AppendRequest {
            previous: id.index.checked_sub(1).map(|index| Id { index, ..ID }),
            entries: vec![entry(id)],
            ..append(vote)
        };
        from_append_request(asked, KNOWN).map(drop)
    }),
    ("partly appended", |vote, last| {
        appended(AppendResult::Partial, vote, last)
    }),
    ("snapshot request, members", |vote, members| {
        snapshot(vote, ID, members)
    }),
];

#[test]
fn absurd_numbers_are_refused_in_every_message() {
    let absurd = [COUNTER_MAX + 1, 1 << 63, u64::MAX - 1, u64::MAX];
    let far = [5 + AHEAD_MAX + 1, COUNTER_MAX];
    for (name, decode) in VOTES {
        assert_eq!(decode(BALLOT, ID), Ok(()), "{name}");
        for term in far.into_iter().chain(absurd) {
            let vote = Ballot { term, ..BALLOT };
            assert!(decode(vote, ID).is_err(), "{name}, term {term}");
        }
        for node in absurd {
            let vote = Ballot { node, ..BALLOT };
            assert!(decode(vote, ID).is_err(), "{name}, node {node}");
        }
    }
    let with_entries = VOTES.iter().filter(|(name, _)| *name != "higher vote");
    for (name, decode) in with_entries.chain(&ENTRIES) {
        assert_eq!(decode(BALLOT, ID), Ok(()), "{name}");
        for term in far.into_iter().chain(absurd) {
            let id = Id { term, ..ID };
            assert!(decode(BALLOT, id).is_err(), "{name}, entry of term {term}");
        }
        for number in absurd {
            for id in [
                Id {
                    index: number,
                    ..ID
                },
                Id { node: number, ..ID },
            ] {
                assert!(decode(BALLOT, id).is_err(), "{name}, {id:?}");
            }
        }
    }
}

#[test]
fn a_replica_without_a_term_takes_the_one_of_its_group() {
    let vote = Ballot {
        term: AHEAD_MAX * 3,
        ..BALLOT
    };
    assert!(Known(0).vote(Some(vote)).is_ok());
    assert!(Known(AHEAD_MAX * 2).vote(Some(vote)).is_ok());
    assert!(Known(AHEAD_MAX * 2 - 1).vote(Some(vote)).is_err());
}

#[test]
fn members_with_absurd_ids_are_refused() {
    let members = Membership {
        configs: vec![Voters {
            nodes: vec![1, u64::MAX],
        }],
        ..Default::default()
    };
    let entry = ReplicatedEntry {
        kind: entry::Kind::Membership.into(),
        header: prost::Message::encode_to_vec(&members).into(),
        ..entry(ID)
    };
    assert_eq!(
        from_replicated(entry, KNOWN).err(),
        Some(Malformed("membership"))
    );
}

#[test]
fn an_entry_does_not_keep_the_buffer_that_it_came_in() {
    let buffer = Bytes::from(vec![7; 1 << 20]);
    let sent = ReplicatedEntry {
        kind: entry::Kind::Command.into(),
        header: buffer.slice(..10),
        parts: vec![entry::Part {
            bytes: buffer.slice(10..20),
            crc32c: crc32c(&buffer[10..20]),
        }],
        ..entry(ID)
    };
    let kept = from_replicated(sent.clone(), KNOWN).unwrap();
    assert_eq!(replicated(&kept), sent);
    drop(sent);
    assert!(buffer.is_unique());
}
