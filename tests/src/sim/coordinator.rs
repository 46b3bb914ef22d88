//! Gives the server's [`Coordinator`](node::route::coordinator::Coordinator) this world's replicas, network and time.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use keyspace::dataset::Participants;
use node::region::batch::response_of;
use node::region::failure::AGAIN;
use node::route::RouteResult;
use node::route::coordinator::{CoordinatorNode, read_held};
use node::route::sender::{NodeView, Route};
use prost::Message;
use state_machine::Machine;
use storage::ids::{DbIndex, LogIndex, RegionId, Term};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Request, RequestHeader, StepResult};
use storage::proto::remote::{HeldPage, HeldPages, HeldQueries, HeldQuery};
use storage::proto::shard::MovedKey;
use storage::shard::commit::step_of;

use super::Sabotage;
use super::store::Store;

pub(super) struct SimNode(pub(super) Rc<Store>);

/// The replicas that a node reaches, its own first. A run takes no simulated time, so it reads them directly.
struct Replicas {
    batch: u64,
    sabotage: Sabotage,
    by_region: BTreeMap<RegionId, Vec<Machine>>,
}

impl Participants for Replicas {
    fn read(&self, region: RegionId, query: &HeldQuery) -> Option<HeldPage> {
        let read = |it: &Machine| {
            let dataset = it.dataset().read();
            let page = match dataset.commits().held() {
                Some(held)
                    if dataset.is_witness() && self.sabotage == Sabotage::ReadHeldAtWitness =>
                {
                    dataset.read_page(query, &held.slots).map(Some)
                }
                _ => dataset.read_held(self.batch, query),
            };
            page.expect("the engine works")
        };
        self.by_region.get(&region)?.iter().find_map(read)
    }

    fn guess(&self, region: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        self.by_region.get(&region)?[0]
            .dataset()
            .read()
            .guess(db, key)
    }
}

fn made_up_success() -> RouteResult {
    let result = StepResult {
        took_effect: true,
        header: Some(RequestHeader::default()),
        ..StepResult::default()
    };
    Ok(response_of(result.encode_to_vec().into()))
}

impl CoordinatorNode for SimNode {
    const RUN_TIME: Duration = Duration::MAX;

    fn view(&self) -> &impl NodeView {
        &*self.0
    }

    fn machine(&self, region: RegionId) -> Option<Machine> {
        self.0.machine(region)
    }

    fn term_as_leader(&self, region: RegionId) -> Option<Term> {
        self.0
            .inspect(region, |it| it.peer().term())
            .filter(|_| self.0.leads(region))
    }

    fn has_ended(&self, region: RegionId) -> bool {
        self.0.root().map().has_ended(region)
    }

    async fn propose(&self, mut request: Request) -> RouteResult {
        let store = &self.0;
        if store.breaks(Sabotage::CommitWithoutEntry)
            && matches!(step_of(&request), Some(Step::Commit(_)))
        {
            return made_up_success();
        }
        request.client = store.scene.tasks.time_ns();
        Ok(store.propose(RegionId(request.region), request).await?)
    }

    async fn send(&self, mut request: Request) -> RouteResult {
        let (store, region) = (&self.0, RegionId(request.region));
        match (
            store.scene.options.sabotage,
            request.commit_step.as_mut().and_then(|it| it.step.as_mut()),
        ) {
            (Sabotage::ReleaseAfterTimeout, Some(Step::Abort(_))) => return made_up_success(),
            (Sabotage::NeverAskCoordinator, Some(Step::Abort(_))) => return Err(AGAIN),
            (Sabotage::HoldWithoutWatch, Some(Step::Hold(hold))) => hold.watches.clear(),
            _ => {}
        }
        // On a bad network a duplicate follows: at once, or long after its batch.
        if store.scene.any(0..100) < store.scene.network.borrow().faults.repeated_permille.into() {
            let (request, most_ms) = (request.clone(), 1 << store.scene.any(2..12));
            store.spawn(async move |store| {
                store.scene.rest_ms(0..most_ms).await;
                store.log_in(region, request).await
            });
        }
        if store.breaks(Sabotage::ForgetUnreleased)
            && matches!(step_of(&request), Some(Step::Release(_)))
        {
            return tokio::select! {
                biased;
                result = store.log_in(region, request) => result,
                () = store.scene.rest_ms(50..51) => made_up_success(),
            };
        }
        // A step goes on even if its sender has given up.
        let sent = store.spawn(async move |store| store.log_in(region, request).await);
        sent.await.unwrap_or(Err(AGAIN))
    }

    async fn catch_up(&self, _: RegionId, _: LogIndex, _: Term) {
        self.0.scene.rest_ms(0..2).await;
    }

    async fn read_held(&self, region: RegionId, queries: HeldQueries) -> HeldPages {
        let ask = async {
            let read = async move |it: Rc<Store>| {
                Some(read_held(&it.machine(region)?.dataset().read(), &queries))
            };
            self.0
                .call(self.0.route(region)?.leader()?, read)
                .await
                .ok()?
        };
        ask.await.unwrap_or_default()
    }

    fn participants(&self, batch: u64) -> Box<dyn Participants> {
        let (own, mut by_region) = (&self.0, BTreeMap::<_, Vec<_>>::new());
        let mut stores = own.scene.running();
        stores.retain(|it| !own.scene.network.borrow().is_cut(own.id, it.id));
        stores.sort_by_key(|it| it.id != own.id);
        for store in stores {
            for region in store.regions() {
                by_region
                    .entry(region)
                    .or_default()
                    .extend(store.machine(region));
            }
        }
        Box::new(Replicas {
            batch,
            sabotage: own.scene.options.sabotage,
            by_region,
        })
    }

    async fn run_apart<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let done = work();
        // Now and then a run is so long that the participants ask.
        let most_ms = if self.0.scene.any(0..50) == 0 { 300 } else { 2 };
        self.0.scene.rest_ms(0..most_ms).await;
        done
    }

    async fn sleep(&self, time: Duration) {
        self.0.scene.tasks.sleep(time).await;
    }
}
