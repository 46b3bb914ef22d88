//! TIME, SHUTDOWN, LOLWUT, MODULE, PFSELFTEST.

use std::time::{SystemTime, UNIX_EPOCH};

use base::process::version::{self, TINYKV_VERSION};
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::hyperloglog::self_test;
use commands::spec::{Flags, Group};
use node::services::{AdminCall, AdminCommand};
use node::store::StopMode;
use resp::Writer;

use super::answer::{self, now, subcommand_now};
use super::{ANY_TIME, row};

/// TIME, SHUTDOWN, LOLWUT, MODULE and PFSELFTEST.
pub static COMMANDS: &[AdminCommand] = &[
    row("time", 1, |call| now(call, time))
        .flags(ANY_TIME)
        .fast(),
    row("shutdown", -1, |call| Box::pin(shutdown(call))).flags(
        ANY_TIME
            .with(Flags::ADMIN)
            .with(Flags::NOSCRIPT)
            .with(Flags::NO_MULTI)
            .with(Flags::ALLOW_BUSY),
    ),
    row("lolwut", -1, |call| now(call, lolwut))
        .flags(Flags::READONLY)
        .fast(),
    row("module", -2, |call| subcommand_now(call, module_help)).subcommands(&[
        row("module|list", 2, |call| subcommand_now(call, module_list))
            .flags(Flags::ADMIN.with(Flags::NOSCRIPT)),
        row("module|help", 2, |call| subcommand_now(call, module_help)).flags(ANY_TIME),
    ]),
    AdminCommand::new("pfselftest", 1, Group::HyperLogLog, |call| {
        now(call, pfselftest)
    })
    .flags(Flags::ADMIN),
];

/// TIME: Unix time as seconds and microseconds.
fn time(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    out.array(2);
    out.bulk(now.as_secs().to_string().as_bytes());
    out.bulk(now.subsec_micros().to_string().as_bytes());
    Ok(())
}

/// SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]
///
/// The log has every acknowledged write, so NOSAVE loses nothing: the next start replays a little more. With `memory-only`, it
/// gives up this node's keys. NOW and FORCE have nothing to skip, because nobody waits for replicas here.
async fn shutdown(call: AdminCall) -> CommandResult<BytesMut> {
    let wanted = parse_shutdown(&call.slices())?;
    let Some(how) = wanted else {
        return Err(CommandError::reply(
            if *call.shared.store.stop.borrow() == StopMode::No {
                "ERR No shutdown in progress."
            } else {
                "ERR The shutdown is under way and cannot be aborted any more."
            },
        ));
    };
    tracing::info!("SHUTDOWN by client {}", call.client_id);
    call.shared.store.stop.send_replace(how);
    // There is no reply: the connection closes with the server.
    let mut stop = call.shared.store.stop.subscribe();
    let stopping = stop.wait_for(|stop| *stop == StopMode::Now).await.is_ok();
    if let Some(client) = call.shared.clients.get(call.client_id).filter(|_| stopping) {
        call.shared.clients.kill(&client);
    }
    std::future::pending().await
}

/// How to stop; `None` for ABORT.
fn parse_shutdown(args: &[&[u8]]) -> CommandResult<Option<StopMode>> {
    let mut args = Args::new(args);
    let (mut save, mut nosave, mut abort, mut others) = (false, false, false, false);
    while !args.is_empty() {
        if args.flag("NOSAVE") {
            nosave = true;
        } else if args.flag("SAVE") {
            save = true;
        } else if args.flag("NOW") || args.flag("FORCE") {
            others = true;
        } else if args.flag("ABORT") {
            abort = true;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    if (abort && (save || nosave || others)) || (save && nosave) {
        return Err(CommandError::SYNTAX);
    }
    Ok(match (abort, nosave) {
        (true, _) => None,
        (false, true) => Some(StopMode::Now),
        (false, false) => Some(StopMode::Checkpoint),
    })
}

/// LOLWUT [VERSION version]: a log, and who has it.
fn lolwut(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    if args.flag("VERSION") {
        args.int()?;
    }
    let picture = "\
        ┌──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬──┬──┐\n\
        │OK│OK│OK│OK│OK│OK│OK│OK│OK│OK│OK│  │  leads\n\
        ├──┼──┼──┼──┼──┼──┼──┼──┼──┼──┼──┼──┤\n\
        │OK│OK│OK│OK│OK│OK│OK│OK│OK│OK│OK│  │  follows\n\
        ├──┼──┼──┼──┼──┼──┼──┼──┼──┼──┴──┴──┘\n\
        │OK│OK│OK│OK│OK│OK│OK│OK│  │           will catch up\n\
        └──┴──┴──┴──┴──┴──┴──┴──┴──┘\n";
    let redis = version::redis_version(call.shared.regions.root().level());
    let text = format!("{picture}\nTinyKV ver. {TINYKV_VERSION}, Redis ver. {redis}\n");
    out.verbatim("txt", text.as_bytes());
    Ok(())
}

/// MODULE LIST
fn module_list(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    version::write_modules(out);
    Ok(())
}

/// MODULE HELP
fn module_help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[(
        "LIST",
        "The modules of Redis whose types are built in. TinyKV loads no others.",
    )];
    answer::help("MODULE", LINES, out);
    Ok(())
}

/// PFSELFTEST
fn pfselftest(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    self_test::run().map(|()| out.ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(words: &[&str]) -> CommandResult<Option<StopMode>> {
        let mut args: Vec<&[u8]> = vec![b"shutdown"];
        args.extend(words.iter().map(|word| word.as_bytes()));
        parse_shutdown(&args)
    }

    #[test]
    fn options_of_shutdown() {
        assert_eq!(parsed(&[]).expect("parsed"), Some(StopMode::Checkpoint));
        assert_eq!(
            parsed(&["save", "now"]).expect("parsed"),
            Some(StopMode::Checkpoint)
        );
        assert_eq!(
            parsed(&["NOSAVE", "FORCE"]).expect("parsed"),
            Some(StopMode::Now)
        );
        assert_eq!(parsed(&["abort"]).expect("parsed"), None);
        for wrong in [&["save", "nosave"][..], &["abort", "now"], &["foo"]] {
            assert_eq!(
                parsed(wrong).expect_err("refused").to_string(),
                "ERR syntax error"
            );
        }
    }
}
