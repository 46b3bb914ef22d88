//! Constructors and accessors of generated messages.

use bytes::Bytes;

use super::command::SeriesDefaults;
use super::remote::HeldQuery;
use super::remote::held_query::Of;
use super::store::Primary;

impl Primary {
    /// Whether a command from the primary has failed here. The link then stays down until an operator asks for a new copy.
    pub fn is_stopped(&self) -> bool {
        self.failed_commands > 0
    }

    /// Whether it is a master of a Redis Cluster.
    pub fn is_of_cluster(&self) -> bool {
        self.copy > 0
    }

    /// Whether RAFT.SWITCH BACK is under way. The record then names the replica that takes over, and no link runs.
    pub fn is_switching_back(&self) -> bool {
        self.handover.is_some_and(|handover| handover.is_back)
    }

    /// Whether both name the same server, or belong to the same copy of a cluster.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.copy == other.copy
            && (self.is_of_cluster() || (&self.host, self.port) == (&other.host, other.port))
    }

    /// A copy with only the fields that identify the primary.
    pub fn name(&self) -> Self {
        Self {
            host: self.host.clone(),
            port: self.port,
            copy: self.copy,
            ..Self::default()
        }
    }
}

impl SeriesDefaults {
    /// The form for the header of an entry. `None` while all directives have their defaults.
    pub fn for_entry(&self) -> Option<Box<Self>> {
        (*self != Self::default()).then(|| Box::new(self.clone()))
    }
}

impl HeldQuery {
    /// The query for one key.
    pub fn of_key(db: u32, key: Bytes) -> Self {
        Self {
            db,
            of: Some(Of::Key(key)),
        }
    }
}

impl super::changes::ChangeRule {
    /// Whether both rules append to the same stream.
    pub fn has_stream_of(&self, other: &Self) -> bool {
        (self.db, &self.stream) == (other.db, &other.stream)
    }
}
