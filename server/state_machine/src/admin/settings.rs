//! Cluster settings in the log. No command reads them: each node adopts them as its configuration, after their entry.

use std::sync::Arc;

use bytes::BufMut;
use keyspace::dataset::Dataset;
use storage::proto::command::SettingChange;
use storage::proto::store::ClusterSettings;
use tokio::sync::watch;

use crate::{Execution, Machine};

impl Machine {
    /// The settings as of the last entry executed. Does not take the Region's lock.
    pub fn settings(&self) -> Arc<ClusterSettings> {
        Arc::clone(&self.settings.borrow())
    }

    /// Notifies of each change. Do not borrow from the receiver: that would block the next change, which holds the Region's lock.
    pub fn settings_changes(&self) -> watch::Receiver<Arc<ClusterSettings>> {
        self.settings.subscribe()
    }

    pub(crate) fn note_settings(&self, dataset: &Dataset) {
        self.settings
            .send_replace(Arc::new(dataset.catalog().settings().clone()));
    }
}

impl Execution<'_, '_> {
    /// Applies the changes. The reply is the new version.
    pub(crate) fn change_settings(&mut self, changes: &[SettingChange]) {
        self.txn.change_settings(changes);
        let dataset = self.txn.dataset();
        self.machine.note_settings(dataset);
        self.replies.put_u64(dataset.catalog().settings().version);
    }
}
