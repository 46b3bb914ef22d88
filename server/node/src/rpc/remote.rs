//! The questions of `storage/proto/remote.proto`, each with the type of its answer.

use std::marker::PhantomData;

use bytes::Bytes;
use prost::Message;
use storage::ids::RegionId;
use storage::proto::command::{Origin, StoreSettings, UsersMessage, Voucher};
use storage::proto::remote::node_query::Topic;
use storage::proto::remote::question::About;
use storage::proto::remote::remote_snapshot_query::Of;
use storage::proto::remote::{self as pb, Question};
use storage::proto::shard::Empty;
use storage::proto::standby;
use storage::proto::stats::Report;
use storage::proto::store::SnapshotHeader;

use super::{Method, Rpc};

/// Makes a function for the caller from each row, and a variant for the node that answers. The variant holds the [`Method`] that encodes
/// the answer. A field after `..` is a nested `oneof`.
macro_rules! questions {
    ($name:ident from $oneof:ident in $wrap:expr, {
        $($field:ident => $function:ident($query:ty) -> $answer:ty,)* $(..$nested:ident,)*
    }) => {
        /// A question that has arrived.
        #[expect(missing_docs, reason = "remote.proto describes each")]
        pub enum $name {
            $($field($query, Method<$answer>),)*
            $($nested(pb::$nested),)*
        }

        impl From<$oneof> for $name {
            fn from(question: $oneof) -> Self {
                match question {
                    $($oneof::$field(query) => Self::$field(query, Method(PhantomData)),)*
                    $($oneof::$nested(nested) => Self::$nested(nested),)*
                }
            }
        }

        $(#[doc = concat!("Asks [`", stringify!($oneof), "::", stringify!($field), "`].")]
        pub fn $function(region: RegionId, query: $query) -> Rpc<$answer> {
            rpc(region, $wrap($oneof::$field(query)))
        })*
    };
}

questions!(RegionCall from About in std::convert::identity, {
    LeaderQuery => get_leader(pb::LeaderQuery) -> pb::LeaderInfo,
    Elected => announce_leader(pb::LeaderInfo) -> (),
    Outcome => get_outcome(pb::OutcomeQuery) -> pb::OutcomeReply,
    RemoteWatch => add_watch(pb::RemoteWatchRequest) -> pb::WatchState,
    CheckWatch => check_watch(u64) -> pb::WatchState,
    EndWatch => end_watch(u64) -> (),
    Poll => poll_feed(pb::Poll) -> pb::FeedUpdate,
    Scripts => get_scripts(Bytes) -> pb::Scripts,
    Catalog => sync_catalog(pb::SyncedCatalog) -> (),
    SlotBatch => fit_slots(pb::SlotBatch) -> pb::SlotBatch,
    Excess => report_excess(pb::Excess) -> (),
    Fits => data_fits(u64) -> bool,
    Link => get_link(Empty) -> pb::PrimaryInfo,
    ReplicaState => get_replica_state(Empty) -> pb::ReplicaState,
    ReadIndex => get_read_index(Voucher) -> pb::ReadIndex,
    HeldQueries => read_held(pb::HeldQueries) -> pb::HeldPages,
    ..RemoteSnapshotQuery,
    ..NodeQuery,
});

questions!(NodeCall from Topic in |topic| About::NodeQuery(pb::NodeQuery { topic: Some(topic) }), {
    Users => sync_users(UsersMessage) -> pb::UsersAnswer,
    Settings => get_settings(pb::SettingsQuery) -> StoreSettings,
    Report => get_report(pb::ReportQuery) -> Report,
    PubSub => run_pubsub(Bytes) -> pb::Numbers,
    ChannelNames => get_channel_names(pb::NamesQuery) -> pb::Names,
    Clients => run_on_clients(pb::ClientsQuery) -> pb::Numbers,
    ClientList => list_clients(pb::ClientsQuery) -> String,
    Uses => report_uses(Bytes) -> bool,
    RunningScript => ask_about_script(pb::ScriptQuery) -> Bytes,
    GiveUp => give_up(Origin) -> (),
    Standby => ask_standby(standby::Query) -> standby::Report,
});

questions!(BackupCall from Of in |of| About::RemoteSnapshotQuery(pb::RemoteSnapshotQuery { of: Some(of) }), {
    LogStatus => get_log_status(bool) -> pb::LogStatus,
    Entries => read_entries(pb::Span) -> pb::Entries,
    Open => open_snapshot(u64) -> SnapshotHeader,
    Records => read_records(pb::Cursor) -> pb::RawRecords,
    Close => close_snapshot(u64) -> (),
    Save => save_logs(Empty) -> (),
});

impl RegionCall {
    /// Decodes a question. Returns `None` if it comes from a newer version.
    pub fn decode(commands: Bytes) -> Option<Self> {
        Some(Question::decode(commands).ok()?.about?.into())
    }
}

fn rpc<R>(region: RegionId, about: About) -> Rpc<R> {
    Rpc {
        region,
        question: Question { about: Some(about) }.encode_to_vec().into(),
        answer: PhantomData,
    }
}
