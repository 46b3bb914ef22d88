//! Spreads the slots over the Regions.

use std::convert::Infallible;
use std::sync::Arc;

use crate::services::Shared;

/// Does this Store's part, for as long as it is polled.
pub async fn run(_: &Arc<Shared>) -> Infallible {
    std::future::pending().await
}
