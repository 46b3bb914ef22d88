//! The configuration of `tinykv-test-server`, which never touches data that outlives it.

use std::path::Path;

use super::{Config, Settings};

impl Settings {
    /// Rejects the directives with which a test server would reach a cluster, a backup or existing data.
    pub(super) fn check_disposable(&self) -> Result<(), String> {
        let directives = [
            ("cluster-peers", !self.cluster_peers.is_empty()),
            ("join", !self.join.is_empty()),
            ("cluster-secret", !self.cluster_secret.is_empty()),
            ("cluster-secret-file", !self.cluster_secret_file.is_empty()),
            ("backup-url", self.backup.is_on()),
            ("restore", !self.backup.restore.is_empty()),
            ("import", !self.import.is_empty()),
        ];
        match directives.iter().find(|(_, is_set)| *is_set) {
            Some((name, _)) if self.is_disposable => Err(format!(
                "tinykv-test-server is a single node that starts empty and keeps nothing: remove {name}, or run tinykv-server"
            )),
            _ => Ok(()),
        }
    }
}

impl Config {
    /// Replaces `dir`. The result has no file, so that CONFIG REWRITE cannot point the user's file to that directory.
    pub fn with_dir(self, dir: &Path) -> Self {
        let mut settings = Settings::clone(&self.load());
        settings.dir = dir.to_owned();
        Self::from_parts(settings, None, self.notices)
    }
}
