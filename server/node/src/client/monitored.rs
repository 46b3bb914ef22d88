//! Shows a connection's commands to MONITOR clients.

use std::ops::Range;

use base::notify::monitor::CommandOrigin;
use commands::spec::Flags;

use super::runner::PipelineRunner;
use crate::services::registry::{Lookup, RegistryEntry};

impl PipelineRunner<'_> {
    /// Shows a command that was executed. Admin commands are not shown, as in Redis: they may contain secrets.
    #[inline]
    pub(super) fn show(&self, entry: &RegistryEntry, args: &[&[u8]]) {
        if self.shared.store.called.monitors().is_any() && !entry.spec.flags.has(Flags::ADMIN) {
            self.show_anyway(entry, args);
        }
    }

    #[cold]
    fn show_anyway(&self, entry: &RegistryEntry, args: &[&[u8]]) {
        let address = &self.session.client.address;
        let socket = address
            .remote
            .strip_suffix(":0")
            .filter(|_| address.is_unix);
        let socket = socket.map(|path| format!("unix:{path}"));
        let origin = CommandOrigin::Client(socket.as_deref().unwrap_or(&address.remote));
        let db = self.session.db.get();
        let monitors = &self.shared.store.called.monitors();
        monitors.show(origin, db, entry.spec.name, args);
    }

    /// Shows requests of the pipeline that are executed together.
    #[inline]
    pub(super) fn show_requests(&self, range: Range<usize>) {
        if !self.shared.store.called.monitors().is_any() {
            return;
        }
        for at in range {
            let args = self.pipeline.args(at);
            if let Lookup::Command(entry, _) = self.shared.registry.find(&args) {
                self.show(entry, &args);
            }
        }
    }
}
