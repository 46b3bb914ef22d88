//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR: client-side caching, as [`base::notify::tracking`] serves it.

use std::sync::Arc;

use base::notify::tracking::{Redirect, TrackingMode, TrackingOptions};
use base::session::ids::may_be_of;
use base::session::{ClientTracking, Session};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use resp::Writer;

use crate::services::Shared;
use crate::services::clients::line;

/// Memory of a prefix, besides its own bytes.
const PREFIX_BYTES: usize = 64;

/// CLIENT TRACKING ON | OFF [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]
pub(super) fn tracking(
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let verb = args.bytes()?;
    let options = Options::parse(shared, args)?;
    let tracking = &shared.store.tracking;
    if verb.eq_ignore_ascii_case(b"off") {
        tracking.end(session.client.id);
        session.client.note_prefixes(0);
        session.tracks = ClientTracking::default();
    } else if verb.eq_ignore_ascii_case(b"on") {
        let mode = options.mode(session.tracks.mode)?;
        if shared.regions.misses_changes() {
            return Err(CommandError::reply(format!(
                "LOADING {}",
                storage::Error::NoKeys
            )));
        }
        let known = tracking.options(session.client.id);
        let known = known
            .map(|(requested, _)| requested.prefixes)
            .unwrap_or_default();
        let requested = TrackingOptions {
            mode,
            no_loop: options.no_loop,
            prefixes: options.prefixes(mode, &known)?,
            mailbox: Arc::clone(&session.client.mailbox),
            redirect: options.redirect,
        };
        let prefixes = known.iter().chain(&requested.prefixes);
        let bytes = prefixes.map(|prefix| PREFIX_BYTES + prefix.len()).sum();
        session.client.note_prefixes(bytes);
        session.client.mailbox.open();
        tracking.begin(session.client.id, requested);
        session.tracks = ClientTracking {
            mode: Some(mode),
            no_loop: options.no_loop,
            has_chosen: false,
        };
    } else {
        return Err(CommandError::SYNTAX);
    }
    out.ok();
    Ok(())
}

/// What follows ON or OFF.
#[derive(Default)]
struct Options<'a> {
    redirect: Option<Redirect>,
    prefixes: Vec<&'a [u8]>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

impl<'a> Options<'a> {
    fn parse(shared: &Shared, args: &mut Args<'a>) -> CommandResult<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            if args.flag("REDIRECT") {
                if options.redirect.is_some() {
                    return Err(CommandError::reply(
                        "ERR A client can only redirect to a single other client",
                    ));
                }
                options.redirect = Some(redirect_to(shared, args.int()?)?);
            } else if args.flag("PREFIX") {
                let prefix = args.bytes().map_err(|_| CommandError::SYNTAX)?;
                options.prefixes.push(prefix);
            } else if !args.set_flag(&mut [
                ("BCAST", &mut options.broadcast),
                ("OPTIN", &mut options.opt_in),
                ("OPTOUT", &mut options.opt_out),
                ("NOLOOP", &mut options.no_loop),
            ]) {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The tracking mode. A client must turn tracking off to change it: otherwise it would keep copies that the server does not track.
    fn mode(&self, present: Option<TrackingMode>) -> CommandResult<TrackingMode> {
        let refuse = |text: &str| Err(CommandError::reply(format!("ERR {text}")));
        if !self.broadcast && !self.prefixes.is_empty() {
            return refuse("PREFIX option requires BCAST mode to be enabled");
        }
        if present.is_some_and(|mode| (mode == TrackingMode::Prefixes) != self.broadcast) {
            return refuse(
                "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        if self.broadcast && (self.opt_in || self.opt_out) {
            return refuse("OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.opt_in && self.opt_out {
            return refuse("You can't specify both OPTIN mode and OPTOUT mode");
        }
        let switches = (self.opt_in && present == Some(TrackingMode::OtherReads))
            || (self.opt_out && present == Some(TrackingMode::ChosenReads));
        if switches {
            return refuse(
                "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        Ok(match (self.broadcast, self.opt_in, self.opt_out) {
            (true, ..) => TrackingMode::Prefixes,
            (_, true, _) => TrackingMode::ChosenReads,
            (.., true) => TrackingMode::OtherReads,
            _ => TrackingMode::Reads,
        })
    }

    /// The new prefixes. They must not overlap each other, or a `known` prefix.
    fn prefixes(&self, mode: TrackingMode, known: &[Box<[u8]>]) -> CommandResult<Vec<Box<[u8]>>> {
        if mode != TrackingMode::Prefixes {
            return Ok(Vec::new());
        }
        for (nth, prefix) in self.prefixes.iter().enumerate() {
            let overlaps = |other: &[u8]| other.starts_with(prefix) || prefix.starts_with(other);
            let refuse = |other: &[u8], which: &str| {
                Err(CommandError::reply(format!(
                    "ERR Prefix '{}' overlaps with {which} prefix '{}'. Prefixes for a single client must not overlap.",
                    String::from_utf8_lossy(prefix),
                    String::from_utf8_lossy(other)
                )))
            };
            if let Some(other) = known.iter().find(|other| overlaps(other)) {
                return refuse(other, "an existing");
            }
            if let Some(other) = self.prefixes[nth + 1..]
                .iter()
                .find(|other| overlaps(other))
            {
                return refuse(other, "another provided");
            }
        }
        let all: &[&[u8]] = match self.prefixes.is_empty() && known.is_empty() {
            true => &[b""],
            false => &self.prefixes,
        };
        Ok(all.iter().map(|prefix| (*prefix).into()).collect())
    }
}

/// The client that receives the invalidations instead of this one.
fn redirect_to(shared: &Shared, id: i64) -> CommandResult<Redirect> {
    let id = u64::try_from(id).unwrap_or_default();
    let Some(target) = shared.clients.get(id) else {
        let text = match may_be_of(id, shared.store.id) {
            true => "ERR The client ID you want redirect to does not exist",
            false => {
                "ERR The client ID you want redirect to belongs to another node: connect both clients to the same node"
            }
        };
        return Err(CommandError::reply(text));
    };
    target.mailbox.open();
    target.wake();
    Ok(Redirect {
        client: target.id,
        mailbox: Arc::clone(&target.mailbox),
    })
}

/// CLIENT CACHING YES | NO
pub(super) fn caching(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let refuse = |text: &str| Err(CommandError::reply(format!("ERR {text}")));
    let mode = session.tracks.mode;
    if mode.is_none() {
        return refuse(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    }
    if args.flag("YES") {
        if mode != Some(TrackingMode::ChosenReads) {
            return refuse(
                "CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
            );
        }
    } else if args.flag("NO") {
        if mode != Some(TrackingMode::OtherReads) {
            return refuse(
                "CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
            );
        }
    } else {
        return Err(CommandError::SYNTAX);
    }
    session.tracks.has_chosen = true;
    out.ok();
    Ok(())
}

/// CLIENT GETREDIR
pub(super) fn getredir(
    session: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    out.integer(line::redirect(&session.client, shared));
    Ok(())
}

/// CLIENT TRACKINGINFO
pub(super) fn trackinginfo(
    session: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let options = shared.store.tracking.options(session.client.id);
    let mut flags = Vec::new();
    match &options {
        None => flags.push("off"),
        Some((options, is_broken)) => {
            flags.push("on");
            let has_chosen = session.tracks.has_chosen;
            let (mode, choice) = match options.mode {
                TrackingMode::Reads => (None, None),
                TrackingMode::Prefixes => (Some("bcast"), None),
                TrackingMode::ChosenReads => (Some("optin"), has_chosen.then_some("caching-yes")),
                TrackingMode::OtherReads => (Some("optout"), has_chosen.then_some("caching-no")),
            };
            flags.extend(mode.into_iter().chain(choice));
            flags.extend(options.no_loop.then_some("noloop"));
            flags.extend(is_broken.then_some("broken_redirect"));
        }
    }
    out.map(3);
    out.field("flags").set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag.as_bytes()));
    out.field("redirect")
        .integer(line::redirect(&session.client, shared));
    let prefixes = options
        .map(|(options, _)| options.prefixes)
        .unwrap_or_default();
    out.field("prefixes").bulks(prefixes.iter());
    Ok(())
}
