//! The operations that tests start: straight at a node, or as a client whose node routes them.

use std::rc::Rc;

use raftstore::{Barrier, Error, Proposal};
use state_machine::Machine;
use storage::ids::{DbIndex, FIRST_REGION, StoreId};
use storage::proto::command::RequestHeader;
use tokio::sync::oneshot;

use super::client::{self, key_name};
use super::clients::{frames, outcome_of};
use super::replica::Running;
use super::store::Store;
use super::{Client, Outcome, Sabotage, World, accounts};

impl World {
    /// Starts an operation in the Root's replica on `store`, without waiting. Returns the operation's id.
    pub fn invoke(&self, store: u64, key: u8, action: Client) -> u64 {
        self.invoke_for(store, key, action, RequestHeader::default())
    }

    /// Writes with the Region, epoch and term of `made_for`, and waits for the outcome.
    pub fn write_made_for(
        &self,
        store: u64,
        key: u8,
        value: u64,
        made_for: RequestHeader,
    ) -> Outcome {
        self.until_answered(self.invoke_for(store, key, Client::Write(value), made_for))
    }

    /// Like [`Self::invoke`], but waits for the outcome.
    pub fn perform(&self, store: u64, key: u8, action: Client) -> Outcome {
        self.until_answered(self.invoke(store, key, action))
    }

    /// Writes and waits for OK.
    pub fn write(&self, store: u64, key: u8, value: u64) {
        let outcome = self.perform(store, key, Client::Write(value));
        assert_eq!(outcome, Outcome::Written, "the write was not acknowledged");
    }

    /// Reads and waits; `None` when the node refused to answer.
    pub fn read(&self, store: u64, key: u8) -> Option<Option<u64>> {
        match self.perform(store, key, Client::Read) {
            Outcome::Value(value) => Some(value),
            _ => None,
        }
    }

    /// The value that this node's memory holds, right or wrong.
    pub fn peek(&self, store: u64, key: u8) -> Option<u64> {
        self.root(store, |it| lookup(&it.machine, key))
    }

    /// Starts an operation for a client that is connected to `store`, without waiting. Returns the operation's id.
    pub fn ask(&self, store: u64, key: u8, action: Client) -> u64 {
        let id = self.scene.invoke(StoreId(store), key, action);
        self.store(store).spawn(async move |store| match action {
            Client::Watch => {
                let watch = store.watch_key(0, &key_name(key)).await;
                let outcome = watch
                    .as_ref()
                    .map_or(Outcome::Refused, |_| Outcome::Watched);
                store.watches.borrow_mut().extend(watch.map(|it| (id, it)));
                store.settle(id, outcome)
            }
            Client::Swap { watch, .. } => {
                let watch = store.watches.borrow_mut().remove(&watch);
                let watch = watch.expect("this process has the watch");
                store.complete(id, key, action, Some(&watch)).await
            }
            _ => store.complete(id, key, action, None).await,
        });
        self.settle();
        id
    }

    /// True until an operation is answered.
    pub fn is_waiting(&self, id: u64) -> bool {
        self.scene.history.borrow().is_open(id)
    }

    /// How an operation ended, if it has.
    pub fn outcome(&self, id: u64) -> Option<Outcome> {
        self.scene.history.borrow().outcome(id)
    }

    /// The number of operations that were started.
    pub fn asked(&self) -> u64 {
        self.scene.history.borrow().asked()
    }

    /// The number of operations that were answered.
    pub fn acknowledged(&self) -> u64 {
        self.scene.history.borrow().acknowledged
    }

    /// Panics unless every register's history is linearizable. Operations still open count as unknown.
    pub fn assert_linearizable(&self) {
        let scene = &self.scene;
        (scene.history.borrow_mut()).assert_linearizable(scene.options.seed, scene.tasks.time_ns());
    }

    fn until_answered(&self, id: u64) -> Outcome {
        self.run_until(5_000, "an answer", |world| !world.is_waiting(id));
        self.outcome(id).expect("it was answered")
    }

    fn invoke_for(&self, store: u64, key: u8, action: Client, made_for: RequestHeader) -> u64 {
        let (scene, (sender, answer)) = (Rc::clone(&self.scene), oneshot::channel());
        let id = scene.invoke(StoreId(store), key, action);
        let respond = move |result| drop(sender.send(result));
        match scene.store(StoreId(store)) {
            Some(store) if action.reads_only() => store.read_here(key, action, respond),
            Some(store) => {
                let header = (!store.breaks(Sabotage::IgnoreEpoch)).then(|| Box::new(made_for));
                let request = client::request(id, key, action);
                let last = |replies: &[u8]| outcome_of(&frames(replies).pop().expect("a reply"));
                let proposal = Proposal::new(
                    header,
                    request,
                    Box::new(move |result| {
                        respond(result.map(|response| last(&response.replies)));
                    }),
                );
                store.with_router(FIRST_REGION, |it| it.propose(proposal));
            }
            None => respond(Err(Error::Stopped)),
        }
        self.scene.tasks.spawn(&self.scene.outside, async move {
            let outcome = match answer.await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(Error::StaleCommand))
                    if scene.options.sabotage == Sabotage::RefuseTheUnknown =>
                {
                    Outcome::Refused
                }
                Ok(Err(Error::StaleCommand)) | Err(_) => Outcome::Unknown,
                Ok(Err(_)) => Outcome::Refused,
            };
            scene.settle(id, outcome);
        });
        self.settle();
        id
    }
}

impl Store {
    /// Reads under the lease, even while the process is paused: a client's thread may be the first one that wakes. Otherwise asks Raft.
    fn read_here(
        &self,
        key: u8,
        action: Client,
        respond: impl FnOnce(raftstore::Result<Outcome>) + Send + 'static,
    ) {
        let machine = self.machine(FIRST_REGION).expect("the Root");
        let value = move || match action {
            Client::Audit => Outcome::Sum(accounts::sum(&machine)),
            _ => Outcome::Value(lookup(&machine, key)),
        };
        let is_careless = |it: &Running| match self.scene.options.sabotage {
            Sabotage::IgnoreLease => it.peer().is_leader(),
            Sabotage::ReadAtWitness => it.peer().storage().is_witness(),
            sabotage => sabotage == Sabotage::SkipReadIndex,
        };
        if self.has_lease(FIRST_REGION) || self.inspect(FIRST_REGION, is_careless) == Some(true) {
            return respond(Ok(value()));
        }
        let read = Box::new(move |result: raftstore::Result<()>| respond(result.map(|()| value())));
        self.with_router(FIRST_REGION, |it| it.read_index(Barrier::Visible, read));
    }
}

fn lookup(machine: &Machine, key: u8) -> Option<u64> {
    let dataset = machine.dataset().read();
    let text = accounts::text(&dataset.view(DbIndex(0), dataset.now_ms()), &key_name(key))?;
    Some(text.parse().expect("a number"))
}
