//! One client's options for invalidations, and their delivery.

use std::sync::Arc;

use crate::config::{Limit, OutputLimits};
use crate::notify::pubsub::{Frame, Hears, Mailbox};

/// The keys for which a client gets invalidations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// All keys that it has read.
    #[default]
    Reads,
    /// The keys that it has read after CLIENT CACHING YES (OPTIN).
    ChosenReads,
    /// The keys that it has read, except after CLIENT CACHING NO (OPTOUT).
    OtherReads,
    /// All keys that begin with one of its prefixes (BCAST).
    Prefixes,
}

/// Another client that gets the invalidations instead (REDIRECT).
#[derive(Clone, Debug)]
pub struct Redirect {
    /// Its id.
    pub client: u64,
    /// Its mailbox.
    pub mailbox: Arc<Mailbox>,
}

/// The options of CLIENT TRACKING.
#[derive(Clone, Debug)]
pub struct Wishes {
    /// The keys for which the client gets invalidations.
    pub mode: Mode,
    /// NOLOOP: no invalidations for its own writes.
    pub no_loop: bool,
    /// The prefixes for [`Mode::Prefixes`]. The empty prefix matches all keys.
    pub prefixes: Vec<Box<[u8]>>,
    /// Its own mailbox.
    pub mailbox: Arc<Mailbox>,
    /// The client that gets the invalidations instead.
    pub redirect: Option<Redirect>,
}

/// A tracking client.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) wishes: Wishes,
    /// The target of the redirection is gone.
    pub(super) is_broken: bool,
}

impl Listener {
    pub(super) fn new(wishes: Wishes) -> Self {
        Self {
            wishes,
            is_broken: false,
        }
    }

    pub(super) fn change(&mut self, mut wishes: Wishes) {
        let known = std::mem::take(&mut self.wishes.prefixes);
        wishes.prefixes.extend(known);
        *self = Self::new(wishes);
    }

    /// Sends an invalidation to the client, or to its redirection. A connection that exceeds its output limit ends by itself.
    pub(super) fn tell(&mut self, forget: &mut Forget<'_>, limits: &OutputLimits) {
        let own = &self.wishes.mailbox;
        let Some(redirect) = &self.wishes.redirect else {
            // A RESP2 client would mistake the message for a reply.
            if own.hears() == Hears::Pushes
                && let Some(frame) = forget.frame(Hears::Pushes)
            {
                own.put(frame, limits.normal);
            }
            return;
        };
        if !redirect.mailbox.has_ended() {
            let hears = redirect.mailbox.hears();
            if let Some(frame) = forget.frame(hears) {
                redirect.mailbox.put(frame, limit_of(hears, limits));
            }
            return;
        }
        self.is_broken = true;
        if own.hears() == Hears::Pushes {
            let frame = Frame::redirect_is_broken(redirect.client);
            own.put(&frame, limits.normal);
        }
    }
}

fn limit_of(hears: Hears, limits: &OutputLimits) -> Limit {
    match hears {
        Hears::Messages => limits.pubsub,
        Hears::Nothing | Hears::Pushes => limits.normal,
    }
}

/// An invalidation, encoded once for each protocol.
pub(super) struct Forget<'k> {
    keys: Option<&'k [&'k [u8]]>,
    message: Option<Frame>,
    push: Option<Frame>,
}

impl<'k> Forget<'k> {
    /// Invalidates these keys.
    pub(super) fn keys(keys: &'k [&'k [u8]]) -> Self {
        Self {
            keys: Some(keys),
            message: None,
            push: None,
        }
    }

    /// Invalidates all keys.
    pub(super) fn all() -> Self {
        Self {
            keys: None,
            message: None,
            push: None,
        }
    }

    /// The frame for a client. `None` if there are no keys, or the client cannot receive it.
    fn frame(&mut self, hears: Hears) -> Option<&Frame> {
        if self.keys.is_some_and(<[&[u8]]>::is_empty) {
            return None;
        }
        let encoded = match hears {
            Hears::Nothing => return None,
            Hears::Messages => &mut self.message,
            Hears::Pushes => &mut self.push,
        };
        if encoded.is_none() {
            *encoded = Frame::forget(self.keys, hears);
        }
        encoded.as_ref()
    }
}
