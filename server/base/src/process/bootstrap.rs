//! Process setup around the server: logging a panic and stopping, and signals.

use std::backtrace::Backtrace;
use std::io;
use std::panic::PanicHookInfo;

use tokio::signal::unix::{SignalKind, signal};

use super::version::TINYKV_VERSION;
use crate::config::Settings;

/// Makes every panic stop the process, after its message and the program's `commit` are in the log.
///
/// If only one thread died, the node would look alive but apply nothing, or would reply after a failed fsync. Stopping at once lets the
/// other nodes take over.
pub fn abort_on_panic(settings: &Settings, commit: &'static str) {
    let to_file = !settings.logfile.is_empty();
    std::panic::set_hook(Box::new(move |info| {
        let text = crash_report(commit, info, &Backtrace::force_capture());
        if to_file {
            eprintln!("{text}");
        }
        tracing::error!("{text}");
        os::logging::flush();
        std::process::abort();
    }));
}

fn crash_report(commit: &str, info: &PanicHookInfo<'_>, backtrace: &Backtrace) -> String {
    let thread = std::thread::current();
    format!(
        "TinyKV {TINYKV_VERSION} ({commit}) stopped itself: {info}\n\
         thread: {}\n\
         Acknowledged writes are safe. Start the server again; if it stops again, keep the directory `dir` as it is, and \
         report this text.\n{backtrace}",
        thread.name().unwrap_or("unnamed"),
    )
}

/// Ignores SIGHUP from the start of the process, because log rotation may send it at any time. A handler is installed later (`reload`).
#[expect(
    unsafe_code,
    reason = "signal has no safe form in the standard library"
)]
pub fn survive_hangup() {
    // SAFETY: SIG_IGN runs no code of this process.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
}

/// Waits for SIGTERM or SIGINT, and returns its name. A second signal while the server stops ends the process at once.
pub async fn stop_signal() -> io::Result<&'static str> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let name = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::warn!(
            "received a second signal: stopping immediately. The Raft log is complete, and the next start replays it"
        );
        std::process::exit(1);
    });
    Ok(name)
}
