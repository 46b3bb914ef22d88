//! Ends the process when this node can no longer keep its guarantees.

use std::sync::{Once, OnceLock};

static ON_DAMAGE: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// Sets the function that [`fatal`] calls if this node's data is damaged. Only the first call has an effect.
pub fn on_damage(record: impl Fn() + Send + Sync + 'static) {
    ON_DAMAGE.get_or_init(|| Box::new(record));
}

/// Logs the error and aborts the process. After a failed write or apply, serving on would break a promise already made.
pub fn fatal(what: &str, error: &storage::Error) -> ! {
    let advice = match error {
        storage::Error::Corrupt { .. } => "Its files cannot be trusted any more",
        _ => "Check the disk, then start it again",
    };
    tracing::error!(
        "{what}: {error}. This node stops: acknowledged writes are safe in the log of a majority. {advice}"
    );
    if let (storage::Error::Corrupt { .. }, Some(record)) = (error, ON_DAMAGE.get()) {
        // Several threads may find the damage, and none may abort while another one records it.
        static RECORDED: Once = Once::new();
        RECORDED.call_once(record);
    }
    os::logging::flush();
    eprintln!("tinykv-server: fatal: {what}: {error}");
    std::process::abort();
}

/// Logs the reason and exits. For a node that must not take part in the cluster, and has nothing left to save.
pub fn refuse_to_serve(reason: &str) -> ! {
    tracing::error!("cannot serve: {reason}");
    os::logging::flush();
    eprintln!("tinykv-server: {reason}");
    std::process::exit(1);
}
