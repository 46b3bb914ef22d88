//! Clients that watch keys, and the world's side of the server's EXEC after WATCH.

use std::rc::Rc;
use std::time::Duration;

use base::session::{Reads, RegionWatch, SessionWatch};
use keyspace::dataset::Watch;
use node::region::batch::CommandBatch;
use node::route::RouteResult;
use node::route::sender::{Destination, Purpose, Route};
use node::route::watch::{self, exec, exec::Watcher};
use prost::Message;
use resp::Frame;
use storage::ids::LogIndex;
use storage::proto::command::{Request, Transaction, WatchedKey};
use storage::shard::slot_of;

use super::client::key_name;
use super::clients::replies_of;
use super::store::Store;
use super::{Client, Outcome, Sabotage};

/// A register that was watched, and then read.
pub(super) struct Watched {
    key: u8,
    watch: SessionWatch,
    seen: Option<u64>,
}

struct SimWatcher<'s>(&'s Rc<Store>);

impl Watcher for SimWatcher<'_> {
    fn now_ns(&self) -> u64 {
        self.0.now().monotonic_ns
    }

    /// Only the log checks whether a key has moved, as on a node that lags.
    fn unchanged_up_to(&self, watch: &RegionWatch) -> Option<LogIndex> {
        let machine = self.0.machine(watch.region())?;
        let known = machine.dataset().read().unchanged_up_to(local(watch));
        known.or(self.0.breaks(Sabotage::IgnoreWatch).then_some(LogIndex(0)))
    }

    async fn unchanged_now(&self, watch: &RegionWatch, limit: Duration) -> Option<LogIndex> {
        let (store, region) = (self.0, watch.region());
        let catch_up = async {
            while store.machine(region).is_some() && store.barrier(region).await.is_err() {
                store.scene.rest_ms(5..30).await;
            }
        };
        store.scene.tasks.timeout(limit, catch_up).await?;
        watch::unchanged_in(&store.machine(region)?.dataset().read(), local(watch))
    }

    async fn run(&self, batch: &CommandBatch) -> RouteResult {
        let mut batch = batch.clone();
        let demand = batch.request.transaction.get_or_insert_default();
        match self.0.scene.options.sabotage {
            Sabotage::IgnoreWatch | Sabotage::JudgeAtArrival => **demand = Transaction::default(),
            Sabotage::CompareIndexesOfRegions => demand.last_commit = u64::MAX,
            _ => {}
        }
        self.0.run(&batch).await
    }
}

fn local(watch: &RegionWatch) -> &Watch {
    match watch {
        RegionWatch::Here(watch) => watch,
        RegionWatch::RemoteWatch(_) => unreachable!("this world has no remote watches"),
    }
}

impl Store {
    /// WATCH and GET. `None` if either is refused, or if this node lacks the Region.
    pub(super) async fn watch(self: &Rc<Self>, key: u8) -> Option<Watched> {
        let watch = self.watch_key(0, &key_name(key)).await?;
        match self.perform(key, Client::Read).await {
            Outcome::Value(seen) => Some(Watched { key, watch, seen }),
            _ => None,
        }
    }

    /// WATCH. `None` if it is refused, or if this node lacks the Region.
    pub(super) async fn watch_key(self: &Rc<Self>, db: u32, key: &str) -> Option<SessionWatch> {
        let question = watch::question(vec![WatchedKey {
            db,
            key: key.to_owned().into(),
            ..WatchedKey::default()
        }]);
        let to = Destination::Slot(Some(slot_of(key.as_bytes())));
        let mut sender = self.sender(question, Purpose::Commands(Reads::Leader), to);
        let response = self.send(&mut sender, None).await.ok()?;
        let reported = Transaction::decode(response.replies).expect("the answer to WATCH");
        let (machine, mut watch) = (self.machine(sender.route().region())?, None);
        let since = LogIndex(reported.unchanged_up_to);
        (machine.dataset().read()).watch(reported.watched, since, &mut watch);
        watch.as_mut()?.last_commit = reported.last_commit;
        Some(SessionWatch(vec![RegionWatch::Here(watch?)]))
    }

    /// Sends a request as a transaction that depends on a watch, and returns the reply to EXEC.
    pub(super) async fn exec(self: &Rc<Self>, mut request: Request, watch: &SessionWatch) -> Frame {
        request.transaction.get_or_insert_default();
        let result = exec::run(&SimWatcher(self), CommandBatch::own(request), watch).await;
        (result.transpose()).map_or(Frame::NullArray, |it| replies_of(it, 1).remove(0))
    }

    /// MULTI, SET and EXEC.
    pub(super) async fn swap(self: &Rc<Self>, Watched { key, watch, seen }: Watched) -> Outcome {
        let action = Client::Swap {
            watch: 0,
            seen,
            new: self.new_value(),
        };
        let id = self.invoke(key, action);
        self.complete(id, key, action, Some(&watch)).await
    }
}
