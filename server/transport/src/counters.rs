//! Counters, through the `metrics` crate. A recorder must be installed before the transport starts, or the counts are lost.
//! Each name has a row in the table of statistics (`admin::info::table`).

use metrics::{Counter, counter};
use storage::ids::StoreId;

use crate::auth::LinkPurpose;

/// Bytes sent and received on the connections of one purpose.
pub(crate) struct ByteCounters {
    pub(crate) sent: Counter,
    pub(crate) received: Counter,
}

impl ByteCounters {
    pub(crate) fn new(purpose: LinkPurpose) -> Self {
        Self {
            sent: counter!("tinykv_transport_sent_bytes", "purpose" => purpose.name()),
            received: counter!("tinykv_transport_received_bytes", "purpose" => purpose.name()),
        }
    }
}

/// Raft messages to one node.
pub(crate) struct MessageCounters {
    pub(crate) sent: Counter,
    pub(crate) dropped: Counter,
}

impl MessageCounters {
    pub(crate) fn new(store: StoreId) -> Self {
        Self {
            sent: counter!("tinykv_transport_messages_sent", "store" => store.to_string()),
            dropped: counter!("tinykv_transport_messages_dropped", "store" => store.to_string()),
        }
    }
}

/// Requests forwarded to one node.
pub(crate) fn forwarded(store: StoreId) -> Counter {
    counter!("tinykv_transport_forwarded", "store" => store.to_string())
}

/// Links opened to one node.
pub(crate) fn connects(store: StoreId, purpose: LinkPurpose) -> Counter {
    counter!("tinykv_transport_connects", "store" => store.to_string(), "purpose" => purpose.name())
}

/// Connections turned away.
pub(crate) fn refused() -> Counter {
    counter!("tinykv_transport_refused")
}
