//! The part of a client's CLIENT TRACKING state that each of its commands needs.

use storage::proto::command::Request;

use crate::notify::tracking::TrackingMode;

/// A client's tracking mode and flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClientTracking {
    /// The keys for which it gets invalidations; `None` if it does not track.
    pub mode: Option<TrackingMode>,
    /// NOLOOP: no invalidations for its own writes.
    pub no_loop: bool,
    /// CLIENT CACHING was sent. It applies to the next command or transaction.
    pub has_chosen: bool,
}

impl ClientTracking {
    /// Whether the client caches the keys that its next command reads.
    #[inline]
    pub fn tracks_reads(self) -> bool {
        match self.mode {
            None | Some(TrackingMode::Prefixes) => false,
            Some(TrackingMode::Reads) => true,
            Some(TrackingMode::ChosenReads) => self.has_chosen,
            Some(TrackingMode::OtherReads) => !self.has_chosen,
        }
    }

    /// Puts the client's id into the request, if the client's node needs it when it executes the entry.
    pub(super) fn mark(self, request: &mut Request, client: u64) {
        request.tracks_reads = self.tracks_reads();
        if request.tracks_reads || (self.no_loop && self.mode.is_some()) {
            request.client = client;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optin_and_optout_decide_whether_a_read_is_tracked() {
        let tracks = |mode, has_chosen| ClientTracking {
            mode,
            no_loop: false,
            has_chosen,
        };
        let keeps = |mode| [false, true].map(|chosen| tracks(mode, chosen).tracks_reads());
        assert_eq!(keeps(None), [false, false]);
        assert_eq!(keeps(Some(TrackingMode::Reads)), [true, true]);
        assert_eq!(keeps(Some(TrackingMode::ChosenReads)), [false, true]);
        assert_eq!(keeps(Some(TrackingMode::OtherReads)), [true, false]);
        assert_eq!(keeps(Some(TrackingMode::Prefixes)), [false, false]);
    }

    #[test]
    fn requests_name_their_client_only_where_it_matters() {
        let marked = |mode, no_loop| {
            let mut request = Request::default();
            let tracks = ClientTracking {
                mode,
                no_loop,
                has_chosen: false,
            };
            tracks.mark(&mut request, 7);
            (request.client, request.tracks_reads)
        };
        assert_eq!(marked(None, false), (0, false));
        assert_eq!(marked(Some(TrackingMode::Reads), false), (7, true));
        assert_eq!(marked(Some(TrackingMode::Prefixes), false), (0, false));
        assert_eq!(marked(Some(TrackingMode::Prefixes), true), (7, false));
        assert_eq!(marked(Some(TrackingMode::ChosenReads), false), (0, false));
    }
}
