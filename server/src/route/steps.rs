//! Sends steps of sharding to their Regions, from any Store.

use prost::Message;
use storage::ids::{FIRST_REGION, RegionId};
use storage::level::{FIRST, SHARDING};
use storage::proto::command::Request;
use storage::proto::shard::step::Action;
use storage::proto::shard::{Step, StepOutcome};

use super::Regions;
use crate::region::outcome::{AGAIN, Failure, Refusal};

/// How many leaders may be lost while a step is on its way.
const MOST_TRIES: usize = 4;

/// The request for a step. The balancer's steps count only at the `revision` of the map.
pub fn step_request(region: RegionId, action: Action, revision: u64) -> Request {
    // Any other Region exists only from that level on, and gets its own level by a step.
    let level = if region == FIRST_REGION {
        SHARDING
    } else {
        FIRST
    };
    Request {
        region: region.get(),
        step: Some(Box::new(Step {
            action: Some(action),
            revision,
        })),
        needs_level: level.0,
        takes_long: true,
        ..Request::default()
    }
}

impl Regions {
    /// Puts a step into the log of a Region. [`Failure::Elsewhere`] if this Store does not have that Region.
    pub async fn step(&self, region: RegionId, action: Action) -> Result<StepOutcome, Failure> {
        self.step_at(region, action, 0).await
    }

    /// The same for a step that may be executed twice. So it is sent again while its outcome is unknown.
    pub async fn step_surely(
        &self,
        region: RegionId,
        action: Action,
    ) -> Result<StepOutcome, Failure> {
        for _ in 0..MOST_TRIES {
            match self.step(region, action.clone()).await {
                Err(Failure::Unknown) => {}
                outcome => return outcome,
            }
        }
        Err(AGAIN)
    }

    /// The same for a step that counts only at this revision of the map.
    pub async fn step_at(
        &self,
        region: RegionId,
        action: Action,
        revision: u64,
    ) -> Result<StepOutcome, Failure> {
        let request = step_request(region, action, revision);
        let response = self
            .log_in(&self.get(region).ok_or(Failure::Elsewhere)?, request)
            .await?;
        let outcome = StepOutcome::decode(response.replies)
            .map_err(|error| Failure::Refused(Refusal::Remote(format!("its answer: {error}"))))?;
        if let Some(state) = &outcome.state {
            self.learn(&state.owners);
        }
        Ok(outcome)
    }
}
