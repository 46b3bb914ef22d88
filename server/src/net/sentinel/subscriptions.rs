//! The channels and patterns that a connection to the Sentinel port has subscribed to.

use std::collections::BTreeSet;

use base::notify::pubsub::Space;
use commands::glob;
use resp::Writer;

/// The most channels and patterns together. A client has no use for more.
const MAX_SUBSCRIPTIONS: usize = 1024;

/// The channels and patterns of one connection.
#[derive(Debug, Default)]
pub(super) struct SentinelSubscriptions {
    channels: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
}

impl SentinelSubscriptions {
    /// Channels and patterns together.
    pub(super) fn count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// The requests that make these subscriptions.
    pub(super) fn requests(&self) -> impl Iterator<Item = [&[u8]; 2]> {
        let channels = self.channels.iter().map(|name| [&b"subscribe"[..], name]);
        channels.chain(self.patterns.iter().map(|name| [&b"psubscribe"[..], name]))
    }

    fn of(&mut self, space: Space) -> &mut BTreeSet<Vec<u8>> {
        match space {
            Space::Channels | Space::ShardChannels => &mut self.channels,
            Space::Patterns => &mut self.patterns,
        }
    }

    /// Subscribes to `names`, and confirms each. A name beyond the limit is not added; the count in its confirmation shows that.
    pub(super) fn add(&mut self, space: Space, names: &[Vec<u8>], out: &mut Writer<'_>) {
        let word = space.subscribed();
        for name in names {
            if self.count() < MAX_SUBSCRIPTIONS {
                self.of(space).insert(name.clone());
            }
            confirm(word, Some(name), self.count(), out);
        }
    }

    /// Unsubscribes from `names`, or from all if `names` is empty, and confirms each.
    pub(super) fn remove(&mut self, space: Space, names: &[Vec<u8>], out: &mut Writer<'_>) {
        let word = space.unsubscribed();
        let names: Vec<Vec<u8>> = match names {
            [] => self.of(space).iter().cloned().collect(),
            names => names.to_vec(),
        };
        if names.is_empty() {
            confirm(word, None, self.count(), out);
        }
        for name in names {
            self.of(space).remove(&name);
            confirm(word, Some(&name), self.count(), out);
        }
    }

    /// Writes a message once for the channel and once for each pattern that it matches.
    pub(super) fn deliver(&self, channel: &str, text: &str, out: &mut Writer<'_>) {
        if self.channels.contains(channel.as_bytes()) {
            out.push(3);
            out.bulk(b"message");
            out.bulk(channel.as_bytes());
            out.bulk(text.as_bytes());
        }
        for pattern in &self.patterns {
            if glob::matches(pattern, channel.as_bytes()) {
                out.push(4);
                out.bulk(b"pmessage");
                out.bulk(pattern);
                out.bulk(channel.as_bytes());
                out.bulk(text.as_bytes());
            }
        }
    }
}

fn confirm(word: &str, name: Option<&[u8]>, count: usize, out: &mut Writer<'_>) {
    out.push(3);
    out.bulk(word.as_bytes());
    out.bulk_or_null(name);
    out.integer(count as i64);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use resp::Protocol;

    fn written(write: impl FnOnce(&mut Writer<'_>)) -> String {
        let mut out = BytesMut::new();
        write(&mut Writer::new(&mut out, Protocol::Resp2));
        String::from_utf8(out.to_vec()).expect("text")
    }

    #[test]
    fn a_message_reaches_channels_and_patterns() {
        let mut all = SentinelSubscriptions::default();
        let origin = written(|out| all.add(Space::Channels, &[b"+switch-master".to_vec()], out));
        assert_eq!(
            origin,
            "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n"
        );
        written(|out| all.add(Space::Patterns, &[b"+*".to_vec(), b"-*".to_vec()], out));
        assert_eq!(all.count(), 3);
        assert_eq!(
            written(|out| all.deliver("+switch-master", "m", out)),
            "*3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n$1\r\nm\r\n\
             *4\r\n$8\r\npmessage\r\n$2\r\n+*\r\n$14\r\n+switch-master\r\n$1\r\nm\r\n"
        );
        written(|out| all.remove(Space::Patterns, &[], out));
        assert_eq!(all.count(), 1);
        assert_eq!(written(|out| all.deliver("-odown", "m", out)), "");
        assert_eq!(
            written(|out| all.remove(Space::Patterns, &[], out)),
            "*3\r\n$12\r\npunsubscribe\r\n$-1\r\n:1\r\n"
        );
    }
}
