use std::sync::Arc;

use bytes::BytesMut;
use resp::Protocol;

use super::*;
use crate::notify::pubsub::{PushSupport, SubscriberMailbox, Subscriptions};

/// A RESP3 client, and the messages that it has received.
struct Heard(Arc<SubscriberMailbox>, Subscriptions);

impl Heard {
    fn new(client: u64) -> Self {
        let mailbox = Arc::new(SubscriberMailbox::new(client));
        mailbox.note_push_support(PushSupport::Pushes);
        mailbox.open();
        Self(Arc::clone(&mailbox), Subscriptions::new(mailbox))
    }

    /// The words of the messages since the last call.
    fn take(&self) -> String {
        let mut bytes = BytesMut::new();
        self.1.take_all(Protocol::Resp3, &mut bytes);
        let text = String::from_utf8_lossy(&bytes).replace("\r\n", " ");
        let is_word = |word: &&str| !word.starts_with(['>', '$', '*']);
        let words: Vec<&str> = text.split_whitespace().filter(is_word).collect();
        words.join(" ")
    }

    fn options(&self, mode: TrackingMode) -> TrackingOptions {
        TrackingOptions {
            mode,
            no_loop: false,
            prefixes: Vec::new(),
            mailbox: Arc::clone(&self.0),
            redirect: None,
        }
    }
}

fn written(key: &str) -> Vec<Changed> {
    vec![Changed::Key(key.as_bytes().into())]
}

fn read(tracking: &Tracking, client: u64, keys: &[&str]) {
    tracking.has_read(client, keys.iter().map(|key| key.as_bytes()));
}

#[test]
fn a_client_gets_one_invalidation_for_a_key_it_has_read() {
    let tracking = Tracking::default();
    let (one, other) = (Heard::new(1), Heard::new(2));
    tracking.begin(1, one.options(TrackingMode::Reads));
    tracking.begin(2, other.options(TrackingMode::Reads));
    read(&tracking, 1, &["a", "b"]);
    read(&tracking, 2, &["a"]);
    assert_eq!((tracking.figures().keys, tracking.figures().items), (2, 3));
    tracking.changed(written("a"), 2);
    tracking.changed(written("a"), 2);
    tracking.changed(written("c"), 2);
    assert_eq!([one.take(), other.take()], ["invalidate a", "invalidate a"]);
    tracking.changed(vec![Changed::Expired(b"b".as_slice().into())], 0);
    assert_eq!([one.take(), other.take()], ["invalidate b", ""]);
    tracking.changed(vec![Changed::All], 1);
    assert_eq!([one.take(), other.take()], ["invalidate _"; 2]);
    read(&tracking, 1, &["a"]);
    tracking.end(1);
    tracking.end(2);
    assert_eq!(tracking.figures(), Figures::default());
}

/// Redis stops tracking a key for the client that wrote it, so that client's copy stays stale forever.
#[test]
fn a_noloop_writer_is_notified_of_the_next_write_by_another_client() {
    let tracking = Tracking::default();
    let one = Heard::new(1);
    let options = TrackingOptions {
        no_loop: true,
        ..one.options(TrackingMode::Reads)
    };
    tracking.begin(1, options);
    read(&tracking, 1, &["a"]);
    tracking.changed(written("a"), 1);
    assert_eq!(one.take(), "");
    tracking.changed(written("a"), 2);
    assert_eq!(one.take(), "invalidate a");
}

#[test]
fn prefixes_are_reported_together_at_the_end_of_a_request() {
    let tracking = Tracking::default();
    let (one, other) = (Heard::new(1), Heard::new(2));
    let of_prefixes = |heard: &Heard, prefixes: &[&str], no_loop| TrackingOptions {
        no_loop,
        prefixes: prefixes
            .iter()
            .map(|prefix| prefix.as_bytes().into())
            .collect(),
        ..heard.options(TrackingMode::Prefixes)
    };
    tracking.begin(1, of_prefixes(&one, &["a:", "b:"], false));
    tracking.begin(2, of_prefixes(&other, &[""], true));
    for key in ["a:2", "c", "a:1", "a:2", "b:1"] {
        tracking.changed(written(key), 1);
    }
    assert_eq!([one.take(), other.take()], ["", ""]);
    tracking.announce(1);
    tracking.announce(1);
    assert_eq!(one.take(), "invalidate a:1 a:2 invalidate b:1");
    assert_eq!(other.take(), "invalidate a:1 a:2 b:1 c");
    // An expiry is not any client's own write.
    tracking.changed(written("d"), 2);
    tracking.changed(vec![Changed::Expired(b"e".as_slice().into())], 2);
    tracking.announce(2);
    assert_eq!([one.take(), other.take()], ["", "invalidate e"]);
    tracking.end(1);
    assert_eq!(tracking.figures().prefixes, 1);
}

#[test]
fn tracked_keys_are_dropped_until_the_table_fits_its_limit() {
    let tracking = Tracking::default();
    let one = Heard::new(1);
    tracking.begin(1, one.options(TrackingMode::Reads));
    let settings = Settings {
        tracking_table_max_keys: 3,
        ..Settings::default()
    };
    tracking.apply_settings(&settings);
    let names: Vec<String> = (0..10).map(|number| format!("k{number}")).collect();
    let keys: Vec<&str> = names.iter().map(String::as_str).collect();
    read(&tracking, 1, &keys);
    assert_eq!(tracking.figures().keys, 3);
    assert_eq!(one.take().split(" invalidate ").count(), 7);
}

#[test]
fn invalidations_are_redirected_until_the_target_disconnects() {
    let tracking = Tracking::default();
    let (one, other) = (Heard::new(1), Heard::new(2));
    other.0.note_push_support(PushSupport::Messages);
    let redirect = Redirect {
        client: 2,
        mailbox: Arc::clone(&other.0),
    };
    let options = TrackingOptions {
        redirect: Some(redirect),
        ..one.options(TrackingMode::Reads)
    };
    tracking.begin(1, options);
    read(&tracking, 1, &["a", "b"]);
    tracking.changed(written("a"), 2);
    let heard = [one.take(), other.take()];
    assert_eq!(heard, ["", "message __redis__:invalidate a"]);
    other.0.end();
    tracking.changed(written("b"), 2);
    assert_eq!(one.take(), "tracking-redir-broken :2");
    assert!(tracking.options(1).is_some_and(|(_, is_broken)| is_broken));
}

#[test]
fn a_noloop_writer_is_notified_of_concurrent_changes_in_another_region() {
    let tracking = Tracking::default();
    let one = Heard::new(1);
    tracking.begin(
        1,
        TrackingOptions {
            no_loop: true,
            prefixes: vec![Box::default()],
            ..one.options(TrackingMode::Prefixes)
        },
    );
    tracking.changed(written("a"), 2);
    thread::scope(|threads| {
        threads.spawn(|| {
            tracking.changed(written("b"), 1);
            tracking.announce(1);
        });
    });
    assert!(tracking.has_unannounced());
    tracking.announce(2);
    assert_eq!(one.take(), "invalidate a");
}
