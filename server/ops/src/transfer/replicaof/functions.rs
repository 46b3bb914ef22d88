//! Copies the source's function libraries, which replace this cluster's own.
//!
//! A standalone server sends its libraries in its RDB file and its stream. In a Redis Cluster each master has its own set, but a sharded
//! cluster has only one, in the Root. So the masters' libraries are fetched when the copy begins, and again during the switch.

use anyhow::{Context, anyhow};
use bytes::BytesMut;
use node::services::Shared;
use state_machine::{Call, framing};
use storage::ids::FIRST_REGION;
use storage::proto::store::Primary;

use super::entries;
use super::precheck::Precheck;

#[derive(Default)]
pub(super) struct Functions {
    libraries: Vec<Vec<u8>>,
    precheck: Precheck,
}

impl Functions {
    /// Adds a library, unless it is a duplicate. Fails if it does not load here.
    pub(super) fn add(&mut self, library: &[u8]) -> anyhow::Result<()> {
        if self.libraries.iter().any(|known| known == library) {
            return Ok(());
        }
        let args = loading(library);
        let call = Call::find(&args).context("FUNCTION LOAD is not a data command")?;
        self.precheck.check(&call, 0).map_err(|error| {
            let head = library.split(|byte| *byte == b'\n').next();
            let head = head.unwrap_or_default().escape_ascii();
            anyhow!("the library \"{head}\" cannot be copied: {error}")
        })?;
        self.libraries.push(library.to_vec());
        Ok(())
    }

    /// Commands that replace all functions.
    pub(super) fn commands(&self) -> BytesMut {
        let mut commands = BytesMut::new();
        framing::push(&mut commands, &[b"FUNCTION", b"FLUSH"]);
        for library in &self.libraries {
            framing::push(&mut commands, &loading(library));
        }
        commands
    }

    /// Returns [`Self::commands`], or an error if different libraries of the masters share a name.
    pub(super) fn merged(&self) -> anyhow::Result<BytesMut> {
        let commands = self.commands();
        if let Some(error) = Precheck::first_error(commands.clone().freeze())? {
            return Err(anyhow!(
                "the masters differ in their functions ({error}). Load the same libraries on all of them"
            ));
        }
        Ok(commands)
    }
}

fn loading(library: &[u8]) -> [&[u8]; 3] {
    [b"FUNCTION", b"LOAD", library]
}

/// Executes [`Functions::merged`] in the Root, for a copy of a Redis Cluster. The other Regions get the functions with the catalog.
pub(crate) async fn replace(shared: &Shared, copy: u64, commands: BytesMut) -> anyhow::Result<()> {
    let reported = Primary {
        copy,
        ..Primary::default()
    };
    let executed = entries::execute(shared, &reported, FIRST_REGION, commands).await;
    executed.context("the functions are not copied")
}
