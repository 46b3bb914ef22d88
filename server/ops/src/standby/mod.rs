//! A standby site: members without a vote, which can take over as a whole. `docs/design/standby.md` has the reasons.
//!
//! Its replicas follow their Regions like any others, so their logs end at different moments. A *point* is a [cut](raftstore::cut) that the
//! site has stored. No checkpoint there passes the newest point, so a promotion can always replay all logs up to it. Without sharding,
//! every entry is such a point.
//!
//! | module | contents |
//! |---|---|
//! | `announce`, [`points`] | the Root's leader takes cuts, decides when one is a point, and tells all nodes |
//! | `follow`, [`replicas`] | a node stores the points, and reports its replicas |
//! | `switch` | the planned switchover |
//! | `promote`, [`plan`] | the promotion: the site's nodes agree on a new cluster, and restart as its members |

mod announce;
mod follow;
pub mod plan;
pub mod points;
pub(crate) mod promote;
pub mod replicas;
pub(crate) mod switch;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use node::rpc::remote::ask_standby;
use node::services::Shared;
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::standby::query::Of;
use storage::proto::standby::{Query, Report};

pub use self::follow::{answer, resume_promotion};

/// How long a node may take to answer a query.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Does this node's part, for as long as the future is polled.
pub async fn run(shared: &Arc<Shared>) -> ! {
    tokio::select! {
        never = announce::run(shared) => never,
        never = follow::run(shared) => never,
    }
}

/// Asks a node, which may be this one. `None` if it does not answer in time, or refuses.
async fn ask(shared: &Arc<Shared>, store: StoreId, of: Of) -> Option<Report> {
    let query = Query { of: Some(of) };
    if store == shared.store.id {
        return answer(shared, query).await.ok();
    }
    let question = ask_standby(FIRST_REGION, query);
    let asked = tokio::time::timeout(ANSWER_LIMIT, question.call(&shared.store, store));
    asked.await.ok()?.ok()
}

/// Asks several nodes at once, and returns the answers.
async fn ask_each(shared: &Arc<Shared>, stores: &[StoreId], of: &Of) -> Vec<(StoreId, Report)> {
    let ask = async |store: &StoreId| Some((*store, ask(shared, *store, of.clone()).await?));
    join_all(stores.iter().map(ask))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// The members at this node's site.
fn own_site(shared: &Shared) -> Vec<StoreId> {
    let members = shared.regions.root().members();
    let site = members.at_site(members.is_standby(shared.store.id));
    site.map(|it| it.store).collect()
}
