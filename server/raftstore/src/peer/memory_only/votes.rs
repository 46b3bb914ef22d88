//! When a voter may elect a witness. Such a leader empties the cluster, so every node with keys gets its chance first.
//!
//! A voter ignores a witness's requests, and meanwhile asks the other voters whether they have keys. The first row that applies decides.
//!
//! | what the voter knows | it votes, by Raft's rule |
//! |---|---|
//! | a majority has keys | never |
//! | no voter has keys | at once |
//! | all voters answer | after [`SHORT_WAIT_NS`] |
//! | the mode is off, so a silent voter may have all keys on disk | never |
//! | it is a witness itself | after [`SHORT_WAIT_NS`] |
//! | it has keys, and so may a silent voter | after [`LONG_WAIT_NS`] |
//!
//! Only the time in which it hears from the candidate counts. Otherwise a witness could win right after a long partition.

use std::collections::BTreeMap;

use storage::proto::command::RaftMessage;

use crate::peer::Peer;
use crate::peer::catch_up::SECOND_NS;
use crate::time::clock::Now;

/// Long enough for several elections. An answer counts for as long.
const SHORT_WAIT_NS: u64 = 5 * SECOND_NS;
const LONG_WAIT_NS: u64 = 60 * SECOND_NS;

/// The voters that this Peer has heard from since it last heard from a leader.
pub(crate) type Contacts = BTreeMap<u64, Contact>;

#[derive(Clone, Copy, Default)]
pub(crate) struct Contact {
    is_witness: bool,
    may_lack_tail: bool,
    last_ns: u64,
    /// For how long it has been heard.
    total_ns: u64,
}

impl Peer {
    /// Notes a request for a vote, or a report on the end of a log.
    pub(crate) fn note_contact(&mut self, envelope: &RaftMessage, now: Now) {
        let Some(from) = envelope.from_peer.filter(|_| !self.is_leader()) else {
            return;
        };
        let (contacts, last_ns) = (&mut self.memory_only.contacts, now.monotonic_ns);
        // A candidate asks at least this often. After a longer silence it was away.
        let longest_ns = 2 * self.config.min_timeout_ns();
        let total_ns = contacts.get(&from.id).map_or(0, |it| {
            it.total_ns + last_ns.saturating_sub(it.last_ns).min(longest_ns)
        });
        let may_lack_tail = envelope.log_end.is_some_and(|it| it.may_lack_tail);
        contacts.insert(
            from.id,
            Contact {
                is_witness: envelope.is_witness,
                may_lack_tail,
                last_ns,
                total_ns,
            },
        );
    }

    /// Whether Raft may see a witness's request for a vote.
    #[cold]
    pub(super) fn may_elect_witness(&mut self, request: &RaftMessage, now: Now) -> bool {
        self.ask_for_log_ends(0);
        let candidate = request
            .from_peer
            .and_then(|it| self.memory_only.contacts.get(&it.id));
        let knows_voters = request
            .epoch
            .is_none_or(|it| it.conf_ver <= self.conf_ver());
        candidate
            .zip(self.wait_for_keys_ns(knows_voters, now))
            .is_some_and(|(it, wait_ns)| it.total_ns >= wait_ns)
    }

    /// The module's table. `None` means never.
    fn wait_for_keys_ns(&self, knows_voters: bool, now: Now) -> Option<u64> {
        // Slow elections make all waits longer.
        let short_ns = SHORT_WAIT_NS.max(5 * self.config.min_timeout_ns());
        let own = Contact {
            is_witness: self.storage().is_witness(),
            may_lack_tail: self.may_lack_tail(),
            ..Contact::default()
        };
        let contact = |id: u64| match id == self.config.peer.get() {
            true => Some(own),
            false => self
                .memory_only
                .contacts
                .get(&id)
                .copied()
                .filter(|it| now.monotonic_ns < it.last_ns + short_ns),
        };
        let voters = self.all_voters();
        let all = |holds: fn(Contact) -> bool| {
            knows_voters && voters.iter().all(|id| contact(*id).is_some_and(holds))
        };
        let may_win = |id: &u64| contact(*id).is_some_and(|it| !it.is_witness && !it.may_lack_tail);
        let with_keys = voters.iter().copied().filter(may_win).collect();
        if knows_voters && self.raft.prs().has_quorum(&with_keys) {
            None
        } else if all(|it| it.is_witness) {
            Some(0)
        } else if all(|_| true) {
            Some(short_ns)
        } else if knows_voters && !self.memory_only.status().is_on {
            None
        } else if own.is_witness {
            Some(short_ns)
        } else {
            Some(LONG_WAIT_NS.max(short_ns))
        }
    }
}
