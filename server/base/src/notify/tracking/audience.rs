//! One client's options for invalidations, and their delivery.

use std::sync::Arc;

use crate::config::{Limit, OutputLimits};
use crate::notify::pubsub::{PushFrame, PushSupport, SubscriberMailbox};

/// The keys for which a client gets invalidations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrackingMode {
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
    pub mailbox: Arc<SubscriberMailbox>,
}

/// The options of CLIENT TRACKING.
#[derive(Clone, Debug)]
pub struct TrackingOptions {
    /// The keys for which the client gets invalidations.
    pub mode: TrackingMode,
    /// NOLOOP: no invalidations for its own writes.
    pub no_loop: bool,
    /// The prefixes for [`TrackingMode::Prefixes`]. The empty prefix matches all keys.
    pub prefixes: Vec<Box<[u8]>>,
    /// Its own mailbox.
    pub mailbox: Arc<SubscriberMailbox>,
    /// The client that gets the invalidations instead.
    pub redirect: Option<Redirect>,
}

/// A tracking client.
#[derive(Debug)]
pub(super) struct TrackingListener {
    pub(super) options: TrackingOptions,
    /// The target of the redirection is gone.
    pub(super) is_broken: bool,
}

impl TrackingListener {
    pub(super) fn new(options: TrackingOptions) -> Self {
        Self {
            options,
            is_broken: false,
        }
    }

    pub(super) fn change(&mut self, mut options: TrackingOptions) {
        let known = std::mem::take(&mut self.options.prefixes);
        options.prefixes.extend(known);
        *self = Self::new(options);
    }

    /// Sends an invalidation to the client, or to its redirection. A connection that exceeds its output limit ends by itself.
    pub(super) fn notify(&mut self, forget: &mut Invalidation<'_>, limits: &OutputLimits) {
        let own = &self.options.mailbox;
        let Some(redirect) = &self.options.redirect else {
            // A RESP2 client would mistake the message for a reply.
            if own.hears() == PushSupport::Pushes
                && let Some(frame) = forget.frame(PushSupport::Pushes)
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
        if own.hears() == PushSupport::Pushes {
            let frame = PushFrame::redirect_is_broken(redirect.client);
            own.put(&frame, limits.normal);
        }
    }
}

fn limit_of(hears: PushSupport, limits: &OutputLimits) -> Limit {
    match hears {
        PushSupport::Messages => limits.pubsub,
        PushSupport::Nothing | PushSupport::Pushes => limits.normal,
    }
}

/// An invalidation, encoded once for each protocol.
pub(super) struct Invalidation<'k> {
    keys: Option<&'k [&'k [u8]]>,
    message: Option<PushFrame>,
    push: Option<PushFrame>,
}

impl<'k> Invalidation<'k> {
    /// Invalidates these keys, or all keys with `None`.
    pub(super) fn of(keys: Option<&'k [&'k [u8]]>) -> Self {
        Self {
            keys,
            message: None,
            push: None,
        }
    }

    /// The frame for a client. `None` if there are no keys, or the client cannot receive it.
    fn frame(&mut self, hears: PushSupport) -> Option<&PushFrame> {
        if self.keys.is_some_and(<[&[u8]]>::is_empty) {
            return None;
        }
        let encoded = match hears {
            PushSupport::Nothing => return None,
            PushSupport::Messages => &mut self.message,
            PushSupport::Pushes => &mut self.push,
        };
        if encoded.is_none() {
            *encoded = PushFrame::forget(self.keys, hears);
        }
        encoded.as_ref()
    }
}
